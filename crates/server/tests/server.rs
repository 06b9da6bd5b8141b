//! The server in the process of the test.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod library;
mod security;
