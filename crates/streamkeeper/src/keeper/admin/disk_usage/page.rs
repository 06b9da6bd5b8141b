//! Sums of path segments in the order of their names. Pure.

use serde::{Deserialize, Serialize};
use streamkeeper_protocol::StreamName;
use streamkeeper_storage::StreamSize;

use super::{UsageEntry, UsageTotals};

/// Number of entries from which a page ends. With one more batch of the longest names, the page
/// still fits into a response between nodes.
const FULL: usize = 512;

/// Consecutive entries of a [`DiskUsage`](super::DiskUsage), sorted by name. Each one is complete.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct UsagePage {
    rows: Vec<Row>,
    has_more: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Row {
    entry: UsageEntry,
    /// The name of the entry's last stream.
    last: String,
}

impl UsagePage {
    /// Adds the next stream in the order of names.
    pub(super) fn push(&mut self, prefix: &str, name: &str, size: StreamSize) {
        let entry = entry_name(prefix, name);
        let totals = UsageTotals { streams: 1, messages: size.messages, bytes: size.bytes };
        match self.rows.last_mut().filter(|row| row.entry.name == entry) {
            Some(row) => {
                row.entry.totals += totals;
                name.clone_into(&mut row.last);
            }
            None => {
                let entry = UsageEntry { name: entry.to_owned(), totals };
                self.rows.push(Row { entry, last: name.to_owned() });
            }
        }
    }

    /// Ends the page although more streams follow, if it is full. Returns whether it is.
    pub(super) fn end_if_full(&mut self) -> bool {
        self.has_more = self.rows.len() >= FULL;
        if self.has_more {
            // The last entry may have more streams, so it is left to the next page.
            self.rows.pop();
        }
        self.has_more
    }

    /// Merges pages that begin after the same name, each from another part of the streams. The
    /// result ends where the first of them ends, because later entries would be incomplete.
    pub fn merge(pages: Vec<Self>) -> Self {
        let unfinished = pages.iter().filter(|page| page.has_more);
        let end = unfinished.filter_map(|page| Some(&page.rows.last()?.entry.name)).min().cloned();
        let mut rows: Vec<Row> = pages.into_iter().flat_map(|page| page.rows).collect();
        rows.retain(|row| end.as_ref().is_none_or(|end| row.entry.name <= *end));
        rows.sort_by(|a, b| a.last.cmp(&b.last));
        rows.dedup_by(|later, row| {
            let is_same = later.entry.name == row.entry.name;
            if is_same {
                row.entry.totals += later.entry.totals;
                row.last.clone_from(&later.last);
            }
            is_same
        });
        Self { rows, has_more: end.is_some() }
    }

    /// The name after which the next page begins; `None` if this is the last page.
    pub(super) fn next(&self) -> Option<StreamName> {
        let last = self.rows.last().filter(|_| self.has_more)?;
        StreamName::stored(&last.last).ok()
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = UsageEntry> {
        self.rows.into_iter().map(|row| row.entry)
    }
}

/// The part of a name up to and including the first slash after the prefix, or else all of it.
fn entry_name<'a>(prefix: &str, name: &'a str) -> &'a str {
    let slash = name.strip_prefix(prefix).and_then(|rest| rest.find('/'));
    slash.map_or(name, |slash| &name[..=prefix.len() + slash])
}
