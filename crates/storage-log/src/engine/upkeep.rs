//! The state of the log as a whole, which commits and compaction share: its problems, its list of
//! files, its reserve of space, its rates and its figures.

pub(super) mod condition;
mod feed;
pub(super) mod listing;
pub(super) mod pace;
pub(super) mod reserve;
mod stats;
