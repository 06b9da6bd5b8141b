//! Objects of an archive: their names and their content, as pure functions.

mod envelope;
mod keys;
mod log;
mod manifest;
mod name;
mod step;
mod stub;

pub use envelope::{Unreadable, checksum};
pub use keys::{Keys, StoredKey};
pub use log::{ArchiveId, LogObject};
pub(crate) use manifest::Identity;
pub use manifest::{FiledObject, JournalEnd, Manifest};
pub use name::{FiledName, JournalName, Name};
pub use step::{Content, Part, Step, WriterKind};
pub(crate) use stub::Stub;
