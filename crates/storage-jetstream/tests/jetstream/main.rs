//! The storage on real NATS servers: the contract, owners that follow each other, a cluster that
//! loses its leader.
//!
//! Without Python's pip, which installs `nats-server`, everything here is skipped, and says so;
//! with `CI=true` it fails.

mod checkpoints;
mod cluster;
mod cold;
mod contract;
mod damage;
mod faults;
mod freeing;
mod history;
mod in_flight;
mod inherited;
mod journal;
mod lagging;
mod lossy;
mod owners;
mod pages;
mod space;
mod versions;
mod wire;
mod world;
