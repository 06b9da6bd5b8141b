//! Durable streams as supervised actors.
//!
//! A [`Streamkeeper`] is a system of streams: append-only, named logs of messages. Each stream in
//! use has an actor under a supervisor. The actor serializes the writes to its stream and publishes
//! durable data to readers, who never queue behind writes. If an actor crashes, it is restarted
//! from storage, and other streams are not affected. Unused streams have no actor.
//!
//! # Start, write, read
//!
//! A name is any path; an offset is the position to read from. Once
//! [`append`](Streamkeeper::append) returns, the data is durable: in the directory of
//! [`Builder::log`], or in your own [`storage`](Builder::storage). For tests, there is
//! [`memory`](Builder::memory).
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use streamkeeper::prelude::*;
//!
//! # let dir = tempfile::tempdir()?;
//! # let data = dir.path();
//! let keeper = Streamkeeper::builder().log(data).start().await?;
//! keeper.create("orders", CreateRequest::json()).await?;
//! keeper.append("orders", AppendRequest::json(r#"[{"id": 1}, {"id": 2}]"#)).await?;
//!
//! let page = keeper.read("orders", ReadFrom::Start, 1 << 20).await?;
//! let texts: Vec<String> = page.messages().map(|message| message.text()).collect();
//! assert_eq!(texts, [r#"{"id":1}"#, r#"{"id":2}"#]);
//! assert!(page.up_to_date);
//! # Ok(())
//! # }
//! ```
//!
//! # Choose a reader
//!
//! | to | call | after a trim | after a deletion | after a crash of the stream |
//! |---|---|---|---|---|
//! | read one page | [`read`](Streamkeeper::read) | fails with `Trimmed`; `ReadFrom::Start` begins at the earliest message | fails with `NotFound`, or `Gone` while forks exist | waits for the restart |
//! | load a JSON stream as values | [`load`](Streamkeeper::load) | fails with `Trimmed` | fails like `read` | waits for the restart |
//! | follow one stream | [`listener`](Streamkeeper::listener) | ends with `Update::Error` if its next message was dropped | ends with `Update::Error` | continues at its offset |
//! | derive state from many streams | [`projection`](Streamkeeper::projection) | calls `report`, and continues | calls `forget` | continues at the stored offset, also after a crash of your program |
//!
//! The first three renew a stream's TTL when they begin; a projection does not. You need the other
//! readers only for special forms: a long-poll ([`read_live`](Streamkeeper::read_live)), or an
//! `AsyncRead` ([`read_raw`](Streamkeeper::read_raw)).
//!
//! # Follow
//!
//! A [`Listener`] delivers the existing and the new messages of a stream as a `futures::Stream`,
//! across crashes, restarts and dormancy.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # use streamkeeper::prelude::*;
//! # let keeper = Streamkeeper::builder().memory().start().await?;
//! # keeper.create("chat/1", CreateRequest::text()).await?;
//! let mut listener = keeper.listener();
//! listener.listen("chat/1", ReadFrom::Start);
//! keeper.append("chat/1", AppendRequest::text("hello")).await?;
//! keeper.close("chat/1").await?;
//! while let Some(update) = listener.next().await {
//!     if let Update::Data(messages) = update {
//!         println!("{} new up to {:?}", messages.len(), listener.offset());
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Supervise
//!
//! When an actor crashes (a panic, a storage failure), a
//! [`RestartPolicy`](supervisor::RestartPolicy) decides whether to restart it after a wait,
//! quarantine it, remove it or escalate. The system has a default policy, and prefixes of names can
//! have their own. [`events`](Streamkeeper::events) reports lifecycle events,
//! [`tree`](Streamkeeper::tree) and [`processes`](Streamkeeper::processes) the current state, and
//! [`quarantined`](Streamkeeper::quarantined) the streams that are quarantined;
//! [`lift_quarantine`](Streamkeeper::lift_quarantine) restarts one.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//! use streamkeeper::Streamkeeper;
//! use streamkeeper::supervisor::{Backoff, StandardPolicy};
//!
//! let keeper = Streamkeeper::builder()
//!     .memory()
//!     .policy(StandardPolicy::transient().intensity(5, Duration::from_secs(60)))
//!     .policy_for("orders/", StandardPolicy::transient().backoff(Backoff::NONE))
//!     .policy_for("scratch/", StandardPolicy::temporary())
//!     .start()
//!     .await?;
//! for process in keeper.tree().await.processes {
//!     println!("{}: {:?}, {} restarts", process.name, process.state, process.restarts);
//! }
//!
//! // Ends live readers, answers accepted requests, and reports what did not stop in time.
//! let report = keeper.shutdown(Duration::from_secs(5)).await;
//! assert!(report.is_clean());
//! # Ok(())
//! # }
//! ```
//!
//! # In your own tree of actors
//!
//! [`Builder::child_spec`] runs the system under a [`Supervisor`](supervisor::Supervisor) of your
//! own, with a handle that remains valid across restarts. [`Listener::send_to`] sends the messages
//! of a stream to a [`ractor`] actor.
//!
//! # Test with paused time
//!
//! With memory storage, all deadlines and ages follow tokio's paused time (feature `test-util`).
//!
//! To skip days, `tokio::time::advance` is much faster than `sleep`. Check an expiry with `exists`
//! or `metadata`, which do not renew a TTL. Do not pause time with [`Builder::log`]: tokio's clock
//! jumps while the log waits for the disk, so timeouts and TTLs end early.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//! use streamkeeper::prelude::*;
//!
//! let keeper = Streamkeeper::builder().memory().start().await?;
//! keeper.create("session", CreateRequest::text().ttl(Duration::from_secs(3600))).await?;
//! tokio::time::sleep(Duration::from_secs(3599)).await;
//! assert!(keeper.exists("session").await?);
//! tokio::time::sleep(Duration::from_secs(2)).await;
//! assert!(!keeper.exists("session").await?);
//! # Ok(())
//! # }
//! ```
//!
//! # More
//!
//! * [`CreateRequest`]: content types, TTL, retention, forks. [`AppendRequest`]: producers, whose
//!   retries are never written twice, sequence numbers, closing.
//! * Event sourcing: [`load`](Streamkeeper::load) returns a stream as serde values,
//!   [`append_decided`](Streamkeeper::append_decided) appends what you decide from them, and a
//!   [`Projection`] derives state from many streams.
//! * [`Answers`] keeps, resumes and stops the answers of language models.
//! * Each operation has one error enum; [`Unavailable`] is common to all of them. Every error
//!   reports whether it [is retryable](Unavailable::is_retryable) and whether the [outcome is
//!   unknown](Unavailable::outcome_unknown).
//! * Cancel safety: dropping a read, a wait or a query has no effect. A write that is dropped after
//!   its first poll may still take effect: its outcome is unknown, and a retry is safe with a
//!   [producer](AppendRequest::producer).
//! * [`SystemConfig`] limits the memory of waiting requests; [`Clock`] and [`Builder::seed`] make
//!   tests repeatable.
//! * A system runs on the tokio runtime that started it, and ends with it. Its handles work on any
//!   thread and in any executor.
//! * Two systems in one process share nothing.
//! * The crate `streamkeeper-http` serves a system over HTTP, in an axum router of your own.
//! * Panics must unwind (Rust's default), or a crash ends the process.

