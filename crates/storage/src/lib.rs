//! The storage contract of Streamkeeper. The feature `contract` adds the tests that every backend
//! passes, and `codec` the encoding of records and states for durable backends.
//!
//! For every stream, a backend keeps its messages and the fold of its records ([`StreamState`]).
//! The only way to write is [`Storage::commit`]: one record, atomically, provided that no other
//! record was written since. Creation, deletion and truncation are records, too. Stored messages
//! never change, unless the backend has an [`Eraser`] or folds tables.
//!
//! [`StreamState`]: streamkeeper_protocol::stream::StreamState

// Each crate that needs Unix waits for this one, so its own errors never appear.
#[cfg(all(feature = "unix", not(unix)))]
compile_error!(
    "Streamkeeper's server and its log need Linux or macOS. On Windows, build in WSL: \
     https://learn.microsoft.com/windows/wsl/install. Only `streamkeeper-client`, \
     `streamkeeper-supervisor`, and `streamkeeper` without default features build on Windows itself."
);

mod chunk;
#[cfg(feature = "codec")]
pub mod codec;
mod commit;
#[cfg(feature = "contract")]
pub mod contract;
#[doc(hidden)]
pub mod durable;
mod durations;
mod erase;
mod error;
mod feature;
mod file_part;
#[doc(hidden)]
pub mod forks;
mod health;
mod io_failure;
mod load_gate;
#[doc(hidden)]
pub mod memory;
mod memos;
mod name_pages;
mod size;
mod stats;
mod storage;

/// The attribute that an implementation of [`Storage`] needs.
pub use async_trait::async_trait;
pub use chunk::Chunk;
pub use commit::{Commit, Completer};
pub use durations::{DurationCounts, Durations};
pub use erase::{EraseProgress, Eraser, Revision, SharedRevision};
pub use error::StorageError;
#[doc(hidden)]
pub use feature::Feature;
pub use file_part::FilePart;
pub use health::{StorageHealth, StorageProblem, StorageProblemKind};
pub use io_failure::IoFailure;
#[doc(hidden)]
pub use load_gate::LoadGate;
#[doc(hidden)]
pub use memos::{CLOCK_MEMO, MEMOS_PREFIX, RULES_MEMO, Totals, is_memo};
#[doc(hidden)]
pub use name_pages::NamePages;
pub use size::StreamSize;
pub use stats::{CacheStats, DataSizes, FileStats, StorageStats};
pub use storage::{Entry, Range, Storage};
pub use streamkeeper_protocol::stream::Run;
