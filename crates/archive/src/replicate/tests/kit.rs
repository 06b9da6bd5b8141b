//! A log with an archiver, and the log that a restore gives.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Range, Storage, StorageError};
use streamkeeper_storage_log::{LogOptions, LogStorage, OpenError, Repair, check};

use super::super::*;
use crate::Restore;
use crate::tier::{Tier, TierOptions};

pub(super) const STREAMS: u128 = 5;
/// The time between two collections of garbage, with the default history.
pub(super) const PERIOD: Duration = Duration::from_secs(3600);
/// Maximum size of the journal that the log keeps for the archive.
pub(super) const MAX_BACKLOG: u64 = 96 << 10;

/// Options for a small log.
pub(super) fn quick() -> ArchiveOptions {
    ArchiveOptions {
        interval: Duration::from_millis(20),
        max_replay: 64 << 10,
        settled_bytes: 32 << 10,
        ..ArchiveOptions::default()
    }
}

fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 8 << 10,
        has_reserve: false,
        cache_bytes: 0,
        ..LogOptions::default()
    }
}

/// A log in a temporary directory, with its archiver.
pub(super) struct Kit {
    pub(super) dir: tempfile::TempDir,
    running: Option<(Arc<LogStorage>, Archiver)>,
    /// Number of records of each stream.
    versions: BTreeMap<u128, u64>,
    appended: u64,
    /// The next step panics.
    panics: Arc<AtomicBool>,
    /// The time of the archiver, in milliseconds.
    now: Arc<AtomicI64>,
}

impl Kit {
    /// Sets the clock forward. Returns the time before that.
    pub(super) fn pass(&self, time: Duration) -> Timestamp {
        Timestamp::from_millis(self.now.fetch_add(time.as_millis() as i64, Ordering::Relaxed))
    }

    /// Lets periods pass until a condition holds.
    pub(super) async fn pass_until(&self, what: &str, mut done: impl FnMut() -> bool) {
        wait_for(what, async || {
            self.pass(PERIOD);
            done()
        })
        .await;
    }

    /// Deletes the stream with a number.
    pub(super) async fn delete(&mut self, number: u128) {
        let id: StreamId = format!("{:032x}", number + 1).parse().unwrap();
        let name = StreamName::new(&number.to_string()).unwrap();
        let follows = self.versions.remove(&number).unwrap();
        self.storage().commit(Entry { name, id, follows, record: Record::Deleted }).await.unwrap();
    }

