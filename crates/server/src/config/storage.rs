//! Storage options.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use super::value;
use super::variable::variables;

/// Minimum size of a journal segment. With a smaller one, creating segments would cost more than
/// writing.
const MIN_SEGMENT_BYTES: u64 = 4 << 10;

/// The storage and its files.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Storage", mut_args(variables("Storage")))]
pub struct StorageConfig {
    /// `log` (disk), `memory`, or `jetstream` (cluster)
    #[arg(long, default_value = "log")]
    pub storage: StorageKind,

    /// Directory of the log. Only one process can use it at a time
    #[arg(
        long,
        default_value = "./streamkeeper-data",
        value_name = "DIR",
        value_parser = value::path
    )]
    pub data_dir: PathBuf,

    /// Size at which a journal segment is full and can be compacted; at least 4 KiB
    #[arg(
        long,
        default_value = "64MiB",
        value_name = "SIZE",
        value_parser = value::bytes(MIN_SEGMENT_BYTES, 16 << 30)
    )]
    pub journal_segment_size: u64,

    /// Disk space that the journal preallocates with zeros, for faster syncs. Use `0` on
    /// copy-on-write file systems (btrfs, ZFS)
    #[arg(
        long,
        default_value = "256KiB",
        value_name = "SIZE",
        value_parser = value::bytes(0, 1 << 30)
    )]
    pub journal_ahead: u64,

    /// Maximum total size of the journal segments that wait for compaction; at least two segments.
    ///
    /// At the limit, appends fail with 503.
    #[arg(
        long,
        default_value = "4GiB",
        value_name = "SIZE",
        value_parser = value::bytes(MIN_SEGMENT_BYTES, value::LARGEST)
    )]
    pub max_journal: u64,

    /// Size of the log's cache of old messages. `0` disables it
    #[arg(
        long,
        default_value = "32MiB",
        value_name = "SIZE",
        value_parser = value::bytes(0, value::LARGEST)
    )]
    pub read_cache: u64,

    /// Maximum bytes of messages with `--storage memory`. Beyond it, appends fail with 507
    #[arg(
        long,
        default_value = "4GiB",
        value_name = "SIZE",
        value_parser = value::bytes(1024, value::LARGEST)
    )]
    pub memory_limit: u64,
}

impl StorageConfig {
    /// The data directory, if the backend keeps its data on this machine's disk.
    pub(crate) fn directory(&self) -> Option<&Path> {
        match self.storage {
            StorageKind::Log => Some(&self.data_dir),
            StorageKind::Memory | StorageKind::JetStream => None,
        }
    }

    /// A description for humans, such as `log in ./data`.
    pub(crate) fn describe(&self) -> String {
        let name = self.storage.to_possible_value().map(|value| value.get_name().to_owned());
        let place = self.directory().map(|dir| format!(" in {}", dir.display()));
        name.into_iter().chain(place).collect()
    }
}

/// Storage backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum StorageKind {
    /// In memory: fast, and gone when the server stops
    Memory,
    /// On disk, in the data directory; acknowledged data is synced
    Log,
    /// In NATS JetStream, for several nodes
    #[value(name = "jetstream")]
    JetStream,
}
