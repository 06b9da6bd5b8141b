//! Tests the server as a library.

mod flags;
mod parking;
mod pipelining;
mod reopening;
mod running;
mod subscriptions;
