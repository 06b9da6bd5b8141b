//! Random histories with the records that a server would write: forks hold references, truncations
//! lie between messages, and deleting the last fork of a deleted stream ends that stream, too.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::{Record, StreamId};

use crate::testing::fixture::Fixture;

const NAMES: [&str; 6] = ["a", "a/b", "b", "c", "d", "z"];

/// Creates a closed log with a random history.
pub(super) fn random(seed: u64) -> Fixture {
    let mut history = History {
        rng: StdRng::seed_from_u64(seed),
        log: Fixture::new(),
        ends: BTreeMap::new(),
        next: 1,
    };
    for _ in 0..history.rng.random_range(8..60) {
        let name = NAMES[history.rng.random_range(0..NAMES.len())];
        history.step(name);
    }
    history.log.close();
    history.log
}

struct History {
    rng: StdRng,
    log: Fixture,
    /// The end position of each own message, by stream.
    ends: BTreeMap<StreamId, Vec<u64>>,
    next: u128,
}

impl History {
    fn step(&mut self, name: &str) {
        let Some(state) = self.log.state(name).cloned() else { return self.begin(name) };
        if state.soft_deleted {
            return;
        }
        match self.rng.random_range(0..24) {
            0 => {
                self.log.compact();
            }
            1 => {
                let at = Timestamp::from_millis(3_000);
                self.log.write(name, Record::Touched { at });
            }
            2 | 3 => {
                let ends = self.ends.get(&state.id).cloned().unwrap_or_default();
                let cuts: Vec<usize> =
                    (0..ends.len()).filter(|at| ends[*at] > state.earliest).collect();
                if let Some(last) = cuts.len().checked_sub(1) {
                    let cut = cuts[self.rng.random_range(0..=last)];
                    let before = ends[cut];
                    let messages = cut as u64 + 1;
                    self.log.write(name, Record::Truncated { before, messages });
                }
            }
            4 | 5 => self.delete(name),
            _ => self.append(name),
        }
    }

    fn begin(&mut self, name: &str) {
        self.next += 1;
        let source = NAMES[self.rng.random_range(0..NAMES.len())];
        let source =
            self.log.state(source).filter(|state| !state.soft_deleted).map(|state| (source, state));
        match source {
            Some((source, state)) if self.rng.random_bool(0.6) => {
                let point = self.rng.random_range(state.earliest..=state.tail);
                self.log.fork(source, name, self.next, point, &[]);
            }
            _ => {
                self.log.create(name, self.next, &[]);
            }
        }
        if self.rng.random_bool(0.7) {
            self.append(name);
        }
    }

    fn append(&mut self, name: &str) {
        let messages: Vec<String> = (0..self.rng.random_range(1..4))
            .map(|_| {
                let most = [9, 90, 90, 3_000, 70_000][self.rng.random_range(0..5)];
                let letter = char::from(self.rng.random_range(b'a'..=b'z'));
                letter.to_string().repeat(self.rng.random_range(1..=most))
            })
            .collect();
        let Some(state) = self.log.state(name) else { return };
        let mut end = state.tail;
        let ends = self.ends.entry(state.id).or_default();
        for message in &messages {
            end += message.len() as u64;
            ends.push(end);
        }
        let messages: Vec<&str> = messages.iter().map(String::as_str).collect();
        self.log.append(name, &messages);
    }

    /// Deletes a stream. If it has forks, its data is kept for them. Otherwise it releases its own
    /// source, which may then end, too.
    fn delete(&mut self, name: &str) {
        let mut next = Some((name.to_owned(), None));
        while let Some((name, released)) = next.take() {
            let Some(state) = self.log.state(&name).cloned() else { return };
            let record = match released {
                Some(fork) => Record::ForkReleased { fork },
                None if state.forks.is_empty() => Record::Deleted,
                None => Record::SoftDeleted,
            };
            self.log.write(&name, record);
            if self.log.state(&name).is_none() {
                next = state.origin.map(|origin| (origin.source.to_string(), Some(state.id)));
            }
        }
    }
}
