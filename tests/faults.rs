//! The product under faults: killed processes, lost nodes, failing storage and hostile clients.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod archive;
mod attack;
mod client;
mod cluster;
mod crash;
mod storm;

/// Lets one campaign run at a time. Each starts several processes or keeps all cores busy, which
/// would affect the times that another one checks.
static ONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
