//! Tests the client against a server behind a proxy that injects errors, drops, delays, truncation,
//! corruption and duplicates.

#![allow(clippy::unwrap_used, reason = "a failed test panics with the reason")]

mod appending_many;
mod claiming;
mod consumer_recovery;
mod consuming;
mod credentials;
#[cfg(feature = "tower")]
mod embedded;
mod epochs;
mod following;
mod handler_writers;
mod handles;
mod idempotency_keys;
mod kit;
mod listing;
mod piping;
mod proxies;
mod reading;
mod redirecting;
mod replacing;
mod resuming;
mod retrying;
#[cfg(all(feature = "ractor", feature = "tower"))]
mod rollbacks;
#[cfg(all(feature = "ractor", feature = "tower"))]
mod stream_offsets;
#[cfg(all(feature = "ractor", feature = "tower"))]
mod supervised_failures;
#[cfg(all(feature = "ractor", feature = "tower"))]
mod supervised_readers;
#[cfg(feature = "ractor")]
mod supervising;
#[cfg(feature = "tower")]
mod suspended_outputs;
mod temporary;
#[cfg(feature = "webhooks")]
mod webhooks;
mod worker_deferrals;
mod worker_failures;
mod worker_outputs;
mod working;
mod writing;
