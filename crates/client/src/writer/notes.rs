//! The notes in which a named writer keeps its progress at the server. Pure.
//!
//! The server cannot count items, because the lines of one batch are one message. So each batch
//! carries a note, which the next writer of the name receives with its claim. Notes are stored
//! data:
//!
//! | note | written by | meaning |
//! |---|---|---|
//! | `200` | a writer in any language | the name has stored 200 items |
//! | `200:1c291ca3` | a checked replay | the name has stored 200 items with this [digest](Progress::add) |
//! | `200:crc32-5d2f07b1` | a checked replay in JavaScript or Python | the same with their digest, which this crate does not compare |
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
    Unchecked,
    /// The same, and the writer compares them with the stored ones if the note has a digest.
    Checked,
    /// The same, but the writer never skips without a complete comparison.
    Strict,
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
        Progress { items: 0, digest: matches!(self, Self::Checked | Self::Strict).then_some(0) }
    }

    /// Reads the note that a claim has returned. `None` if it lacks what this kind of writer needs.
    pub(super) fn stored(self, note: Option<&str>) -> Option<Progress> {
        let note = note?;
        if note == FIRST {
            return Some(self.start());
        }
        let Progress { items, digest } = parse(note)?;
        match self {
            Self::Nothing | Self::Unchecked => Some(Progress { items, digest: None }),
            Self::Checked => Some(Progress { items, digest }),
            Self::Strict => digest.is_some().then_some(Progress { items, digest }),
        }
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

/// Reads the note of a writer that is not fenced.
fn parse(note: &str) -> Option<Progress> {
    let (count, digest) = match note.split_once(':') {
        None => (note, None),
        Some((count, digest)) => match digest.strip_prefix("crc32-") {
            Some(foreign) => parse_digest(foreign).map(|_| (count, None))?,
            None => (count, Some(parse_digest(digest)?)),
        },
    };
    let items = count.parse().ok().filter(|_| !count.starts_with('+'))?;
    Some(Progress { items, digest })
}

fn parse_digest(text: &str) -> Option<u32> {
    u32::from_str_radix(text, 16).ok().filter(|_| text.len() == 8 && !text.starts_with('+'))
}

/// Reads the note that a fenced claim has returned. Another input message has stored nothing of
/// the output for this one.
pub(super) fn stored_for(input_end: &str, note: Option<&str>) -> Progress {
    let own = note.and_then(|note| note.split_once(':')).filter(|(_, end)| *end == input_end);
    Replay::Nothing.stored(own.map(|(count, _)| count)).unwrap_or_default()
}

/// The note of a fenced writer's batch.
pub(super) fn note_for(input_end: &str, count: &str) -> String {
    format!("{count}:{input_end}")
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
    fn each_writer_reads_the_count_of_each_note_and_only_a_digest_of_its_own_kind() {
        let job = Replay::Checked;
        for (note, count, digest) in [
            (Some(FIRST), Some(0), job.start().digest),
            (Some("200"), Some(200), None),
            (Some("2:aa900a53"), Some(2), after(job, &["1", "23"]).digest),
            (Some("2:crc32-aa900a53"), Some(2), None),
            (Some("2:crc32-"), None, None),
            (Some("2:+a900a53"), None, None),
            (Some("2:0000000000000001_0000000000000002"), None, None),
            (Some("finished"), None, None),
            (Some("+2"), None, None),
            (None, None, None),
        ] {
            let counted = count.map(|items| Progress { items, digest: None });
            let checked = count.map(|items| Progress { items, digest });
            assert_eq!(Replay::Nothing.stored(note), counted, "{note:?}");
            assert_eq!(Replay::Unchecked.stored(note), counted, "{note:?}");
            assert_eq!(Replay::Checked.stored(note), checked, "{note:?}");
            assert_eq!(Replay::Strict.stored(note), digest.and(checked), "{note:?}");
        }
        assert_ne!(after(job, &["1", "23"]), after(job, &["12", "3"]));
    }

    #[test]
    fn a_fenced_note_counts_only_for_its_input_message() {
        let note = note_for("1_2", "2");
        assert_eq!(note, "2:1_2");
        for (note, count) in [(Some(&*note), 2), (Some("2:1_3"), 0), (Some("2"), 0), (None, 0)] {
            assert_eq!(stored_for("1_2", note).items, count, "{note:?}");
        }
    }

    #[test]
    fn a_note_counts_each_item_of_the_name_once() {
        for (replay, note) in
            [(Replay::Nothing, "3"), (Replay::Unchecked, "2"), (Replay::Checked, "2:aa900a53")]
        {
            assert_eq!(replay.note(after(replay, &["1"]), after(replay, &["1", "23"])), note);
        }
    }
}
