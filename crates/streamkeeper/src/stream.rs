//! The actor of one stream.
//!
//! Writes to a stream need one order, and each must be durable before anyone learns of it. But a
//! sync takes a thousand times longer than a decision. So the actor never waits for the storage:
//! it decides against a state that includes its commits in flight, and lets readers see an older
//! state that is durable.
//!
//! # Parts
//!
//! [`StreamActor`](actor::StreamActor) has the event loop. Each of its parts owns its state:
//!
//! ```text
//! inbox     the receiving end of the mailbox, an mpsc channel
//! pending   the state after all submitted records, durable or not
//! commits   the records in flight, in order, and the replies that wait for them
//! readers   the latest durable view, its followers, and the waiting long-polls
//! timer     the TTL timer
//! early     appends of producers that have overtaken their predecessors
//! outage    the storage error with which writes fail until the state is reloaded
//! ```
//!
//! Other code reaches an actor through its [`Handle`]. The actor reaches other code through the
//! traits [`Host`] and [`Hooks`].
//!
//! # An append
//!
//! ```text
//! caller          actor                                   storage
//!   | Append ----> | decide against the pending state       |  actor/requests.rs
//!   |              | commit ------------------------------> |  actor/commit.rs
//!   |              | apply the record to the pending state  |
//!   |              | (the next request is decided now)      |
//!   |              | <---------------------------- durable  |  completions.rs
//!   |              | publish the view, notify its followers |  actor/commit.rs
//!   | <--- reply   | answer the long-polls                  |
//! ```
//!
//! # A crash
//!
//! However the actor ends, dropping it passes its [`Remains`] to the host. The requests that it had
//! not begun go to its successor. Its commits in flight become [orphans](orphans), which still
//! answer their callers. Only a request that the actor was processing when it panicked is lost:
//! its caller receives `OutcomeUnknown`, and it is never run again.
//!
//! # Invariants
//!
//! * A view contains only durable records.
//! * A reply is sent after every record that it depends on is durable. That includes rejections.
//! * After a reply, no new read finds a view that lacks the reply's record.
//! * A request is processed at most once, and requests are processed in order of arrival. The
//!   exception is an early append, which waits for its producer's previous one.

mod actor;
mod as_stored;
mod commits;
mod completions;
mod early;
mod gauge;
mod handle;
mod hooks;
mod key;
mod last_access;
mod load;
mod mailbox;
mod message;
mod orphans;
mod outage;
mod pending;
mod pending_reply;
mod read;
mod readers;
mod start;
mod tail_cache;
mod timer;
mod view;
mod views;
mod waiters;

pub(crate) use self::completions::CommitNotifier;
pub(crate) use self::handle::Handle;
pub(crate) use self::hooks::{CrashContext, Environment, HookFactory, Hooks, Host, Remains};
pub(crate) use self::key::StreamKey;
pub(crate) use self::last_access::{LastAccess, LastAccessCell, OUTAGE_GRACE};
pub(crate) use self::load::load;
pub(crate) use self::message::{CallError, Dropped, ForkError, Message, Permits, Removal};
pub(crate) use self::outage::{is_passing, wait_before};
pub(crate) use self::read::{find_in_files, read_through, unless_deleted};
pub(crate) use self::start::{Start, serve_once, start};
pub(crate) use self::tail_cache::TailCache;
pub(crate) use self::view::{Incarnation, Live, View};
pub(crate) use self::views::FollowedViews;
pub(crate) use self::waiters::Waiter;
