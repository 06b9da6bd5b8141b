//! Decides whether the streams that a snapshot could not read are corrupt. Pure.
//!
//! Nodes free trimmed and deleted data if they cannot reach the process with the snapshot. But they
//! free nothing that a later snapshot needs. So a stream is corrupt only if a second snapshot, taken
//! after the failure, fails at the same message.

use std::collections::BTreeMap;

use streamkeeper_protocol::StreamName;

use crate::terminal::exit::Failure;

pub(super) const CORRUPT_REMEDY: &str =
    "see \"A corrupt stream\" in docs/operations/cluster-repair.md";

/// The streams whose data a snapshot lacks, each with a reason that names the message.
pub(super) type Unreadable = BTreeMap<StreamName, String>;

/// The unreadable streams of a snapshot, after the second attempt.
pub(super) struct Losses {
    confirmed: Unreadable,
    unconfirmed: Unreadable,
}

impl Losses {
    pub(super) fn new(first: Unreadable, second: &Unreadable) -> Self {
        let (confirmed, unconfirmed) =
            first.into_iter().partition(|(name, reason)| second.get(name) == Some(reason));
        Self { confirmed, unconfirmed }
    }

    /// A sentence for each corrupt stream.
    pub(super) fn corruptions(&self) -> impl Iterator<Item = String> {
        self.confirmed.iter().map(|(name, reason)| format!("stream `{name}` is corrupt ({reason})"))
    }

    /// A sentence about the unreadable streams whose corruption is not confirmed, if there are any.
    pub(super) fn doubt(&self) -> Option<String> {
        if self.unconfirmed.is_empty() {
            return None;
        }
        let names: Vec<String> = self.unconfirmed.keys().map(|name| format!("`{name}`")).collect();
        Some(format!(
            "could not read all of {}. Nodes that lost contact with this command may have freed old \
             data meanwhile: try again",
            names.join(", ")
        ))
    }

    /// The failure of an export or a backup that lacks these streams.
    pub(super) fn failure(&self) -> Failure {
        let remedy = (!self.confirmed.is_empty()).then(|| CORRUPT_REMEDY.to_owned());
        let sentences: Vec<String> = self.corruptions().chain(remedy).chain(self.doubt()).collect();
        Failure::general(sentences.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_corrupt_only_if_it_fails_twice_at_the_same_message() {
        let stream = |(name, at): (&str, &str)| (StreamName::new(name).expect("a name"), at.into());
        let first = [("lost", "1"), ("trimmed", "2"), ("trimmed-twice", "3")].map(stream);
        let second = [("lost", "1"), ("trimmed-twice", "4")].map(stream);
        let losses = Losses::new(first.into(), &second.into());
        assert_eq!(Vec::from_iter(losses.corruptions()), ["stream `lost` is corrupt (1)"]);
        assert!(losses.doubt().is_some_and(|it| it.contains("of `trimmed`, `trimmed-twice`.")));
    }
}
