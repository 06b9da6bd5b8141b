//! A server of the simulation. Its log has one stream, whose messages are numbers.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::stream::{Record, StreamConfig};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Range, Storage};
use streamkeeper_storage_log::env::{Directory, DiskSpace, Env, File, LockGuard, RealEnv};
use streamkeeper_storage_log::{LogOptions, LogStorage};
use tokio::task::spawn_blocking;

use crate::bucket::Bucket;
use crate::replicate::{ArchiveOptions, Archiver, ArchiverError, Clock, FollowedLog, prepare};

const MESSAGE_BYTES: usize = 200;
/// The time between two audits.
pub(super) const PERIOD: Duration = Duration::from_secs(10);

pub(super) type Messages = BTreeSet<u64>;

pub(super) fn options(restores: bool, takes_over: bool) -> ArchiveOptions {
    ArchiveOptions {
        restores,
        takes_over,
        history: 8 * PERIOD,
        max_replay: 12 << 10,
        settled_bytes: 8 << 10,
        step_bytes: 2 << 10,
        ..ArchiveOptions::default()
    }
}

fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 4 << 10,
        prepared_bytes: 0,
        has_reserve: false,
        cache_bytes: 0,
        compaction_bytes_per_second: u64::MAX >> 16,
        ..LogOptions::default()
    }
}

pub(super) struct Server {
    pub(super) archiver: Archiver,
    pub(super) log: Arc<LogStorage>,
}

impl Server {
    /// Starts as the program does. A large journal is compacted only after the claim.
    pub(super) async fn start(
        dir: PathBuf,
        bucket: Bucket,
        options: ArchiveOptions,
        clock: Clock,
        compacts_late: bool,
    ) -> Result<Self, ArchiverError> {
        prepare(&bucket, &dir, &options).await?;
        let (starting, started) = mpsc::channel();
        let disk = Arc::new(LateCompaction(Mutex::new(started)));
        let (log, follower, _) =
            LogStorage::open_followed_in(disk, &dir, log_options(), 16 << 10).unwrap();
        let log = Arc::new(log);
        // Dropped before the log, which waits for its compaction.
        let _starting = compacts_late.then_some(starting);
        let followed = FollowedLog::new(dir, log.clone(), follower);
        Ok(Self { archiver: Archiver::start(followed, bucket, options, clock).await?, log })
    }
}

/// Opens a log without an archive. It must have no damage.
pub(super) fn open(dir: &Path) -> Arc<LogStorage> {
    let (log, report) = LogStorage::open(dir, log_options()).unwrap();
    assert_eq!(report.damage, Vec::<String>::new());
    Arc::new(log)
}

/// Waits for work of the log's threads. Simulated time stands still meanwhile.
async fn standing<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    spawn_blocking(move || futures::executor::block_on(work)).await.unwrap()
}

pub(super) async fn settle(log: &Arc<LogStorage>) {
    let log = log.clone();
    standing(async move { log.settle() }).await;
}

/// Appends a message. Returns whether it was acknowledged.
pub(super) async fn append(log: &Arc<LogStorage>, number: u64) -> bool {
    let log = log.clone();
    standing(async move {
        let name = StreamName::new("s").unwrap();
        let id = format!("{:032x}", 1).parse().unwrap();
        let follows = log.load(&name).await.unwrap().map_or(0, |state| state.version);
        let at = Timestamp::from_millis(1);
        let config = StreamConfig::default();
        let batch = Batch::one(format!("{number:0MESSAGE_BYTES$}").into());
        let record = match follows {
            0 => Record::Created { id, config, origin: None, batch, closed: false, at },
            _ => {
                Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
            }
        };
        log.commit(Entry { name, id, follows, record }).await.is_ok()
    })
    .await
}

pub(super) async fn messages(log: &Arc<LogStorage>) -> Messages {
    let log = log.clone();
    standing(async move {
        let state = log.load(&StreamName::new("s").unwrap()).await.unwrap();
        let Some(state) = state else { return Messages::new() };
        let range =
            Range { name: None, id: state.id, from: 0, until: u64::MAX, max_bytes: u64::MAX };
        let chunks = log.read(range).await.unwrap();
        let all = chunks.iter().flat_map(|chunk| chunk.batch.payload().chunks(MESSAGE_BYTES));
        all.map(|message| str::from_utf8(message).unwrap().parse().unwrap()).collect()
    })
    .await
}

/// A disk on which compaction waits until a sender is dropped.
struct LateCompaction(Mutex<mpsc::Receiver<()>>);

macro_rules! forward {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result {
            RealEnv.$name($($argument),*)
        })*
    };
}

impl Env for LateCompaction {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if path.ends_with("filing.tmp") {
            self.0.lock().recv().unwrap_err();
        }
        RealEnv.create(path)
    }

    forward! {
        create_dir_all(path: &Path) -> io::Result<()>;
        open(path: &Path) -> io::Result<Arc<dyn File>>;
        list(path: &Path) -> io::Result<Vec<String>>;
        rename(from: &Path, to: &Path) -> io::Result<()>;
        remove(path: &Path) -> io::Result<()>;
        sync_dir(path: &Path) -> io::Result<()>;
        open_dir(path: &Path) -> io::Result<Arc<dyn Directory>>;
        space(path: &Path) -> Option<DiskSpace>;
        draw() -> u64;
        pause(duration: Duration) -> ();
        lock(path: &Path) -> io::Result<Box<dyn LockGuard>>;
    }
}
