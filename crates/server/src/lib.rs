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

// The crate has five jobs:
//
//   connections     `connection`
//   configuration   `config`
//   access          `access`
//   operation       `operators`, `telemetry`
//   retention       `retention`
//
// `server` assembles them around a `backend`, which may be part of a `cluster`.
mod access;
mod backend;
pub mod cluster;
pub mod config;
pub mod connection;
mod error;
#[cfg(any(feature = "acme", feature = "otlp"))]
mod http_client;
mod operators;
mod peer;
mod platform;
mod retention;
mod server;
mod telemetry;

pub use access::tls::ServerTls;
pub use backend::webhooks::{check_keys, set_keys_aside};
pub use config::ServerConfig;
pub use error::{AuthError, RunError, ServerStartError, TlsError};
pub use operators::reload::Reload;
pub use operators::shutdown;
pub use peer::{ClientCertificate, Peer};
pub use platform::available_memory;
pub use platform::descriptors;
pub use retention::protection;
pub use server::{Server, listen, run};
pub use streamkeeper::{Clock, SystemClock, Timestamp};
pub use streamkeeper::{RuleEffect, RulePreview, StreamPreview};
pub use streamkeeper_webhook::KeyringError;
pub use telemetry::descriptions as metric_descriptions;
pub use telemetry::logging;
