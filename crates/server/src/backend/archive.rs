//! The archive of the log in object storage, while a server runs.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper::{Clock, SystemClock};
use streamkeeper_archive::bucket::{Bucket, RetryConfig};
use streamkeeper_archive::replicate::{
    self, ArchiveOptions, ArchivePhase, ArchiveStatus, Archiver, FollowedLog,
};
use streamkeeper_archive::tier::{Tier, TierOptions};
use streamkeeper_storage_log::{JournalFollower, LogStorage};
use tokio::time::Instant;

use crate::config::{ArchiveConfig, ServerConfig};
use crate::error::{RunError, ServerStartError};

/// Attempts of the store's client. The archiver repeats failed requests itself, with longer pauses
/// and new credentials.
const RETRIES: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// An open log, and the place of its archive.
pub(crate) struct ArchivedLog {
    pub(crate) bucket: Bucket,
    pub(crate) tier: Tier,
    pub(crate) log: Arc<LogStorage>,
    pub(crate) follower: JournalFollower,
}

/// The running archive.
pub(crate) struct Archive {
    archiver: Archiver,
    tier: Tier,
    /// The delay beyond which the server reports that it is not ready.
    max_lag: Option<Duration>,
    /// The delay that is promised.
    interval: Duration,
}

fn failed(error: impl ToString) -> ServerStartError {
    ServerStartError::Archive { reason: error.to_string() }
}

/// Opens the place of the archive, if one is configured. Restores an empty data directory if that
/// is requested.
///
/// # Errors
///
/// The data directory is empty, but the archive is not: a new log would take its place.
pub(crate) async fn prepare(config: &ServerConfig) -> Result<Option<Bucket>, ServerStartError> {
    let Some(url) = &config.archive.archive else { return Ok(None) };
    let retry = RetryConfig {
        max_retries: RETRIES,
        retry_timeout: RETRY_TIMEOUT,
        ..RetryConfig::default()
    };
    let bucket = Bucket::open(url, retry).map_err(failed)?;
    replicate::prepare(&bucket, &config.storage.data_dir, &options(&config.archive))
        .await
        .map_err(failed)?;
    Ok(Some(bucket))
}

fn options(flags: &ArchiveConfig) -> ArchiveOptions {
    let mut options = ArchiveOptions::default();
    options.interval = flags.archive_interval;
    options.max_replay = flags.archive_replay;
    options.history = flags.archive_history;
    options.local_bytes = flags.local_bytes;
    options.keys = !flags.archive_without_keys;
    options.takes_over = flags.archive_take_over;
    options.restores = flags.archive_restore;
    options
}

/// The file system of a log with an archive. Also without `--local-bytes`, an earlier server may
/// have left history there.
pub(crate) fn tier(bucket: &Bucket, flags: &ArchiveConfig) -> Tier {
    let mut options = TierOptions::default();
    options.cache_bytes = flags.archive_cache;
    options.max_reads = flags.archive_reads;
    Tier::new(bucket.clone(), options)
}

impl Archive {
    /// Begins to send the log to its archive.
    ///
    /// # Errors
    ///
    /// Another server or another log has the archive.
    pub(crate) async fn start(
        config: &ServerConfig,
        ArchivedLog { bucket, tier, log, follower }: ArchivedLog,
    ) -> Result<Self, ServerStartError> {
        let flags = &config.archive;
        let log = FollowedLog::new(config.storage.data_dir.clone(), log, follower);
        let clock = Arc::new(|| SystemClock.now());
        let archiver = Archiver::start(log, bucket, options(flags), clock).await.map_err(failed)?;
        let max_lag = Some(flags.archive_max_lag).filter(|limit| !limit.is_zero());
        Ok(Self { archiver, tier, max_lag, interval: flags.archive_interval })
    }

    /// Updates the metrics.
    pub(crate) fn measure(&self) {
        self.archiver.measure();
        self.tier.measure();
    }

    /// Sends what is left after the last commit.
    ///
    /// # Errors
    ///
    /// The archive lacks acknowledged data.
    pub(crate) async fn finish(&self, deadline: Instant) -> Result<(), RunError> {
        if self.archiver.finish(deadline.saturating_duration_since(Instant::now())).await {
            Ok(())
        } else {
            Err(RunError::Unarchived { reason: behind(&self.archiver.status()) })
        }
    }

    /// The reason to send requests elsewhere, if the archive is further behind than allowed.
    pub(crate) fn reason(&self) -> Option<String> {
        let status = self.archiver.status();
        self.max_lag.filter(|limit| status.lag > *limit).map(|_| behind(&status))
    }

    /// A warning if the archive does not follow the log: a request has failed, or a copy takes
    /// longer than the promised delay.
    pub(crate) fn warning(&self) -> Option<String> {
        let status = self.archiver.status();
        let is_copying = matches!(status.phase, ArchivePhase::Claiming | ArchivePhase::Copying);
        let is_late = is_copying && status.lag > self.interval;
        (status.phase == ArchivePhase::Behind || is_late).then(|| behind(&status))
    }

    /// A warning if objects of the newest state are missing or damaged.
    pub(crate) fn damage(&self) -> Option<String> {
        let damage = self.archiver.status().damage;
        damage.first().map(|first| format!("{first} (damaged objects: {})", damage.len()))
    }

    /// A warning for each job of the archive that fails, such as the deletion of old objects.
    pub(crate) fn stalled(&self) -> Vec<String> {
        self.archiver.status().stalled
    }
}

fn behind(status: &ArchiveStatus) -> String {
    let lag = status.lag.as_secs();
    let problem = status.problem.as_deref().unwrap_or("the upload is not complete");
    format!("the archive lacks the data of the last {lag} s: {problem}")
}
