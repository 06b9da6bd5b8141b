//! Subscriptions through the embedding API, from a worker's point of view, with crashes of workers,
//! of the storage and of the whole system.

mod crashes;
mod fleet;
mod holds;
pub(crate) mod kit;
mod membership;
mod pull_wake;
mod removals;
mod two_systems;
mod webhook;
