//! The notes in which a named writer keeps its progress at the server. Pure.
//!
//! The server cannot count items, because the lines of one batch are one message. So each batch
//! carries a note, which the next writer of the name receives with its claim. Notes are stored
//! data:
//!
//! | note | written by | meaning |
//! |---|---|---|
//! | `200` | a writer in any language | the name has stored 200 items |
//! | `200:1c291ca3` | [`Replay::Verified`] | the name has stored 200 items with this [digest](Progress::add) |
//! | `3:OFFSET` | a worker's fenced writer | the attempts at the input message that ends at this offset have stored 3 items |
//! | `finished` | `append --producer` of 0.2.0 | the count is unknown, as with any other text |

use crc_fast::{CrcAlgorithm, Digest};

/// The note of a name that has stored nothing.
pub(super) const FIRST: &str = "0";

/// The items that a writer receives again, and skips.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replay {
    Nothing,
    /// All that its name has stored.
    Everything,
    /// The same, and the writer compares them with the stored ones.
    Verified,
}

/// A number of items, and their digest if the writer compares them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) items: u64,
    pub(crate) digest: Option<u32>,
}

impl Progress {
    /// Adds an item. The digest is the CRC-32C of all items, each preceded by its length in 8
    /// bytes, little-endian.
    pub(super) fn add(&mut self, item: &[u8]) {
        self.items += 1;
        if let Some(digest) = &mut self.digest {
            let mut crc =
                Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!*digest));
            crc.update(&(item.len() as u64).to_le_bytes());
            crc.update(item);
            *digest = crc.finalize() as u32;
        }
    }
}

impl Replay {
    /// The progress of a writer that has received no item.
    pub(super) fn start(self) -> Progress {
        Progress { items: 0, digest: (self == Self::Verified).then_some(0) }
    }

    /// Reads the note that a claim has returned. `None` if it lacks what this kind of writer needs.
    pub(super) fn stored(self, note: Option<&str>) -> Option<Progress> {
        let note = note?;
        if note == FIRST {
            return Some(self.start());
        }
        let count = |text: &str| text.parse().ok().filter(|_| !text.starts_with('+'));
        if self != Self::Verified {
            return Some(Progress { items: count(note)?, digest: None });
        }
        let (items, digest) = note.split_once(':')?;
        Some(Progress { items: count(items)?, digest: Some(u32::from_str_radix(digest, 16).ok()?) })
    }

    /// The note of a batch. `stored` is the progress of earlier writers, and `received` that of
    /// this one's input up to the end of the batch.
    pub(super) fn note(self, stored: Progress, received: Progress) -> String {
        match (self, received.digest) {
            (Self::Nothing, _) => stored.items.saturating_add(received.items).to_string(),
            (_, None) => received.items.to_string(),
            (_, Some(digest)) => format!("{}:{digest:08x}", received.items),
        }
    }
}

/// Reads the note that a fenced claim has returned. Another input message has stored nothing of
/// the output for this one.
pub(super) fn stored_for(input_end: &str, note: Option<&str>) -> Progress {
    let own = note.and_then(|note| note.split_once(':')).filter(|(_, end)| *end == input_end);
    Replay::Nothing.stored(own.map(|(count, _)| count)).unwrap_or_default()
}

/// The note of a fenced writer's batch.
pub(super) fn note_for(input_end: &str, stored: Progress, received: Progress) -> String {
    format!("{}:{input_end}", Replay::Nothing.note(stored, received))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(replay: Replay, items: &[&str]) -> Progress {
        let mut progress = replay.start();
        items.iter().for_each(|item| progress.add(item.as_bytes()));
        progress
    }

    #[test]
    fn a_stored_note_is_read_by_its_own_kind_of_writer() {
        let job = Replay::Verified;
        for (note, count, verified) in [
            (Some(FIRST), Some(0), Some(job.start())),
            (Some("200"), Some(200), None),
            (Some("2:aa900a53"), None, Some(after(job, &["1", "23"]))),
            (Some("finished"), None, None),
            (Some("+2"), None, None),
            (None, None, None),
        ] {
            assert_eq!(Replay::Everything.stored(note).map(|it| it.items), count, "{note:?}");
            assert_eq!(job.stored(note), verified, "{note:?}");
        }
        assert_ne!(after(job, &["1", "23"]), after(job, &["12", "3"]));
    }

    #[test]
    fn a_fenced_note_counts_only_for_its_input_message() {
        let note = note_for("1_2", after(Replay::Nothing, &["1"]), after(Replay::Nothing, &["2"]));
        assert_eq!(note, "2:1_2");
        for (note, count) in [(Some(&*note), 2), (Some("2:1_3"), 0), (Some("2"), 0), (None, 0)] {
            assert_eq!(stored_for("1_2", note).items, count, "{note:?}");
        }
    }

    #[test]
    fn a_note_counts_each_item_of_the_name_once() {
        for (replay, note) in
            [(Replay::Nothing, "3"), (Replay::Everything, "2"), (Replay::Verified, "2:aa900a53")]
        {
            assert_eq!(replay.note(after(replay, &["1"]), after(replay, &["1", "23"])), note);
        }
    }
}
