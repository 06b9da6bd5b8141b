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
const COMMITS: usize = 24;
/// The time from an outcome to the next commit, for each writer. The first writer commits while it
/// receives its outcome, so the queue must expect it before that.
const DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_millis(2), Duration::from_millis(2)];

/// Without a pause, a delayed writer misses every second sync.
#[test]
fn writers_that_return_after_the_next_sync_could_begin_share_every_sync() {
    let has_shared = |sizes: Vec<usize>| sizes.windows(6).any(|run| run == [DELAYS.len(); 6]);
    // On a busy machine, writers can be so late that the rule is right not to wait for them.
    assert!((0..100).any(|_| has_shared(batch_sizes())), "{:?}", batch_sizes());
}

/// Runs the writers on a new log. Returns the number of commits of each sync.
fn batch_sizes() -> Vec<usize> {
    let syncs = Arc::new(AtomicU64::new(0));
    let disk = Arc::new(Slow { inner: SimEnv::new(1), syncs: syncs.clone() });
    let options = LogOptions { has_reserve: false, segment_bytes: 64 << 10, ..Default::default() };
    let log = Arc::new(LogStorage::open_in(disk, Path::new("/log"), options).unwrap().0);
    let (outcomes, received) = mpsc::channel();
    for (index, delay) in DELAYS.into_iter().enumerate() {
        let outcomes = outcomes.clone();
        Writer { log: log.clone(), syncs: syncs.clone(), outcomes, delay }.commit(index * COMMITS);
        // Each writer begins during another sync.
        thread::sleep(if index == 0 { SYNC / 2 } else { SYNC });
    }
    drop(outcomes);
    let numbers: Vec<u64> = received.iter().collect();
    assert_eq!(numbers.len(), DELAYS.len() * COMMITS);
    numbers.chunk_by(u64::eq).map(<[u64]>::len).collect()
}

/// Creates [`COMMITS`] streams, one after the other.
struct Writer {
    log: Arc<LogStorage>,
    syncs: Arc<AtomicU64>,
    /// Receives the number of each commit's sync.
    outcomes: mpsc::Sender<u64>,
    delay: Duration,
}

impl Writer {
    fn commit(self, number: usize) {
        let next = number + 1;
        self.log.commit(creation(next)).on_outcome(move |outcome| {
            outcome.unwrap();
            self.outcomes.send(self.syncs.load(Ordering::Relaxed)).unwrap();
            if next.is_multiple_of(COMMITS) {
                return;
            }
            if self.delay.is_zero() {
                return self.commit(next);
            }
            thread::spawn(move || {
                thread::sleep(self.delay);
                self.commit(next);
            });
        });
    }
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
