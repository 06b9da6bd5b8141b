//! Objects of an archive: their names and their content, as pure functions.

mod cut;
mod envelope;
mod keys;
mod log;
mod name;
mod step;
mod stub;

pub(crate) use cut::Identity;
pub use cut::{FiledObject, JournalEnd, LogCut};
pub use envelope::{Unreadable, checksum};
pub use keys::{Keys, StoredKey};
pub use log::{ArchiveId, LogObject};
pub use name::{FiledName, JournalName, Name};
pub use step::{Content, Part, Step, WriterKind};
pub(crate) use stub::Stub;
