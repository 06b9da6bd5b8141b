//! Crash storms: streams panic, storage fails and actors are killed under load. In the end no
//! message is lost, duplicated or out of order, and no other stream was disturbed.
//!
//! [`live`] is a storm in real time on each backend. [`unnoticed`] has only faults that no client
//! may see. The [simulation](crate::simulation) contains a storm in simulated time.
//! It shares with [`live`] the [`kit`], and the clients and the checker of short-lived streams,
//! which are in [`streamkeeper_testkit_embedded::racing`].
//!
//! | variable | |
//! |---|---|
//! | `STREAMKEEPER_STORM_SECONDS` | the duration of a live storm (default 8) |
//! | `STREAMKEEPER_SEED` | the seed; it does not determine the timing of a live storm |
//! | `STREAMKEEPER_TREE_KILLS` | the number of kills that must go unnoticed (default 600) |
//! | `STREAMKEEPER_PANICS` | the number of requests that panic (default 200) |

pub(crate) mod kit;
mod live;
mod unnoticed;