    pub(super) fn panic_once(&self) {
        self.panics.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_about_to_panic(&self) -> bool {
        self.panics.load(Ordering::Relaxed)
    }

    pub(super) async fn start(
        bucket: Bucket,
        options: ArchiveOptions,
    ) -> Result<Self, ArchiverError> {
        Self::start_in(tempfile::tempdir().unwrap(), bucket, options).await
    }

    pub(super) async fn start_in(
        dir: tempfile::TempDir,
        bucket: Bucket,
        options: ArchiveOptions,
    ) -> Result<Self, ArchiverError> {
        let versions = BTreeMap::new();
        let panics = Arc::default();
        let mut kit =
            Self { dir, running: None, versions, appended: 0, panics, now: Arc::default() };
        kit.restart(bucket, options).await?;
        for (name, (version, _)) in kit.contents().await {
            kit.versions.insert(name.parse().unwrap(), version);
            kit.appended += version;
        }
        Ok(kit)
    }

    pub(super) async fn restart(
        &mut self,
        bucket: Bucket,
        options: ArchiveOptions,
    ) -> Result<(), ArchiverError> {
        self.running = None;
        let dir = self.dir.path();
        // Without a cache, each read of a stub is a request.
        let limits = TierOptions { cache_bytes: 0, ..TierOptions::default() };
        let tier = Arc::new(Tier::new(bucket.clone(), limits));
        let open = || LogStorage::open_followed_in(tier.clone(), dir, log_options(), MAX_BACKLOG);
        let (log, follower, _) = when_closed(open).await;
        let log = Arc::new(log);
        let followed = FollowedLog::new(dir.to_owned(), log.clone(), follower);
        let panics = self.panics.clone();
        let now = self.now.clone();
        let clock = Arc::new(move || {
            assert!(!panics.swap(false, Ordering::Relaxed), "the panic of a test");
            Timestamp::from_millis(now.load(Ordering::Relaxed))
        });
        let archiver = Archiver::start(followed, bucket, options, clock).await?;
        self.running = Some((log, archiver));
        Ok(())
    }

    pub(super) fn storage(&self) -> &LogStorage {
        &self.running.as_ref().unwrap().0
    }

    pub(super) fn storage_handle(&self) -> Arc<LogStorage> {
        self.running.as_ref().unwrap().0.clone()
    }

    /// Puts another log in the place of the one that has ended.
    pub(super) fn replace_directory(&mut self, new: &Path) {
        let dir = self.dir.path();
        fs::remove_dir_all(dir).unwrap();
        fs::rename(new, dir).unwrap();
        self.versions.clear();
    }

    pub(super) fn archiver(&self) -> &Archiver {
        &self.running.as_ref().unwrap().1
    }

    /// Stops as a server does.
    pub(super) async fn stop(&mut self) {
        assert!(self.archiver().finish(Duration::from_secs(10)).await);
        self.abort();
    }

    /// Ends without a last step.
    pub(super) fn abort(&mut self) {
        self.running = None;
    }

    /// Appends to the log while it has no archiver.
    pub(super) async fn without_archive(&mut self, end: impl FnOnce(&LogStorage), is_ended: bool) {
        let (log, _) = when_closed(|| LogStorage::open(self.dir.path(), log_options())).await;
        self.append_to(&log, 40).await;
        if is_ended {
            end(&log);
        }
    }

    pub(super) async fn append(&mut self, count: u64) {
        let log = self.running.as_ref().unwrap().0.clone();
        self.append_to(&log, count).await;
    }

    async fn append_to(&mut self, log: &LogStorage, count: u64) {
        for _ in 0..count {
            self.try_append(log).await.unwrap();
        }
    }

    /// Appends a message of about 400 bytes to the next stream.
    pub(super) async fn try_append(&mut self, log: &LogStorage) -> Result<(), StorageError> {
        let number = u128::from(self.appended) % STREAMS;
        let follows = self.versions.get(&number).copied().unwrap_or(0);
        let id: StreamId = format!("{:032x}", number + 1).parse().unwrap();
        let at = Timestamp::from_millis(1);
        let config = StreamConfig::default();
        let batch = Batch::one(format!("{number}/{follows} ").repeat(100).into());
        let record = match follows {
            0 => Record::Created { id, config, origin: None, batch, closed: false, at },
            _ => {
                Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
            }
        };
        let name = StreamName::new(&number.to_string()).unwrap();
        log.commit(Entry { name, id, follows, record }).await?;
        self.versions.insert(number, follows + 1);
        self.appended += 1;
        Ok(())
    }

    /// Waits until the archive has everything.
    pub(super) async fn caught_up(&self) {
        wait_for("the archive", async || self.archiver().status().lag.is_zero()).await;
    }

    pub(super) async fn contents(&self) -> Contents {
        contents(self.storage()).await
    }
}

/// Opens a log. An archiver that was aborted may still hold it for a moment.
async fn when_closed<T>(open: impl Fn() -> Result<T, OpenError>) -> T {
    let mut opened = None;
    wait_for("the directory", async || {
        opened = open().ok();
        opened.is_some()
    })
    .await;
    opened.unwrap()
}

/// The version and the bytes of each stream.
pub(super) type Contents = BTreeMap<String, (u64, Vec<u8>)>;

async fn contents(log: &LogStorage) -> Contents {
    let mut contents = Contents::new();
    for name in log.list("", None, 100).await.unwrap() {
        let state = log.load(&name).await.unwrap().unwrap();
        let range =
            Range { name: None, id: state.id, from: 0, until: u64::MAX, max_bytes: u64::MAX };
        let chunks = log.read(range).await.unwrap();
        let bytes = chunks.iter().flat_map(|chunk| chunk.batch.payload().to_vec()).collect();
        contents.insert(name.to_string(), (state.version, bytes));
    }
    contents
}

/// Waits for a condition that must become true, even on a slow machine.
pub(super) async fn wait_for(what: &str, mut done: impl AsyncFnMut() -> bool) {
    for _ in 0..6000 {
        if done().await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("in vain: {what}");
}

/// The contents of the newest state in an archive, without damage.
pub(super) async fn restored(bucket: &Bucket) -> Contents {
    restored_at(bucket, None).await
}

/// The same for the newest state at a time.
pub(super) async fn restored_at(bucket: &Bucket, at: Option<Timestamp>) -> Contents {
    let dir = tempfile::tempdir().unwrap();
    let restore = Restore::find(bucket, at).await.unwrap();
    restore.write(bucket, dir.path(), &mut |_, _| {}).await.unwrap();
    let report = check(dir.path(), Repair::Nothing, &mut |_, _| {}).unwrap();
    assert!(report.findings.is_empty(), "{report:?}");
    let (log, _) = LogStorage::open(dir.path(), log_options()).unwrap();
    contents(&log).await
}

/// Copies a directory, like a snapshot of the disk.
pub(super) fn copy_dir(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let (entry, is_dir) = entry.map(|entry| (entry.file_name(), entry.path().is_dir()))?;
        if is_dir {
            copy_dir(&from.join(&entry), &to.join(&entry))?
        } else {
            fs::copy(from.join(&entry), to.join(&entry))?;
        }
    }
    Ok(())
}
