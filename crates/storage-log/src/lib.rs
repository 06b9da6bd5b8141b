#![doc = include_str!("../FORMAT.md")]

mod engine;
pub mod env;
mod error;
mod files;
mod ids;
mod platform;
mod storage;
#[cfg(any(test, feature = "simulation"))]
mod testing;
mod tools;

use streamkeeper_storage::codec;

pub use engine::{LogOptions, OpenReport};
pub use error::{ImportError, OpenError};
pub use files::format::check_format;
pub use files::history::History;
#[doc(hidden)]
pub use files::inventory::{has_inventory, write_inventory};
pub use files::journal::{JournalPosition, JournalRange};
#[doc(hidden)]
pub use files::staging::{LOST_AND_FOUND, RESTORING, SNAPSHOT, check_complete};
#[doc(hidden)]
pub use files::workspace::{Workspace, expect_leftover};
pub use storage::LogStorage;
pub use storage::follow::{FiledFile, JournalFollower};
#[cfg(any(test, feature = "simulation"))]
#[doc(hidden)]
pub use testing::sim::{SimEnv, Syscall};
pub use tools::backup::{
    BackupError, BackupReport, HeldFile, HeldFiled, HeldJournal, HeldLog, backup, hold,
};
pub use tools::check::{CheckReport, Finding, Repair, Repaired, check, check_in};
pub use tools::export::{ExportError, ExportReport, ExportSelection, export, export_in};
pub use tools::import::{ImportPhase, ImportReport, import};
#[doc(hidden)]
pub use tools::{
    backup::{backup_with_progress, read_keys},
    lines,
};

/// The simulated disks are large. The system's allocator returns their memory each time, which
/// takes half of the tests' time.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
