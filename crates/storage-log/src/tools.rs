//! Tools for a log that no server has open, except for the backup, which also copies a running one.

pub(crate) mod backup;
pub(crate) mod check;
pub(crate) mod export;
pub(crate) mod import;
pub mod lines;
mod series;
