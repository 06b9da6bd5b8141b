//! The rule, the queue and the real commit thread together, on a disk with slow syncs.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use streamkeeper_protocol::stream::{Record, StreamConfig};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::{Entry, Storage};

use crate::env::{Directory, DiskSpace, Env, File, LockGuard};
use crate::testing::{SimEnv, fixture};
use crate::{LogOptions, LogStorage};

const SYNC: Duration = Duration::from_millis(20);
/// Enough rounds for the rule to learn that waits gain time.
const ROUNDS: usize = 7;

#[test]
fn a_late_writer_shares_the_next_sync() {
    // On a busy machine, a thread can be so late that the rule is right not to wait for it.
    let shared = (0..200).filter(|_| syncs_with_a_late_writer() == 1);
    assert_eq!(shared.take(5).count(), 5);
}

/// Lets two writers commit in rounds. Returns the number of syncs of the last round, in which the
/// second writer is late. Without a pause, that round takes two.
fn syncs_with_a_late_writer() -> u64 {
    let syncs = Arc::new(AtomicU64::new(0));
    let disk = Arc::new(Slow { inner: SimEnv::new(1), syncs: syncs.clone() });
    let options = LogOptions { has_reserve: false, segment_bytes: 64 << 10, ..Default::default() };
    let log = Arc::new(LogStorage::open_in(disk, Path::new("/log"), options).unwrap().0);
    let (sender, last_round) = mpsc::channel();
    let counter = syncs.clone();
    commit_rounds(log.clone(), 1, move || sender.send(counter.load(Ordering::Relaxed)).unwrap());
    let before = last_round.recv().unwrap();
    thread::sleep(Duration::from_millis(1));
    fixture::wait(log.commit(creation(1))).unwrap();
    syncs.load(Ordering::Relaxed) - before
}

/// Begins each round inside the last outcome of the previous one, so the queue must expect the
/// writers before their outcomes. Calls `late` in place of the very last commit.
fn commit_rounds(log: Arc<LogStorage>, round: usize, late: impl FnOnce() + Send + 'static) {
    log.commit(creation(2 * round)).on_outcome(Result::unwrap);
    if round > ROUNDS {
        return late();
    }
    if round == ROUNDS {
        // The next wait lasts for up to twice this time.
        thread::sleep(Duration::from_millis(4));
    }
    log.commit(creation(2 * round + 1)).on_outcome(move |outcome| {
        outcome.unwrap();
        commit_rounds(log, round + 1, late);
    });
}

fn creation(number: usize) -> Entry {
    let id = fixture::id(number as u128);
    let config = StreamConfig::default();
    let at = Timestamp::from_millis(1);
    let record = Record::Created { id, config, origin: None, batch: None, closed: false, at };
    Entry { name: StreamName::new(&format!("s/{number}")).unwrap(), id, follows: 0, record }
}

/// A disk or a file whose syncs are counted, and take [`SYNC`].
struct Slow<T> {
    inner: T,
    syncs: Arc<AtomicU64>,
}

impl File for Slow<Arc<dyn File>> {
    fn sync(&self) -> io::Result<()> {
        thread::sleep(SYNC);
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.inner.sync()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.inner.write_at(bytes, offset)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.inner.set_len(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

impl Env for Slow<SimEnv> {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Slow { inner: self.inner.create(path)?, syncs: self.syncs.clone() }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Slow { inner: self.inner.open(path)?, syncs: self.syncs.clone() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.inner.list(path)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
    }

    fn open_dir(&self, path: &Path) -> io::Result<Arc<dyn Directory>> {
        self.inner.open_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        self.inner.lock(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn space(&self, path: &Path) -> Option<DiskSpace> {
        self.inner.space(path)
    }

    fn draw(&self) -> u64 {
        self.inner.draw()
    }

    fn pause(&self, duration: Duration) {
        self.inner.pause(duration);
    }
}
