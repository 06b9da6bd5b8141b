//! Tests the service in other programs, and under load that a real server rarely has.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod embedding;
mod order;
mod pipes;
mod turns;
