//! Tracks the JSON messages that are served exactly as stored, as far as they were searched.

use std::ops::Range;

use parking_lot::Mutex;
use streamkeeper_protocol::json;
use streamkeeper_storage::Chunk;

/// Maximum size in bytes of an append that the actor searches. That takes it about 0.1 ms.
const MAX_SEARCHED_BYTES: u64 = 1 << 20;

/// The positions whose messages are not changed on their way to readers.
///
/// Readers need not search these messages, know the length of the response in advance, and can
/// receive it from files.
#[derive(Debug, Default)]
pub(crate) struct AsStored(Mutex<Known>);

/// Two ranges, because a reader may begin long before the appends that this actor has seen.
#[derive(Debug, Default)]
struct Known {
    read: Range<u64>,
    /// Empty, or reaches the end of the stream.
    appended: Range<u64>,
}

impl AsStored {
    /// Whether all of these positions are known to be served as stored.
    pub(crate) fn contains(&self, positions: &Range<u64>) -> bool {
        let Known { read, appended } = &*self.0.lock();
        let covers =
            |known: &Range<u64>| known.start <= positions.start && positions.end <= known.end;
        covers(read) || covers(appended) || joined(read, appended).is_some_and(|all| covers(&all))
    }

    /// Adds positions that a reader has searched. If there is a gap between them and those that
    /// were read before, only the longer range is kept.
    pub(crate) fn add(&self, positions: Range<u64>) {
        let read = &mut self.0.lock().read;
        if let Some(both) = joined(read, &positions) {
            *read = both;
        } else if positions.end - positions.start > read.end - read.start {
            *read = positions;
        }
    }

    /// Searches the newest messages of a JSON stream, so that their first reader need not.
    pub(crate) fn search(&self, chunk: &Chunk) {
        let is_as_stored = chunk.batch.size() <= MAX_SEARCHED_BYTES
            && !json::may_have_offsets(chunk.batch.payload());
        let appended = &mut self.0.lock().appended;
        if !is_as_stored {
            *appended = 0..0;
        } else if appended.end == chunk.position {
            appended.end = chunk.end();
        } else {
            *appended = chunk.position..chunk.end();
        }
    }
}

/// The union of two ranges, unless there is a gap between them.
fn joined(one: &Range<u64>, other: &Range<u64>) -> Option<Range<u64>> {
    (one.start <= other.end && other.start <= one.end)
        .then(|| one.start.min(other.start)..one.end.max(other.end))
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::Batch;

    use super::*;

    const CHANGE: &str = r#"{"headers":{"operation":"insert"}},"#;

    /// Appends a message at a position, and returns its end.
    fn append(known: &AsStored, position: u64, message: &str) -> u64 {
        let chunk = Chunk { position, batch: Batch::one(message.to_owned().into()).unwrap() };
        known.search(&chunk);
        chunk.end()
    }

    #[test]
    fn what_adjoins_is_joined_and_of_two_parts_the_longer_one_is_kept() {
        let known = AsStored::default();
        let after = |added, expected| {
            known.add(added);
            assert_eq!(known.0.lock().read, expected);
        };
        after(10..20, 10..20);
        after(20..30, 10..30);
        after(5..12, 5..30);
        after(40..50, 5..30);
        after(100..200, 100..200);
        assert!(known.contains(&(100..200)) && known.contains(&(150..151)));
        assert!(
            !known.contains(&(99..110))
                && !known.contains(&(190..201))
                && !known.contains(&(5..30))
        );
    }

    #[test]
    fn appends_are_known_from_the_last_one_that_may_be_changed() {
        for doubtful in [CHANGE, &"1".repeat(MAX_SEARCHED_BYTES as usize + 1)] {
            let known = AsStored::default();
            let start = append(&known, append(&known, 0, "1,"), "2,");
            assert!(known.contains(&(0..start)));
            let after = append(&known, start, doubtful);
            let end = append(&known, append(&known, after, "3,"), "4,");
            assert!(known.contains(&(after..end)));
            assert!(!known.contains(&(start..after)) && !known.contains(&(after - 1..end)));
        }
    }

    #[test]
    fn a_reader_in_small_steps_reaches_the_appends_since_a_restart() {
        let known = AsStored::default();
        let end = append(&known, 100, &"1".repeat(50));
        for start in (0..100).step_by(10) {
            assert!(!known.contains(&(0..end)));
            known.add(start..start + 10);
        }
        assert!(known.contains(&(0..end)));
    }
}
