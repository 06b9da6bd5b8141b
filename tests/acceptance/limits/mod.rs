//! Limits on what clients can make the server hold.

mod body_limit;
mod crowd;
mod erased_copies;
mod large_messages;
mod memory;
mod outgoing;
mod overload;
mod reloading;
mod silence;
mod slow_readers;
mod slow_writers;
mod unread;
