//! One stream as a process: its actor, its published views, and the handle for callers.

mod actor;
mod as_stored;
mod compaction;
mod completions;
mod degraded;
mod early;
mod gauge;
mod handle;
mod hooks;
mod key;
mod last_access;
mod lifecycle;
mod message;
mod operations;
mod pipeline;
mod read;
mod start;
mod tail_cache;
mod view;
mod views;
mod waiters;

pub(crate) use self::compaction::Dropped;
pub(crate) use self::completions::CommitNotifier;
pub(crate) use self::degraded::{is_passing, wait_before};
pub(crate) use self::handle::Handle;
pub(crate) use self::hooks::{HookFactory, Hooks, Host};
pub(crate) use self::key::StreamKey;
pub(crate) use self::last_access::{LastAccess, LastAccessCell};
pub(crate) use self::message::{ForkError, Message, Permits};
pub(crate) use self::read::{find_in_files, read_through};
pub(crate) use self::start::{Environment, Start, start};
pub(crate) use self::tail_cache::TailCache;
pub(crate) use self::view::{Incarnation, Live, View};
pub(crate) use self::views::FollowedViews;
pub(crate) use self::waiters::Waiter;
