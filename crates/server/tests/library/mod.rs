//! Tests the server as a library.

mod flags;
mod reopening;
mod running;
mod subscriptions;
