//! Options for JetStream, and the errors of opening it.

use std::fmt;
use std::io;
use std::path::PathBuf;

use crate::nats::NatsOptions;

/// The connection to NATS, and the settings of a cluster that does not exist yet.
#[derive(Debug, Clone)]
pub struct JetStreamOptions {
    /// The servers of NATS. Default: one on this machine.
    pub nats: NatsOptions,
    /// The check that the NATS servers sync each write. A storage does not open until you set it.
    pub sync_check: SyncCheck,
    /// The prefix of the names of all streams, subjects and buckets: 1 to 32 ASCII letters, digits,
    /// `-` and `_`. Default: `streamkeeper`.
    pub prefix: String,
    /// The number of shards, if no cluster with this prefix exists yet. It cannot be changed later.
    /// 1 to 1024, default 12. Appends to one shard share their syncs, so fewer shards are faster.
    pub shards: u32,
    /// The number of servers that store each record, if no cluster with this prefix exists yet. 1
    /// to 5, default 3.
    pub replicas: u32,
    /// Size of the read cache in bytes. It serves readers of the same history. Default: 64 MiB.
    pub cache_bytes: u64,
    /// Number of streams whose state is kept in memory. Default: 65,536.
    pub max_awake: usize,
}

impl Default for JetStreamOptions {
    fn default() -> Self {
        Self {
            nats: NatsOptions::default(),
            sync_check: SyncCheck::Monitors(Vec::new()),
            prefix: "streamkeeper".to_owned(),
            shards: 12,
            replicas: 3,
            cache_bytes: 64 << 20,
            max_awake: 1 << 16,
        }
    }
}

/// How a storage learns that the NATS servers have `sync_interval: always`. Without that setting, a
/// power failure loses acknowledged writes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum SyncCheck {
    /// Reads the monitoring URL of each server, such as `http://10.0.0.1:8222`. The storage does
    /// not open if a server does not sync, or if none answers. A server that is down is checked
    /// later, and appears in the storage's health until it passes.
    Monitors(Vec<String>),
    /// Does not check the setting: for trials, or if the monitoring ports are out of reach.
    Waived,
}

/// The reason why a storage in JetStream cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// An option is out of its range.
    #[error("{0}")]
    Option(String),
    /// The file of credentials cannot be read.
    #[error("the NATS credentials in {}: {source}", path.display())]
    Credentials {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// No server can be reached, or it refuses the connection.
    #[error("cannot connect to NATS at {servers}: {reason}")]
    Connect {
        /// The servers that were tried.
        servers: String,
        /// The reason.
        reason: String,
    },
    /// A server has a version with faults that lose data.
    #[error(
        "the NATS server {server} has version {version}, which can lose acknowledged data: \
         upgrade it to 2.15.4 or newer (the minimum is 2.15.1 or 2.14.8)"
    )]
    #[non_exhaustive]
    Version {
        /// The name of the server.
        server: String,
        /// Its version.
        version: String,
    },
    /// A server acknowledges writes before they are on its disk.
    #[error(
        "the NATS server {server} does not sync each write, so a power failure can lose \
         acknowledged data: restart it with `sync_interval: always`"
    )]
    #[non_exhaustive]
    NoSync {
        /// The name of the server.
        server: String,
    },
    /// The URLs of [`SyncCheck::Monitors`] do not show whether the servers sync, for this reason.
    #[error("cannot check that NATS syncs each write: {0}")]
    SyncUnknown(String),
    /// NATS accepts only messages that are too small for the format.
    #[error(
        "NATS refuses messages of 16 KiB: raise `max_payload` of its servers and of the account"
    )]
    MaxPayload,
    /// JetStream refuses a request.
    #[error("JetStream: {what}: {reason}")]
    JetStream {
        /// The request.
        what: String,
        /// The reason.
        reason: String,
    },
    /// Several replicas are configured, but the NATS server has no cluster.
    #[error("JetStream cannot keep {0} replicas: each needs a NATS server of its own")]
    Replicas(u32),
    /// The data has the format of a newer release, or its import is incomplete.
    #[error("{0}")]
    Format(String),
    /// JetStream has lost the stream of a shard.
    #[error(
        "shard {shard} is missing: JetStream has lost the stream {stream}. Bring back its NATS \
         servers, or restore a backup. To give up its data, stop all nodes and run \
         `streamkeeper cluster abandon-shard {shard}`"
    )]
    #[non_exhaustive]
    MissingShard {
        /// The number of the shard.
        shard: u32,
        /// Its stream.
        stream: String,
    },
    /// An existing stream has a setting with which it would lose records.
    #[error("the JetStream stream {stream} must not have {what}: records would be lost")]
    Unsafe {
        /// The stream.
        stream: String,
        /// The setting.
        what: &'static str,
    },
}

/// The reason why a shard cannot be taken over.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// The cluster has fewer shards.
    #[error("there is no shard {shard} of {count}")]
    NoSuchShard {
        /// The requested shard.
        shard: u32,
        /// The number of shards.
        count: u32,
    },
    /// JetStream does not answer properly. The shard may have lost its previous owner already.
    #[error("shard {shard} cannot be taken over: {reason}")]
    Unavailable {
        /// The shard.
        shard: u32,
        /// The reason.
        reason: String,
    },
}

/// The time in which a node owns a shard. Later terms are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term(pub u64);

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
