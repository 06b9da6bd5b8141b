//! The assignment of stream names to the storages of a system. Pure: a storage is a number.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use streamkeeper_protocol::{RESERVED_SEGMENT, StreamName};

/// The number of the storage for all names without a matching prefix, and for the system's own.
pub(super) const DEFAULT: usize = 0;

/// The prefixes of `Builder::storage_for`, each with the number of its storage.
#[derive(Debug, Clone)]
pub(super) struct Placement {
    /// Sorted by length, the longest prefix first.
    prefixes: Vec<(String, usize)>,
}

impl Placement {
    pub(super) fn new(mut prefixes: Vec<(String, usize)>) -> Self {
        prefixes.sort_by(|(a, _), (b, _)| (Reverse(a.len()), a).cmp(&(Reverse(b.len()), b)));
        Self { prefixes }
    }

    /// Returns the storage of a stream.
    pub(super) fn of(&self, name: &StreamName) -> usize {
        if name.is_reserved() { DEFAULT } else { self.of_text(name.as_str()) }
    }

    fn of_text(&self, text: &str) -> usize {
        let longest = self.prefixes.iter().find(|(prefix, _)| text.starts_with(prefix));
        longest.map_or(DEFAULT, |(_, storage)| *storage)
    }

    /// Returns the storages that can contain names with a prefix.
    pub(super) fn below(&self, prefix: &str) -> BTreeSet<usize> {
        let longer = self.prefixes.iter().filter(|(longer, _)| longer.starts_with(prefix));
        let mut storages: BTreeSet<_> = longer.map(|(_, storage)| *storage).collect();
        storages.insert(self.of_text(prefix));
        if prefix.starts_with(RESERVED_SEGMENT) || RESERVED_SEGMENT.starts_with(prefix) {
            storages.insert(DEFAULT);
        }
        storages
    }

    /// Returns prefixes that cover all names that do not belong to a storage.
    pub(super) fn foreign_to(&self, storage: usize) -> Vec<&str> {
        if storage != DEFAULT {
            return vec![""];
        }
        let others = self.prefixes.iter().filter(|(_, other)| *other != DEFAULT);
        others.map(|(prefix, _)| prefix.as_str()).collect()
    }

    /// Names a storage in a message.
    pub(super) fn describe(&self, storage: usize) -> String {
        match self.prefixes.iter().find(|(_, other)| *other == storage) {
            Some((prefix, _)) if storage != DEFAULT => format!("the storage for {prefix:?}"),
            _ => "the default storage".to_owned(),
        }
    }
}
