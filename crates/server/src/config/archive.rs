//! Flags for the archive of the log in object storage.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use streamkeeper_archive::bucket::Bucket;

use super::value;
use super::variable::variables;
use super::{StorageConfig, StorageKind};

/// Minimum interval of steps. With a shorter one, a step would begin before the last one ends.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum history. The journal is sealed eight times in it.
const MIN_HISTORY: Duration = Duration::from_secs(1);
/// Minimum size of the limits. With less, the journal would never be complete in the archive.
const MIN_BYTES: u64 = 1 << 20;
/// Minimum size of the cache. A smaller one would drop what is read ahead before it is used.
const MIN_CACHE_BYTES: u64 = 8 << 20;
/// Maximum limit of waiting reads: half of the threads that also serve reads from the disk.
const MAX_READS: usize = 256;

/// The archive of the log.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Archive", mut_args(variables("Archive")))]
#[non_exhaustive]
pub struct ArchiveConfig {
    /// Location of the log's copy in object storage, such as `s3://BUCKET/PREFIX`. Other schemes
    /// are `gs://`, `az://` and `file://`. Needs `--storage log`.
    ///
    /// With `az://`, the URL names a container, and with `file://` a directory. Appends do not wait
    /// for the archive.
    #[arg(long, value_name = "URL", value_parser = url)]
    pub archive: Option<String>,

    /// Time between uploads; at least 100 ms.
    ///
    /// If the disk fails, the data since the last upload is lost.
    #[arg(
        long,
        default_value = "1s",
        value_name = "TIME",
        value_parser = value::duration(MIN_INTERVAL)
    )]
    pub archive_interval: Duration,

    /// Maximum disk space for journal segments kept only for upload, as during an object storage
    /// outage. Beyond it, the server removes them and later uploads the whole log again
    #[arg(
        long,
        default_value = "4GiB",
        value_name = "SIZE",
        value_parser = value::bytes(MIN_BYTES, value::LARGEST)
    )]
    pub archive_backlog: u64,

    /// Keeps restores fast. Once the archive holds this many bytes of journal, the server replaces
    /// that journal with compacted files
    #[arg(
        long,
        default_value = "1GiB",
        value_name = "SIZE",
        value_parser = value::bytes(MIN_BYTES, value::LARGEST)
    )]
    pub archive_replay: u64,

    /// How far back you can restore; at least 1 s.
    ///
    /// This limits `restore --at`. Objects needed only for older restore points are deleted,
    /// including the data of deleted streams.
    #[arg(
        long,
        default_value = "1d",
        value_name = "TIME",
        value_parser = value::duration(MIN_HISTORY)
    )]
    pub archive_history: Duration,

    /// Archive delay above which the health check `/readyz` returns 503. Also applies during the
    /// first upload of the log. `0s`: no limit, only warnings
    #[arg(
        long,
        default_value = "0s",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub archive_max_lag: Duration,

    /// Maximum total size of compacted files on the disk; at least 1 MiB. Older files remain only
    /// in the archive. Needs --archive.
    ///
    /// Reads of older files go to the archive. Default: no limit.
    ///
    /// Example: `50GB`
    #[arg(long, value_name = "SIZE", value_parser = value::bytes(MIN_BYTES, value::LARGEST))]
    pub local_bytes: Option<u64>,

    /// Memory for data read from the archive; at least 8 MiB. --memory does not reduce it
    #[arg(
        long,
        default_value = "64MiB",
        value_name = "SIZE",
        value_parser = value::bytes(MIN_CACHE_BYTES, value::LARGEST)
    )]
    pub archive_cache: u64,

    /// Maximum number of reads that wait for the archive; at most 256. More fail with 503
    #[arg(long, default_value = "64", value_name = "N", value_parser = value::count(1, MAX_READS))]
    pub archive_reads: usize,

    /// If the data directory has no streams, restore it from the archive at the start, and become
    /// the archive's writer
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub archive_restore: bool,

    /// Become the archive's writer, even if another server wrote it. Discards archived data that
    /// the data directory lacks.
    ///
    /// The other server then refuses appends.
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub archive_take_over: bool,

    /// Leave the private webhook keys out of the archive. A restored server creates new ones
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub archive_without_keys: bool,
}

impl ArchiveConfig {
    pub(super) fn durations(&mut self) -> Vec<&mut Duration> {
        vec![&mut self.archive_interval, &mut self.archive_history, &mut self.archive_max_lag]
    }

    /// Returns the reason why the flags contradict each other.
    pub(super) fn contradiction(&self, storage: &StorageConfig) -> Option<&'static str> {
        match (&self.archive, storage.storage) {
            (Some(_), StorageKind::Log) => None,
            (Some(_), _) => Some("--archive copies the log, so it needs --storage log"),
            (None, _) if self.archive_restore => Some("--archive-restore needs --archive"),
            (None, _) if self.archive_take_over => Some("--archive-take-over needs --archive"),
            (None, _) if self.local_bytes.is_some() => Some("--local-bytes needs --archive"),
            (None, _) => None,
        }
    }
}

/// Parses the URL of an archive.
fn url(text: &str) -> Result<String, String> {
    let text = value::text(text)?;
    if Bucket::is_url(&text) {
        Ok(text)
    } else {
        Err("expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
              file:///DIR"
            .to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServerConfig;

    #[test]
    fn only_a_log_has_an_archive() {
        let mut config = ServerConfig::default();
        config.archive.archive = Some("s3://bucket/prefix".to_owned());
        assert_eq!(config.check(), Ok(()));
        for storage in [StorageKind::Memory, StorageKind::JetStream] {
            config.storage.storage = storage;
            let message = config.check().expect_err("a contradiction").to_string();
            assert!(
                message.contains("--archive") && message.contains("--storage log"),
                "{message}"
            );
        }
        let mut config = ServerConfig::default();
        config.archive.archive_restore = true;
        assert!(config.check().is_err());
        let mut config = ServerConfig::default();
        config.archive.local_bytes = Some(MIN_BYTES);
        assert!(config.check().is_err());
    }
}
