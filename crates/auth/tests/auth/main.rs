//! Tests the public interface: decisions, keys and tokens.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod decisions;
mod jwt;
mod keys;
mod placeholders;