// For the actors, see `streamkeeper_ractor_compat`. The order matters.
#[macro_use]
extern crate streamkeeper_ractor_compat;

/// The actor library, in the version that this crate uses.
#[allow(unused_imports, reason = "only some features of ractor have the macro")]
#[macro_use]
pub extern crate ractor;

mod crash;
mod error;
mod fork_sources;
mod keeper;
mod message;
mod name;
mod page;
mod platform;
pub mod prelude;
mod registry;
mod request;
mod reservation;
mod retention;
mod runtime;
pub mod server;
mod stream;
mod subscription;
mod tail_marks;
mod trace_parent;
mod tree;

pub use streamkeeper_protocol as protocol;
pub use streamkeeper_protocol::stream::{
    Expiry, InvalidRulePrefix, Limits, Retention, RetentionRule, StreamId,
};
pub use streamkeeper_protocol::{
    ContentType, IdempotencyKey, IfMatch, InvalidName, InvalidPrefix, MaxAge, Offset, Prefix,
    Producer, ReadFrom, StreamName, Timestamp, Ttl,
};
#[doc(inline)]
pub use streamkeeper_scheduling::shutdown_signal;
pub use streamkeeper_storage as storage;
#[cfg(feature = "log")]
pub use streamkeeper_storage_log as storage_log;
pub use streamkeeper_storage_memory::MemoryStorage;
pub use streamkeeper_supervisor as supervisor;

pub use crash::{CRASH_REPORTS, CRASH_REPORTS_PER_STREAM, CrashReport, CrashVerdict, RequestKind};
pub use error::{
    AppendError, CreateError, DeleteError, ListError, ReadError, StartError, Unavailable,
};
pub use keeper::{
    AckError, ActorSubscription, AddStreamsError, AnswerError, AnswerEvents, Answers, Builder,
    ClaimError, CreateSubscriptionError, CreatedSubscription, DeleteSubscriptionError, EraseError,
    ErasePrefix, ErasePrefixReport, EraseReport, EraseRequest, ForkInfo, LISTENER_BACKOFF,
    LISTENER_PAGE_BYTES, Listener, ListenerStatus, Listing, LiveAppend, LiveAppendError,
    LiveWriter, MAX_DETAILS, NoStorage, PendingUpdate, Process, ProcessPage, ProducerInfo,
    QuarantinedStream, RawReader, RetentionScheduler, SeekError, ShutdownGuard, StreamActivity,
    StreamDetails, StreamProcess, Streamkeeper, SubscriptionError, Subscriptions, Tree, Update,
    WorkError,
};
pub use keeper::{
    DecideError, LoadError, ProgressError, Projection, ProjectionError, ProjectionProgress, Values,
};
pub use keeper::{DiskUsage, ProducerClaim, UsageEntry, UsageTotals};
pub use keeper::{MAX_TREE_CHILDREN, NodeKind, SupervisorInfo, TreeNode};
pub use message::{Message, Messages};
pub use name::IntoStreamName;
pub use page::{Page, SharedChunk};
pub use request::{
    AppendOutcome, AppendRequest, Appended, CreateRequest, Created, ForkFrom, LiveAppendRequest,
    Metadata,
};
pub use retention::{
    RetentionFailure, RetentionStatus, RuleEffect, RulePreview, StreamPreview, TrimReport,
};
pub use runtime::{
    Clock, EVENT_BACKLOG, Events, MAX_DRIFT, REQUEST_OVERHEAD, SteadyClock, SupervisionEvent,
    SystemClock, SystemConfig,
};
pub use subscription::{
    TOKEN_LIFETIME, TokenError, TokenPurpose, TokenScope, WebhookFailure, WebhookOutcome, Webhooks,
};
pub use trace_parent::{TraceContext, TraceParent};
