//! Compares subscriptions with a naive model of the protocol's guarantees (PROTOCOL.md sections 6
//! and 7).

mod growth;
mod holds;
mod losses;
mod model;
mod random;
mod stories;
