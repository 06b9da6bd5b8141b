//! Live reads: long-polls, and the responses that continue while messages are written.

mod connection;
pub(crate) mod group;
pub(super) mod long_poll;
pub(super) mod raw;
pub(crate) mod readers;
pub(super) mod sse;

pub(super) use self::connection::last_event_id;
