//! [`StreamWatch`]: reports changed streams to a reader of this system.

mod counts;

use std::collections::BTreeSet;
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{Pattern, Seen};

pub(crate) use self::counts::WatchCounts;
use super::SubscriptionSystem;
use super::pattern_index::{Interested, PatternIndex};
use super::tail_updates::TailUpdates;

/// Reports which of the watched streams have changed. Keeps one entry for each stream, however
/// often it changes. Ends when it is dropped.
///
/// A change is reported just before readers can see it.
pub(crate) struct StreamWatch {
    patterns: Arc<PatternIndex>,
    updates: Arc<TailUpdates>,
    who: Interested,
    prefixes: Vec<(String, Pattern)>,
    names: BTreeSet<StreamName>,
}

impl SubscriptionSystem {
    /// The numbers of readers that watch streams.
    pub(crate) fn watches(&self) -> &WatchCounts {
        &self.patterns.watches
    }
}

impl StreamWatch {
    pub(super) fn new(patterns: Arc<PatternIndex>) -> Self {
        let who = patterns.new_reader();
        patterns.watches.add_watch();
        let updates = TailUpdates::of_feed();
        Self { patterns, updates, who, prefixes: Vec::new(), names: BTreeSet::new() }
    }

    /// Adds all streams whose names start with a prefix.
    pub(crate) fn add_prefix(&mut self, prefix: &str) {
        let Some(pattern) = covering(prefix) else { return };
        self.patterns.add(&self.who, &self.updates, Some(&pattern), []);
        self.patterns.watches.add_prefix(prefix);
        self.prefixes.push((prefix.to_owned(), pattern));
    }

    /// Adds streams by name, unless a prefix covers them.
    pub(crate) fn add_names<'a>(&mut self, names: impl IntoIterator<Item = &'a StreamName>) {
        let new: Vec<_> = names.into_iter().filter(|name| !self.has(name)).cloned().collect();
        if !new.is_empty() {
            self.patterns.add(&self.who, &self.updates, None, &new);
            for name in new {
                if self.names.insert(name.clone()) {
                    self.patterns.watches.add_name(&name);
                }
            }
        }
    }

    /// Returns the streams that were added by name.
    pub(crate) fn names(&self) -> impl Iterator<Item = &StreamName> {
        self.names.iter()
    }

    pub(crate) fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(|(prefix, _)| prefix.as_str())
    }

    fn has(&self, name: &StreamName) -> bool {
        let below = |prefix: &str| name.as_str().starts_with(prefix) && !name.is_reserved();
        self.prefixes.iter().any(|(prefix, _)| below(prefix)) || self.names.contains(name)
    }

    /// Whether the watched streams are exactly `count` that were added by name.
    pub(crate) fn is_of_names(&self, count: usize) -> bool {
        self.prefixes.is_empty() && self.names.len() == count
    }

    /// Takes the changed streams, each with its latest state.
    pub(crate) fn take(&self) -> Vec<(StreamName, Seen)> {
        let (changes, _) = self.updates.take();
        changes.into_iter().filter(|(name, _)| self.has(name)).collect()
    }

    /// Waits until [`take`](Self::take) has something. Cancel safe.
    pub(crate) async fn changed(&self) {
        self.updates.ready().await;
    }
}

impl Drop for StreamWatch {
    fn drop(&mut self) {
        let prefixes = self.prefixes.iter().map(|(prefix, _)| prefix);
        self.patterns.watches.remove_watch(prefixes, self.names.iter());
        for (_, pattern) in &self.prefixes {
            self.patterns.remove(&self.who, Some(pattern), []);
        }
        if !self.names.is_empty() {
            self.patterns.remove(&self.who, None, &self.names);
        }
    }
}

/// The narrowest pattern that matches all names with a prefix. Patterns consist of whole segments.
fn covering(prefix: &str) -> Option<Pattern> {
    let parents = prefix.char_indices().rev().filter(|(_, char)| *char == '/');
    let mut parents = parents.map(|(end, _)| &prefix[..end]);
    // Patterns ignore leading slashes, which names may have.
    let below = parents.find_map(|parent| {
        if parent.starts_with('/') || parent.is_empty() {
            None
        } else {
            Pattern::parse(&format!("{parent}/**")).ok()
        }
    });
    below.or_else(|| Pattern::parse("**").ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_all_names_with_the_prefix() {
        for (prefix, pattern) in [
            ("", "**"),
            ("ch", "**"),
            ("chat/", "chat/**"),
            ("chat/ro", "chat/**"),
            ("chat/a/b", "chat/a/**"),
            ("chat/a*/b", "chat/**"),
            ("chat//b", "chat//**"),
            ("/chat/b", "**"),
            ("/", "**"),
        ] {
            let found = covering(prefix).unwrap();
            assert_eq!(found.as_str(), pattern, "{prefix}");
            for rest in ["x", "x/y", "*", "/x"] {
                assert!(found.matches(&format!("{prefix}{rest}")), "{prefix}{rest}");
            }
        }
    }
}
