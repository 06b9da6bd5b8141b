//! The errors that handlers have reported. They may quote a message, so they are never stored.

use std::collections::{HashMap, HashSet};

use crate::StreamName;

/// Maximum length of a kept error in bytes.
const MAX_ERROR_BYTES: usize = 256;

/// The last error of each failing stream. None is from a hold that began before an erasure.
#[derive(Debug, Clone, Default)]
pub(super) struct HandlerErrors {
    last: HashMap<StreamName, String>,
    /// The streams whose holds began before the last erasure.
    muted: HashSet<StreamName>,
}

impl HandlerErrors {
    pub(super) fn get(&self, stream: &StreamName) -> Option<&str> {
        self.last.get(stream).map(String::as_str)
    }

    /// Keeps the beginning of an error, unless it could quote an erased message.
    pub(super) fn record(&mut self, stream: &StreamName, mut error: String) {
        if self.muted.contains(stream) {
            return;
        }
        error.truncate(error.floor_char_boundary(MAX_ERROR_BYTES));
        error.shrink_to_fit();
        self.last.insert(stream.clone(), error);
    }

    pub(super) fn remove(&mut self, stream: &StreamName) {
        self.last.remove(stream);
    }

    /// Drops all errors, and ignores those of the `held` streams until their holds end.
    pub(super) fn erase<'a>(&mut self, held: impl Iterator<Item = &'a StreamName>) {
        self.last.clear();
        self.muted = held.cloned().collect();
    }

    pub(super) fn end_hold(&mut self, stream: &StreamName) {
        self.muted.remove(stream);
    }
}
