//! A log together with its archiver, as one storage for an embedding program.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use async_trait::async_trait;
use parking_lot::Mutex;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError};
use streamkeeper_storage_log::{LogOptions, LogStorage, OpenError};

use crate::bucket::{Bucket, RetryConfig};
use crate::replicate::{self, ArchiveOptions, ArchiveStatus, Archiver, ArchiverError, FollowedLog};
use crate::tier::{Tier, TierOptions};

/// Attempts of the store's client. The archiver repeats failed requests itself, with longer pauses.
const RETRIES: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of the journal segments that the log keeps only for the archive.
const MAX_BACKLOG: u64 = 4 << 30;

/// Maximum time for the last upload. A system of streams waits 30 s for its storage to close.
const FINISH_TIMEOUT: Duration = Duration::from_secs(20);

/// A log in a directory that is continuously copied to object storage. Cheap to clone.
///
/// Pass it to `streamkeeper::Builder::storage`. Writes do not wait for the archive, so a restore
/// lacks those of about the last [`ArchiveOptions::interval`]. The shutdown of the system, or of
/// its supervisor, sends them, for at most 20 s. Keep a clone to watch the
/// [`status`](Self::status).
#[derive(Clone)]
pub struct ArchivedLog {
    log: Arc<LogStorage>,
    archiving: Arc<Mutex<Archiving>>,
}

enum Archiving {
    Running(Arc<Archiver>),
    /// The archiver is dropped, because it keeps the directory locked.
    Finished(ArchiveStatus),
}

/// The reason why an [`ArchivedLog`] was not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchivedLogError {
    /// The log could not be opened.
    #[error("cannot open the log in {}: {error}", dir.display())]
    Log {
        /// The directory.
        dir: PathBuf,
        /// The cause.
        #[source]
        error: OpenError,
    },
    /// The URL is invalid, the store refuses requests, or this log may not write to the archive.
    #[error(transparent)]
    Archive(#[from] ArchiverError),
}

impl ArchivedLog {
    /// Opens the log in `dir` and starts to copy it to `url`: `s3://BUCKET/PREFIX`,
    /// `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///DIR`. Credentials and region come
    /// from the environment.
    ///
    /// With [`ArchiveOptions::restores`], a directory without streams is first restored from the
    /// archive. For such a directory, the call waits until the store answers.
    ///
    /// # Errors
    ///
    /// See [`ArchivedLogError`]. A directory without streams is refused if the archive has a log
    /// and `restores` is not set.
    pub async fn open(
        dir: impl AsRef<Path>,
        url: &str,
        options: ArchiveOptions,
    ) -> Result<Self, ArchivedLogError> {
        let dir = dir.as_ref();
        let failed = |error| ArchivedLogError::Log { dir: dir.to_owned(), error };
        let dir = std::path::absolute(dir).map_err(|error| failed(error.into()))?;
        let retry = RetryConfig {
            max_retries: RETRIES,
            retry_timeout: RETRY_TIMEOUT,
            ..Default::default()
        };
        let bucket = Bucket::open(url, retry).map_err(ArchiverError::from)?;
        replicate::prepare(&bucket, &dir, &options).await?;

        let tier = Arc::new(Tier::new(bucket.clone(), TierOptions::default()));
        let place = dir.clone();
        let opening = tokio::task::spawn_blocking(move || {
            LogStorage::open_followed_in(tier, &place, LogOptions::default(), MAX_BACKLOG)
        });
        let opened = opening.await.unwrap_or_else(|error| Err(io::Error::other(error).into()));
        let (log, follower, _) = opened.map_err(failed)?;

        let log = Arc::new(log);
        let followed = FollowedLog::new(dir, log.clone(), follower);
        let archiver = Archiver::start(followed, bucket, options, Arc::new(now)).await?;
        Ok(Self { log, archiving: Arc::new(Mutex::new(Archiving::Running(Arc::new(archiver)))) })
    }

    /// Returns the state of the archive. After the end of the system it is the last state: with a
    /// [`lag`](ArchiveStatus::lag) of zero, the archive has all acknowledged data.
    pub fn status(&self) -> ArchiveStatus {
        match &*self.archiving.lock() {
            Archiving::Running(archiver) => archiver.status(),
            Archiving::Finished(status) => status.clone(),
        }
    }

    fn archiver(&self) -> Option<Arc<Archiver>> {
        match &*self.archiving.lock() {
            Archiving::Running(archiver) => Some(archiver.clone()),
            Archiving::Finished(_) => None,
        }
    }

    /// Sends the rest of the log, and drops the archiver.
    async fn finish(&self) {
        let Some(archiver) = self.archiver() else { return };
        let is_complete = archiver.finish(FINISH_TIMEOUT).await;
        let mut status = archiver.status();
        if is_complete {
            status.lag = Duration::ZERO;
        } else {
            log_incomplete(&status);
        }
        *self.archiving.lock() = Archiving::Finished(status);
    }
}

fn log_incomplete(status: &ArchiveStatus) {
    tracing::error!(lag = ?status.lag, status.problem, "the archive lacks the last writes");
}

#[expect(clippy::disallowed_methods, reason = "the states of an archive have the real time")]
fn now() -> Timestamp {
    SystemTime::now().into()
}

#[async_trait]
impl Storage for ArchivedLog {
    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&*self.log)
    }

    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.log.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.log.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.log.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.log.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.log.list(prefix, after, limit).await
    }

    async fn flush(&self) {
        if let Some(archiver) = self.archiver()
            && !archiver.flush(FINISH_TIMEOUT).await
        {
            log_incomplete(&archiver.status());
        }
    }

    async fn close(&self) {
        self.finish().await;
        self.log.close().await;
    }
}

impl fmt::Debug for ArchivedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArchivedLog").field("status", &self.status()).finish_non_exhaustive()
    }
}
