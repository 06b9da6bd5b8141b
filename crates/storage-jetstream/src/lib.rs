//! Streams in NATS JetStream: a storage that is replicated on several machines.
//!
//! JetStream replicates the records and determines which writer was first. This crate maps streams
//! to it:
//!
//! ```text
//! stream PREFIX-7                    a shard; the shard of a stream is a hash of its name
//!   subject PREFIX.7.<id>            one incarnation of a stream: groups of records, oldest first
//!   subject PREFIX.7.<id>.4.4        the replacement of its group 4, after an erasure
//!   subject PREFIX.7._journal        the latest small appends of all its streams
//!   subject PREFIX.7._key            the key with which the journal is encrypted
//!   subject PREFIX.7._checkpoint     all its streams, with the places of their groups
//!   subject PREFIX.7._forks.<id>     the places of one stream, for its forks on other nodes
//!   subject PREFIX.7._owner          announcements of the shard's owners
//! bucket PREFIX                      the number of shards, and the version of the format
//! ```
//!
//! `FORMAT.md` has the details. Applications use this crate through `streamkeeper-cluster`. The items
//! that it does not re-export are internal, and may change in any release.
//!
//! * **One writer.** A new owner announces itself on the shard, which takes a sequence number.
//!   Every write contains the sequence number that it expects to follow, so writes of the previous
//!   owner fail from then on. No clock is involved.
//! * **Rounds.** The writer of a shard gathers commits of all its streams and publishes them as one
//!   atomic batch, while the next commits gather. It waits for the outcome, so the outcome of at
//!   most one batch is unknown at a time. Sending that batch again settles it, because an
//!   expectation is met only once.
//! * **A journal.** The small appends of a round share one message. The owner also keeps them in
//!   memory, until it writes those of each stream as one group and purges the journal. A new owner
//!   replays the journal, whose size is bounded.
//! * **No separate snapshots.** A group contains the state after it if at least the size of the
//!   state was written since the last one. Otherwise it refers to the last one.
//! * **Places.** The owner knows the sequence number of each group, and reads and deletes by it.
//!   So the cost of an operation does not depend on the size of the shard.
//! * **Checkpoints.** Now and then, the owner stores the list of all streams and places. A new
//!   owner reads that list, and the headers of all later messages from two replicas.
//! * **Dropping.** Ended streams and truncated beginnings are deleted. After a crash this is
//!   repeated. Background work that keeps failing shows in the storage's health.
//! * **Erasing.** A group is replaced by a copy with blanks, and then JetStream overwrites it.
//!   The copy in the journal becomes unreadable, because JetStream also overwrites its key.

mod connect;
mod format;
mod nats;
mod replicas;
mod servers;
mod shards;
mod storage;
mod streams;
mod task;
mod transfer;
mod upgrade;
mod write;

pub use format::names::shard_of;
pub use format::{FORMAT_KEY, check_format};
pub use nats::NatsOptions;
pub use nats::direct::direct_get;
pub use nats::link::NatsLink;
pub use nats::options::{AcquireError, ConnectError, JetStreamOptions, SyncCheck, Term};
pub use nats::retry::patiently;
pub use replicas::{ReplicaCount, ShardReplicas, replica_differences, replicas};
pub use servers::check_connected;
pub use shards::{ShardStreams, StoreUsage};
pub use storage::JetStreamStorage;
pub use transfer::{JetStreamImport, JetStreamSnapshot};
pub use upgrade::StoredFormat;
