//! Tests the engine on a simulated disk, with a power loss at any call and every kind of fault.
//!
//! One seed is one run: a history of commits, compactions, merges, reads, crashes and faults, each
//! checked against a simple model. After every reopening, the log must contain all acknowledged
//! records, and a prefix of the single batch that was in flight, with each record complete; nothing
//! else.
//!
//! ```text
//! cargo test -p streamkeeper-storage-log simulation                    a few seeds
//! STREAMKEEPER_SIM_SEEDS=100000 cargo test --release ... simulation    a hunt
//! STREAMKEEPER_SEED=4711 STREAMKEEPER_SIM_SEEDS=1 cargo test ...   one run again
//! ```
//!
//! A failing run prints its seed, its last operations and the disk. `scripts` cuts the power at
//! some calls of short histories, and with `STREAMKEEPER_SIM_STRIDE=1` at every call. `named`
//! contains the histories of fixed bugs.

mod ahead;
mod busy;
mod chance;
mod check;
mod draw;
mod garbage;
mod hunt;
mod last_resort;
mod missing;
mod model;
mod named;
mod power;
mod random;
mod rot;
mod scripts;
mod state;
mod stats;
mod steps;
