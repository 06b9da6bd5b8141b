//! The Streamkeeper server as a library: configuration, listeners, connection limits, health,
//! logging and shutdown.
//!
//! [`Server`] is the complete server for one stream system. A program can start it like the binary
//! does, keep a handle to the streams, and decide when to stop:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use streamkeeper_server::{Server, ServerConfig, config::StorageKind};
//!
//! let mut config = ServerConfig::default();
//! config.storage.storage = StorageKind::Memory;
//! config.connections.listen = "127.0.0.1:0".parse()?;
//! let server = Server::start(&config).await?;
//! println!("http://{}", server.addresses()[0]);
//! let streams = server.keeper().clone();
//! # let _ = streams;
//! // Real programs wait for a signal: `shutdown::Signals::install()?.stopped(|| ())`.
//! server.run(async {}).await?;
//! # Ok(())
//! # }
//! ```
//! [`run`] does everything that the binary does after parsing its flags. [`connection::serve`]
//! serves any axum router with the same connection limits.

mod app;
mod archive;
mod auth;
mod backend;
mod clock;
pub mod cluster;
pub mod config;
pub mod connection;
pub mod descriptors;
mod error;
mod ineffective;
pub mod listen;
mod memory;
mod operators;
#[cfg(any(feature = "acme", feature = "otlp"))]
mod outgoing;
mod peer;
mod platform;
#[doc(hidden)]
pub mod protection;
mod reload;
mod reload_report;
mod retention;
mod server;
mod settings;
pub mod shutdown;
mod storage;
mod telemetry;
mod tls;
mod watched;
mod webhooks;

pub use config::ServerConfig;
pub use error::{AuthError, RunError, ServerStartError};
pub use peer::{ClientCertificate, Peer};
#[doc(hidden)]
pub use platform::available_memory;
pub use reload::Reload;
pub use server::{Server, run};
pub use streamkeeper::{Clock, SystemClock, Timestamp};
#[doc(hidden)]
pub use streamkeeper::{RuleEffect, RulePreview, StreamPreview};
pub use streamkeeper_webhook::KeyringError;
#[doc(hidden)]
pub use telemetry::descriptions as metric_descriptions;
pub use telemetry::logging;
pub use tls::{ServerTls, TlsError};
pub use webhooks::{check_keys, set_keys_aside};
