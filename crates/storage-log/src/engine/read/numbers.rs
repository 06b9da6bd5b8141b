//! Message numbers. The state of a stream has the numbers of a few boundaries. From the nearest
//! one, the messages of whole blocks are added or subtracted, without reading them.

use streamkeeper_protocol::stream::{Numbered, StreamId};
use streamkeeper_storage::{Range, StorageError};

use crate::engine::Engine;
use crate::engine::index::slot::Slot;
use crate::files::compacted::{CompactedReader, Stretch};
use crate::files::load_limit;

/// A boundary whose number is known, and the stretches between it and a position.
struct Around {
    known: Numbered,
    stretches: Vec<(CompactedReader, Stretch)>,
    /// The earliest position whose messages are kept.
    kept: u64,
    /// The position from which the kept messages are in the journal.
    compacted_end: u64,
}

impl Engine {
    /// Implements [`streamkeeper_storage::Storage::numbered_before`]. Blocks on the disk.
    pub(crate) fn numbered_before(
        &self,
        id: StreamId,
        position: u64,
    ) -> Result<Option<Numbered>, StorageError> {
        let stream = self.index.get(id).ok_or(StorageError::NotFound)?;
        let around = self.index.peek_if_alive(&stream, |slot| self.around(slot, position));
        let Some(Around { known, stretches, kept, compacted_end }) =
            around.ok_or(StorageError::NotFound)??
        else {
            return Ok(None);
        };
        stretches.iter().try_for_each(|(reader, _)| load_limit::check_file(&*reader.file))?;
        let nearest = stretches.iter().rfind(|(_, stretch)| stretch.first <= position);
        let begin = match nearest {
            Some((reader, stretch)) => {
                self.counts.block(reader, stretch, position)?.position.max(kept)
            }
            None if known.position <= position => return Ok(Some(known)),
            None => compacted_end,
        };
        if (begin..=position).contains(&known.position) {
            return Ok(Some(known));
        }
        let after = if known.position > compacted_end {
            self.count_in_journal(id, compacted_end, known.position)?
        } else {
            0
        };
        let after = after + self.count_compacted(&stretches, known.position)?;
        let messages =
            (known.messages + self.count_compacted(&stretches, begin)?).checked_sub(after);
        let wrong = || StorageError::Corrupt(format!("{id}: the state counts too few messages"));
        Ok(Some(Numbered::new(begin, messages.ok_or_else(wrong)?)))
    }

    /// Finds the known boundary that is nearest to a position. `None` if the messages there were
    /// dropped.
    fn around(&self, slot: &mut Slot, position: u64) -> Result<Option<Around>, StorageError> {
        let (kept, tail) = slot.bounds(position)?;
        let position = position.min(tail);
        if position < kept || slot.is_in_gap(position) {
            return Ok(None);
        }
        let compacted_end = slot.compacted.last().map_or(0, |(_, stretch)| stretch.end);
        let state = slot.decoded()?;
        let earliest = Numbered::new(state.earliest.max(state.own_start()), state.dropped);
        // A fork also keeps inherited messages, but does not count them.
        let kept = kept.max(state.own_start());
        // A position before the earliest one is read by forks.
        let known = state.numbered_before(position).unwrap_or(earliest);
        // The gaps of a deleted stream may contain its numbered boundaries.
        let end = Numbered::new(state.tail, state.messages);
        let known = if slot.is_in_gap(known.position) { end } else { known };
        let noted = slot.numbers.iter().filter(|noted| noted.position >= kept);
        let noted = noted.take_while(|noted| noted.position <= position).last();
        let known = noted.copied().filter(|n| n.position > known.position).unwrap_or(known);
        let (from, until) = if known.position <= position {
            (known.position, position.min(compacted_end))
        } else {
            (position, known.position.min(compacted_end))
        };
        let compacted = self.compacted.read();
        let missing = || StorageError::Corrupt("a file of the log is missing".into());
        let between = slot
            .compacted
            .iter()
            .filter(|(_, stretch)| stretch.end > from && stretch.first < until);
        let stretches = between.map(|(cover, stretch)| {
            let reader = &compacted.get(cover).ok_or_else(missing)?.reader;
            Ok((reader.clone(), *stretch))
        });
        let stretches = stretches.collect::<Result<_, StorageError>>()?;
        Ok(Some(Around { known, stretches, kept, compacted_end: compacted_end.max(kept) }))
    }

    /// Number of messages of consecutive stretches that begin before a position.
    fn count_compacted(
        &self,
        stretches: &[(CompactedReader, Stretch)],
        position: u64,
    ) -> Result<u64, StorageError> {
        let before = stretches.iter().take_while(|(_, stretch)| stretch.first < position);
        let counts = before
            .map(|(reader, stretch)| self.counts.before(reader, stretch, position, &self.cache));
        counts.sum()
    }

