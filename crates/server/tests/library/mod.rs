//! Tests the server as a library.

mod flags;
mod running;
mod subscriptions;
