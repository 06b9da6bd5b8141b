//! Tests the server as a library.

mod flags;
mod parking;
mod reopening;
mod running;
mod subscriptions;
