//! Crash storms: streams panic, storage fails and actors are killed under load. In the end no
//! message is lost, duplicated or out of order, and no other stream was disturbed.
//!
//! [`live`] is a storm in real time on each backend. [`simulated`] is one in simulated time, over
//! HTTP: its seed determines everything, so a failure can be reproduced.
//!
//! | variable | |
//! |---|---|
//! | `STREAMKEEPER_STORM_SECONDS` | the duration of a live storm (default 8) |
//! | `STREAMKEEPER_SEED` | the seed of a live storm; it does not determine the timing |
//! | `STREAMKEEPER_SIM_SEEDS` | the number of simulated seeds (default 6) |
//! | `STREAMKEEPER_SEED` | a single seed to simulate |

mod kit;
mod live;
mod simulated;
