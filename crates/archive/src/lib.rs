#![doc = include_str!("../FORMAT.md")]

mod archived_log;
mod backup;
pub mod bucket;
mod error;
pub mod format;
mod head;
pub mod replicate;
mod restore;
mod survey;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod tier;
mod verify;

pub use archived_log::{ArchivedLog, ArchivedLogError};
pub use backup::{Lineage, Uploaded, back_up, back_up_as};
pub use error::ArchiveError;
pub use head::Head;
pub use restore::{Restore, Restored};
pub use verify::{Verified, verify};
