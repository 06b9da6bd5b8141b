//! A client for the Durable Streams protocol. It works with any server that implements it,
//! except for [`Worker`], which needs Streamkeeper.
//!
//! # Choose a reader
//!
//! | to | use | after a trim | after a deletion | after a crash |
//! |---|---|---|---|---|
//! | read one page | [`Stream::read`] | fails with `Gone`; `-1` begins at the earliest message | fails with `NotFound`, or `Deleted` while forks exist | retries for two minutes while the server is down |
//! | follow one stream | [`Stream::follow`] | ends with `Gone`, unless you set `skip_ahead` | ends with `Deleted`, or `Replaced` if the name is in use again | retries like `read`, and continues at its offset |
//! | follow many streams | [`Client::follow_many`] | reports `Trimmed`, and continues | reports `Deleted`, and continues | like `follow` |
//! | process one stream | [`Consumer`] | like `follow`; it calls `handle_gap` before it skips | ends | keeps retrying. If your program crashes, it continues at the stored offset |
//! | share the streams of a subscription among processes | [`Worker`] | reports `Skipped`, and continues | reports `Skipped` if data was pending, and continues | keeps retrying. If your program crashes, the unacknowledged batch is repeated |
//!
//! You need the other readers only for special forms, such as one long-poll
//! ([`Stream::read_or_wait`]) or an `AsyncRead` ([`Stream::read_raw`]).
//!
//! # Errors and retries
//!
//! On an error, `is_retryable()` reports whether a retry can help, and `outcome_unknown()` whether
//! the request may have been executed. The client retries a plain append only if it cannot have
//! been executed, and one with a producer or a key also after an unknown outcome. By default, it
//! gives up after two minutes.
//!
//! A response that a proxy sends in the server's place, such as a 404 or a portal's page, is a
//! [network error](RequestError::Network) with an unknown outcome. Refusals of the credential, the
//! size or the rate keep their meaning, except that a follower or a running writer also
//! outlasts a proxy's 401 and 403.
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `json`, `gzip`, `tls-rustls` | typed items, compressed pages and HTTPS; on by default |
//! | `tower` | `Client::embedded`, for streams in the same process |
//! | `webhooks` | the verification of signed webhook deliveries |
//! | `ractor` | `child_spec`, for a [`Consumer`], a [`Writer`] or a [`Worker`] under a supervisor |
//!
//! `tls-rustls` enables the feature `rustls-no-provider` of `reqwest` in your whole program. If you
//! use `reqwest` without its default features, your own `reqwest::Client::new()` then panics until
//! you install a crypto provider: `rustls::crypto::ring::default_provider().install_default()`.
//! Do the same if you use `rustls` with its default features, because your
//! `ClientConfig::builder()` then panics with
//! `Could not automatically determine the process-level CryptoProvider`.
//!
//! # Write
//!
//! A [`Stream`] creates, appends, closes, forks and deletes. Retries never write data twice. A
//! [`Writer`] accepts items at once, sends them in batches, and stores each exactly once. A
//! [`PipeWriter`] is an `AsyncWrite`.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use futures::StreamExt;
//! use streamkeeper_client::{Client, Live, StreamOffset};
//!
//! let client = Client::new("http://localhost:4437/v1/stream")?;
//! let stream = client.stream("greetings");
//! stream.create().content_type("text/plain").await?;
//! stream.append("hello").await?;
//!
//! let mut batches = stream.follow(StreamOffset::beginning(), Live::Auto);
//! while let Some(batch) = batches.next().await {
//!     println!("{}", batch?.text()?);
//! }
//! # Ok(())
//! # }
//! ```

mod batch;
mod client;
mod clock;
pub mod consumer;
mod erase_prefix;
mod error;
mod file;
mod follow;
mod hurry;
#[cfg(feature = "json")]
mod items;
mod listing;
mod offset;
mod option;
mod pipe;
mod random;
mod request;
mod retry;
mod sse;
mod stream;
#[cfg(feature = "json")]
pub mod subscriptions;
mod task;
pub mod transport;
mod value;
#[cfg(feature = "webhooks")]
pub mod webhooks;
mod writer;

#[cfg(feature = "json")]
pub use batch::JsonBatch;
pub use batch::{DataBatch, InvalidText};
pub use client::{Client, ClientBuilder};
#[doc(inline)]
pub use consumer::{BatchHandler, Consumer, ConsumerBuilder, OnError};
pub use erase_prefix::{ErasePrefixReport, EraseProgress};
pub use error::{AppendError, CreateError, ReadError, RequestContext, RequestError, StreamError};
#[cfg(feature = "json")]
pub use follow::FollowJson;
pub use follow::{Follow, FollowMany, Live, StreamStatus, StreamUpdate, StreamUpdates};
#[cfg(feature = "json")]
pub use items::InvalidItems;
pub use listing::{List, ListError, ListedPage, ListedStream, Pages};
pub use offset::StreamOffset;
pub use option::InvalidOption;
pub use pipe::{LiveAppendError, LiveAppended, PipeWriter, RawReader};
pub use retry::RetryPolicy;
#[doc(hidden)]
pub use sse::Events as SseEvents;
pub use stream::{
    Append, Appended, Create, Created, Erased, Metadata, RetentionLimits, Stream, Trimmed,
};
pub use streamkeeper_protocol::{Filter, InvalidFilter};
#[doc(inline)]
pub use streamkeeper_scheduling::shutdown_signal;
/// The supervisors for each `child_spec`, in the version that this crate uses.
#[cfg(feature = "ractor")]
pub use streamkeeper_supervisor as supervisor;
#[cfg(feature = "json")]
#[doc(inline)]
pub use subscriptions::{Subscription, SubscriptionError, SubscriptionSpec, Worker};
#[doc(inline)]
pub use transport::Transport;
pub use value::Value;
pub use writer::{
    Receipt, ReceiptFuture, Unwritten, Writer, WriterBuilder, WriterError, WriterStats,
};
