//! Faults by command, which the black-box tests use instead of a script.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use memchr::memmem;
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Entry, StorageError};

use super::fault::Fault;

/// Every commit of a message that contains this panics without writing.
pub const PANIC: &[u8] = b"<panic>";
/// The first commit with a payload that contains this panics without writing. Later commits of the
/// same payload succeed.
pub const PANIC_ONCE: &[u8] = b"<panic once>";
/// Every commit of a message that contains this panics after writing.
pub const PANIC_AFTER: &[u8] = b"<panic after>";

/// Determines when commits become durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Pace {
    /// At once.
    #[default]
    AtOnce,
    /// When the test releases them.
    OnCommand,
    /// After this time.
    After(Duration),
}

#[derive(Debug, Default)]
pub(super) struct FaultSettings {
    pub(super) pace: Pace,
    /// Errors that refuse the next appends at once.
    pub(super) refusals: VecDeque<StorageError>,
    /// Errors with which the next appends fail after they were accepted.
    pub(super) failures: VecDeque<StorageError>,
    /// The error that refuses all appends.
    pub(super) refuse_all: Option<StorageError>,
    /// The error of all loads.
    pub(super) load_error: Option<StorageError>,
    /// The error of all reads.
    pub(super) read_error: Option<StorageError>,
    /// The time for which each read holds its messages before it returns them.
    pub(super) read_delay: Duration,
    /// The error of all operations, set by `cut`.
    pub(super) cut: Option<StorageError>,
    /// The payloads that have panicked once.
    panicked: HashSet<Vec<u8>>,
}

impl FaultSettings {
    pub(super) fn fault(&mut self, entry: &Entry) -> Fault {
        if let Some(error) = &self.cut {
            return Fault::Refuse(error.clone());
        }
        let payload = entry.record.batch().map_or(&[][..], |batch| batch.payload());
        let holds = |marker: &[u8]| memmem::find(payload, marker).is_some();
        if holds(PANIC) || (holds(PANIC_ONCE) && self.panicked.insert(payload.to_vec())) {
            return Fault::Panic;
        }
        if holds(PANIC_AFTER) {
            return Fault::PanicAfter;
        }
        if matches!(entry.record, Record::Appended { .. }) {
            let refusal = self.refusals.pop_front().or_else(|| self.refuse_all.clone());
            if let Some(error) = refusal {
                return Fault::Refuse(error);
            }
            if let Some(error) = self.failures.pop_front() {
                return Fault::Fail(error);
            }
        }
        match self.pace {
            Pace::AtOnce => Fault::None,
            Pace::OnCommand => Fault::Hold,
            Pace::After(time) => Fault::After(time),
        }
    }
}
