//! The data that earlier releases have stored opens completely.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod stored_data;
