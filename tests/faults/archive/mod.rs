//! The program with object storage: backups, the continuous archive, its history, and tiering.
//!
//! | variable | |
//! |---|---|
//! | `STREAMKEEPER_ARCHIVE_KILLS` | number of kills in `kills` (default 5) |
//! | `STREAMKEEPER_ARCHIVE_LOST_DISKS` | percentage of them that also lose the disk (default 70) |
//! | `STREAMKEEPER_SEED` | their random seed; timing still varies |
//! | `STREAMKEEPER_ARCHIVE_SECONDS` | duration of each load in `loads` (default 1) |
//! | `STREAMKEEPER_ARCHIVE_STREAMS` | number of small streams in `loads` (default 1000) |
//! | `STREAMKEEPER_BIN` | path of another executable to test |
//!
//! The store is a server on a loopback address, and each client has an endpoint and credentials, so
//! no request leaves the machine.

mod backups;
mod history;
mod kills;
mod lag;
mod loads;
mod lost_tails;
mod place;
mod sample;
mod starts;
mod stores;
mod streams;
mod tiering;
mod timelines;
