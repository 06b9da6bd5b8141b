//! A client for the Durable Streams protocol. It works with any server that implements it.
//!
//! * [`Client`] and [`Stream`]: create, append, read, close, fork and delete. Retries never write
//!   data twice.
//! * [`Follow`]: a stream of batches, first existing data and then live data. It survives server
//!   restarts.
//! * [`FollowMany`]: the updates of many streams on one connection.
//! * [`Writer`]: appends that return immediately, are sent in batches, and are written exactly
//!   once.
//! * [`RawReader`] and [`PipeWriter`]: a stream as `AsyncRead` and `AsyncWrite`.
//! * [`Consumer`]: a task that passes each batch to a handler and stores its progress.
//! * [`Subscription`] and [`Worker`]: work that is claimed, processed and acknowledged.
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

// For the actor, see `streamkeeper_ractor_compat`. The order matters.
#[cfg(feature = "ractor")]
#[macro_use]
extern crate streamkeeper_ractor_compat;

#[cfg(feature = "ractor")]
#[allow(unused_imports, reason = "only some features of ractor have the macro")]
#[macro_use]
extern crate ractor;

mod batch;
mod client;
mod clock;
pub mod consumer;
mod erase_prefix;
mod error;
mod file;
mod follow;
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
pub use stream::{
    Append, Appended, Create, Created, Erased, Metadata, RetentionLimits, Stream, Trimmed,
};
#[doc(hidden)]
pub use streamkeeper_protocol::blank;
pub use streamkeeper_protocol::{Filter, InvalidFilter};
/// The supervisors for [`WriterBuilder::child_spec`], in the version that this crate uses.
#[cfg(feature = "ractor")]
pub use streamkeeper_supervisor as supervisor;
#[cfg(feature = "json")]
#[doc(inline)]
pub use subscriptions::{Subscription, SubscriptionError, SubscriptionSpec, Worker};
#[doc(inline)]
pub use transport::Transport;
pub use value::Value;
pub use writer::{
    EpochError, EpochStore, FileEpochs, Receipt, ReceiptFuture, StreamEpochs, Unwritten, Writer,
    WriterBuilder, WriterError, WriterStats,
};
