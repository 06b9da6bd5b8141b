//! The product under faults: killed processes, lost nodes, failing storage and hostile clients.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod archive;
mod attack;
mod client;
mod cluster;
mod crash;
mod fleet;
mod simulation;
mod stall;
mod storm;
