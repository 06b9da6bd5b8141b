//! Counts the readers that watch streams by name or prefix. The streams' actors do not know them.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;

/// The number of open [watches](super::StreamWatch), in total and for each stream.
#[derive(Debug, Default)]
pub(crate) struct WatchCounts(Mutex<Counts>);

#[derive(Debug, Default)]
struct Counts {
    total: usize,
    prefixes: BTreeMap<String, usize>,
    names: BTreeMap<StreamName, usize>,
}

impl WatchCounts {
    /// The number of all watches.
    pub(crate) fn total(&self) -> usize {
        self.0.lock().total
    }

    /// The number of watches that cover a stream.
    pub(crate) fn of(&self, stream: &StreamName) -> usize {
        let counts = self.0.lock();
        let by_name = counts.names.get(stream).copied().unwrap_or(0);
        if stream.is_reserved() || counts.prefixes.is_empty() {
            return by_name;
        }
        let name = stream.as_str();
        let prefixes = (0..=name.len()).filter_map(|end| name.get(..end));
        by_name + prefixes.filter_map(|prefix| counts.prefixes.get(prefix)).sum::<usize>()
    }

    pub(super) fn add_watch(&self) {
        self.0.lock().total += 1;
    }

    pub(super) fn add_prefix(&self, prefix: &str) {
        *self.0.lock().prefixes.entry(prefix.to_owned()).or_default() += 1;
    }

    pub(super) fn add_name(&self, name: &StreamName) {
        *self.0.lock().names.entry(name.clone()).or_default() += 1;
    }

    /// Removes a watch with everything that was added for it.
    pub(super) fn remove_watch<'a>(
        &self,
        prefixes: impl Iterator<Item = &'a String>,
        names: impl Iterator<Item = &'a StreamName>,
    ) {
        let mut counts = self.0.lock();
        counts.total -= 1;
        prefixes.for_each(|prefix| decrement(&mut counts.prefixes, prefix));
        names.for_each(|name| decrement(&mut counts.names, name));
    }
}

fn decrement<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => _ = counts.remove(key),
    }
}
