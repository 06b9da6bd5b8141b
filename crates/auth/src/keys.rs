//! API keys and client certificates: the file that stores them, and the table that verifies them.

mod file;
mod issue;
mod table;

pub use file::{KeyEntry, KeyFile, KeyFileError, LockedKeyFile};
pub use issue::{IssuedKey, KeyState, NewKey, revoke};
pub use table::KeyTable;
