#![doc = include_str!("../FORMAT.md")]

mod backup;
pub mod bucket;
mod error;
pub mod follow;
pub mod format;
mod head;
mod restore;
mod survey;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod tier;
mod verify;

pub use backup::{Uploaded, back_up};
pub use error::ArchiveError;
pub use head::Head;
pub use restore::{Restore, Restored};
pub use verify::{Verified, verify};