    /// Reads and counts the messages between two boundaries.
    fn count_in_journal(&self, id: StreamId, from: u64, until: u64) -> Result<u64, StorageError> {
        let mut at = from;
        let mut count = 0;
        while at < until {
            let range = Range { name: None, id, from: at, until, max_bytes: 1 << 20 };
            let chunks = self.read(&range)?;
            let Some(last) = chunks.last() else { break };
            at = last.end();
            count += chunks.iter().map(|chunk| chunk.batch.count()).sum::<u64>();
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use streamkeeper_protocol::stream::{Record, StreamConfig, StreamState};
    use streamkeeper_protocol::{Batch, StreamName, Timestamp};
    use streamkeeper_storage::{Commit, Entry};

    use super::*;
    use crate::LogOptions;
    use crate::engine::Submission;
    use crate::env::RealEnv;
    use crate::testing::fixture::id;

    /// A log with one stream, and the begin of each of its messages.
    struct Log {
        dir: tempfile::TempDir,
        engine: Option<Engine>,
        state: Option<StreamState>,
        begins: Vec<u64>,
    }

    impl Log {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let mut log = Self { dir, engine: None, state: None, begins: vec![0] };
            log.reopen();
            let config = StreamConfig::default();
            let at = Timestamp::from_millis(1);
            log.write(Record::Created {
                id: id(1),
                config,
                origin: None,
                batch: None,
                closed: false,
                at,
            });
            log
        }

        fn reopen(&mut self) {
            self.engine = None;
            let options =
                LogOptions { segment_bytes: 1 << 20, has_reserve: false, ..LogOptions::default() };
            self.engine =
                Some(Engine::open(Arc::new(RealEnv), self.dir.path(), options).unwrap().0);
        }

        fn engine(&self) -> &Engine {
            self.engine.as_ref().unwrap()
        }

        fn write(&mut self, record: Record) {
            let follows = self.state.as_ref().map_or(0, |state| state.version);
            StreamState::fold(&mut self.state, &record);
            let name = StreamName::new("s").unwrap();
            let entry = Entry { name, id: id(1), follows, record };
            let (completer, commit) = Commit::pending();
            self.engine().commit(&mut vec![Submission { entry, completer, stream: None }], || ());
            assert_eq!(commit.try_outcome().unwrap(), Ok(()));
        }

        /// Appends messages of these sizes as one record.
        fn append(&mut self, sizes: Vec<u32>) {
            let mut end = self.begins[self.begins.len() - 1];
            for size in &sizes {
                end += u64::from(*size);
                self.begins.push(end);
            }
            let payload = vec![b'x'; sizes.iter().sum::<u32>() as usize];
            let batch = Batch::many(payload.into(), sizes);
            let at = Timestamp::from_millis(2);
            let producer = None;
            let seq = None;
            let closes = false;
            self.write(Record::Appended { batch, producer, note: None, seq, closes, at });
        }

        fn drop_before(&mut self, messages: usize) {
            self.write(Record::Truncated {
                before: self.begins[messages],
                messages: messages as u64,
            });
        }

        /// Checks the number that is found for each position from a message on. `most` is the
        /// largest distance.
        fn check(&self, from: usize, most: u64) {
            let end = self.begins[self.begins.len() - 1];
            for position in (self.begins[from]..end).step_by(9973).chain([end, end + 1]) {
                let found = self.engine().numbered_before(id(1), position).unwrap().unwrap();
                let begin = self.begins[found.messages as usize];
                assert_eq!(found.position, begin, "of {position}");
                assert!(begin <= position && position - begin <= most, "{begin} of {position}");
                assert!(begin >= self.begins[from], "{begin} was dropped");
            }
        }
    }

    #[test]
    fn numbers_are_known_in_the_journal_and_in_compacted_segments() {
        let mut log = Log::new();
        log.check(0, 1);
        for round in 0..1200_u32 {
            log.append((0..round % 5 + 1).map(|nth| (round * 37 + nth) % 3000 + 1).collect());
            while round % 500 == 499 && log.engine().compact_oldest().unwrap() {}
        }
        // Blocks and records of 64 KiB, and one message more.
        let most = 150_000;
        log.check(0, most);
        while log.engine().compact_oldest().unwrap() {}
        assert!(log.engine().compacted.read().len() > 2);
        log.check(0, most);
        log.drop_before(1000);
        log.check(1000, most);
        // A fork keeps everything from here on.
        log.write(Record::ForkAdded { fork: id(2), keeps: log.begins[1000] });
        for _ in 0..300 {
            log.append(vec![700; 7]);
        }
        log.drop_before(3500);
        log.check(1000, most);
        log.reopen();
        log.check(1000, most);
        while log.engine().compact_oldest().unwrap() {}
        log.reopen();
        log.append(vec![1, 200_000, 1]);
        log.check(1000, 200_000 + most);
        assert_eq!(log.engine().numbered_before(id(1), log.begins[999]), Ok(None));
        assert_eq!(log.engine().numbered_before(id(9), 0), Err(StorageError::NotFound));
    }
}
