//! Opens the configured storage.

use std::path::Path;
use std::sync::Arc;

use streamkeeper::server::{ClockOptions, Memos, StoredMemos};
use streamkeeper::{Builder, MemoryStorage, NoStorage};
use streamkeeper_storage::Storage;
use streamkeeper_storage_log::{LogOptions, LogStorage, OpenError, OpenReport, check_complete};

use crate::ServerStartError;
use crate::backend::archive::{self, ArchivedLog};
use crate::cluster::{self, SharedMemos, SharedStorage};
use crate::config::{ServerConfig, StorageConfig, StorageKind};
use crate::platform::descriptors;
use crate::retention::clock::ClockStart;

/// An open storage.
pub(crate) struct Opened {
    pub(crate) storage: Arc<dyn Storage>,
    /// The connection to the same storage, if other servers use it, too.
    pub(crate) shared: Option<Arc<dyn SharedStorage>>,
    /// The log and its archive, if it has one.
    pub(crate) archived: Option<ArchivedLog>,
}

impl Opened {
    /// Configures a stream system to keep its streams in this storage.
    pub(crate) fn configure(&self, streams: Builder<NoStorage>, clock: ClockStart) -> Builder {
        let mut options = ClockOptions::default();
        options.shared = self.shared_memos();
        options.previous = clock.previous;
        let streams = streams.clock_options(options);
        match &self.shared {
            Some(shared) => shared.configure(streams),
            None => streams.shared_storage(self.storage.clone()),
        }
    }

    /// The place for memos to the next process; `None` if the streams end with this one.
    pub(crate) fn memos(&self, config: &StorageConfig) -> Option<Arc<dyn Memos>> {
        match config.storage {
            StorageKind::Memory => None,
            StorageKind::Log => Some(Arc::new(StoredMemos(self.storage.clone()))),
            StorageKind::JetStream => self.shared_memos(),
        }
    }

    fn shared_memos(&self) -> Option<Arc<dyn Memos>> {
        Some(Arc::new(SharedMemos(self.shared.clone()?)))
    }
}

/// Opens the configured storage.
pub(crate) async fn open(config: &ServerConfig) -> Result<Opened, ServerStartError> {
    match config.storage.storage {
        StorageKind::Memory => {
            let memory = MemoryStorage::with_limit(config.storage.memory_limit);
            Ok(Opened { storage: Arc::new(memory), shared: None, archived: None })
        }
        StorageKind::Log => match archive::prepare(config).await? {
            Some(bucket) => {
                let max_backlog = config.archive.archive_backlog;
                let tier = archive::tier(&bucket, &config.archive);
                let (log, follower) = open_log(&config.storage, |dir, options| {
                    check_complete(dir)?;
                    let env = Arc::new(tier.clone());
                    let opened = LogStorage::open_followed_in(env, dir, options, max_backlog);
                    opened.map(|(log, follower, report)| ((Arc::new(log), follower), report))
                })?;
                let archived = ArchivedLog { bucket, tier, log: log.clone(), follower };
                Ok(Opened { storage: log, shared: None, archived: Some(archived) })
            }
            None => {
                let storage = open_log(&config.storage, |dir, options| {
                    let opened = LogStorage::open(dir, options);
                    opened.map(|(log, report)| (Arc::new(log), report))
                })?;
                Ok(Opened { storage, shared: None, archived: None })
            }
        },
        StorageKind::JetStream => {
            let shared = cluster::open(config).await?;
            Ok(Opened { storage: shared.storage(), shared: Some(shared), archived: None })
        }
    }
}

fn open_log<T>(
    config: &StorageConfig,
    open: impl FnOnce(&Path, LogOptions) -> Result<(T, OpenReport), OpenError>,
) -> Result<T, ServerStartError> {
    let dir = &config.data_dir;
    let options = LogOptions {
        segment_bytes: config.journal_segment_size,
        max_journal_bytes: config.max_journal,
        max_files: descriptors::files_within(descriptors::raise_limit()),
        prepared_bytes: config.journal_ahead,
        cache_bytes: config.read_cache,
        ..LogOptions::default()
    };
    let opened = open(dir, options);
    let (log, report) =
        opened.map_err(|source| ServerStartError::Storage { dir: dir.clone(), source })?;
    let OpenReport { streams, replayed, is_torn, damage, .. } = report;
    let dir = dir.display();
    tracing::info!(%dir, streams, replayed, is_torn, damage = damage.len(), "opened the log");
    Ok(log)
}
