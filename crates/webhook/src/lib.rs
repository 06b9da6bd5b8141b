//! Webhook delivery: wakes workers by HTTP requests (PROTOCOL.md sections 6.5, 7.1 and 12.8 to
//! 12.10).
//!
//! This crate does not depend on the actors that decide when to wake, nor on the router that
//! receives callbacks. It has three parts:
//!
//! * [`Keyring`]: the keys that sign deliveries and tokens, stored in a file and rotated.
//! * [`UrlPolicy`] and the guard behind it: the URLs, and the addresses behind their names, to
//!   which the server may send requests.
//! * [`SignedWebhooks`]: signs a wake and delivers it once, within limits. The caller decides about
//!   retries.
//!
//! ```no_run
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::{path::Path, sync::Arc};
//! use streamkeeper::{Clock, Streamkeeper, SystemClock};
//! use streamkeeper_webhook::{KeyOptions, Keyring, SignedWebhooks, UrlPolicy};
//!
//! let keys = Keyring::open(Path::new("keys"), KeyOptions::default(), SystemClock.now())?;
//! let webhooks = SignedWebhooks::new(keys, UrlPolicy::default(), Arc::new(SystemClock))?;
//! let keeper = Streamkeeper::builder().memory().webhooks(Arc::new(webhooks)).start().await?;
//! # drop(keeper);
//! # Ok(())
//! # }
//! ```

mod delivery;
mod fetch;
mod guard;
mod jwt;
mod keyring;
mod tls;
mod token;
mod webhooks;

pub use fetch::Fetcher;
pub use fetch::OperatorUrl;
pub use guard::{Resolve, SystemResolver, UrlPolicy, UrlRejection};
pub use keyring::{KeyOptions, Keyring, KeyringError, PUBLISH_AHEAD, REPLAY_WINDOW};
pub use webhooks::{CONNECT_TIMEOUT, DELIVERY_TIMEOUT, MAX_RESPONSE_BYTES, NoTls, SignedWebhooks};
