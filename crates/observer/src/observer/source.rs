//! Data about the surrounding program, shown by the observer.

use futures::future::BoxFuture;
use streamkeeper::storage::DurationCounts;
use streamkeeper::{DiskUsage, Offset, StreamName, Unavailable};

use super::NextMessage;

/// Data that an observer shows beside the system's own. Methods are called once per page view,
/// except [`counters`](Self::counters), which is called once a second.
pub trait ObserverSource: Send + Sync + 'static {
    /// Returns current and foreseeable problems.
    fn findings(&self) -> Vec<HealthFinding> {
        Vec::new()
    }

    /// Returns the use of each limit.
    fn usage(&self) -> Vec<Usage> {
        Vec::new()
    }

    /// Returns facts about the program, as pairs of name and value.
    fn facts(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns the cluster that the program is a node of; `None`, the default, if there is none.
    fn cluster(&self) -> Option<ObservedCluster> {
        None
    }

    /// Sums up the streams of the whole cluster. `None`, the default, if there is no cluster.
    fn disk_usage<'a>(
        &'a self,
        prefix: &'a str,
        limit: usize,
    ) -> Option<BoxFuture<'a, Result<DiskUsage, Unavailable>>> {
        let _ = (prefix, limit);
        None
    }

    /// Reads a message on the node that has its stream, or returns the reason why it cannot. `None`,
    /// the default, if there is no cluster.
    fn next_message<'a>(
        &'a self,
        name: &'a StreamName,
        from: Offset,
    ) -> Option<BoxFuture<'a, Result<NextMessage, String>>> {
        let _ = (name, from);
        None
    }

    /// Returns the counters since the start of the program.
    fn counters(&self) -> Counters {
        Counters::default()
    }

    /// Returns the URL of the public page of a stream, without the name. `host` is the host name by
    /// which the visitor reached the observer. `None`, the default, if there are no such pages.
    fn stream_pages(&self, host: &str) -> Option<String> {
        let _ = host;
        None
    }

    /// Returns a sentence on how to allow changes, which a read-only observer shows instead of its
    /// buttons. Default: none.
    fn read_only_hint(&self) -> Option<String> {
        None
    }

    /// Returns the last lines of the log, oldest first. Default: none.
    fn log_lines(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the current log filter, with directives such as `info,streamkeeper=debug`. `None`,
    /// the default, means that it cannot be changed here.
    fn log_filter(&self) -> Option<String> {
        None
    }

    /// Changes the log filter, or returns the reason why it cannot.
    fn set_log_filter(&self, filter: &str) -> Result<(), String> {
        let _ = filter;
        Err("the log cannot be changed here".to_owned())
    }
}

/// A source without data about the surrounding program.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemOnly;

impl ObserverSource for SystemOnly {}

/// A problem that an operator should know about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthFinding {
    /// Whether it prevents the server from working.
    pub stops_work: bool,
    /// A stable name, such as `storage_full`.
    pub code: String,
    /// The problem: what failed, on what, and why.
    pub detail: String,
}

/// The use of a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Usage {
    /// The name of the resource, such as `Descriptors`.
    pub name: String,
    /// The amount in use.
    pub used: u64,
    /// The limit.
    pub limit: u64,
    /// Whether both numbers are bytes.
    pub bytes: bool,
}

/// A cluster from the point of view of one of its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedCluster {
    /// The live nodes.
    pub nodes: Vec<ObservedNode>,
    /// Shards without an owner.
    pub without_owner: Vec<u32>,
}

/// A node of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedNode {
    /// Its name.
    pub name: String,
    /// The address at which other nodes reach it.
    pub url: String,
    /// The shards that it serves.
    pub shards: Vec<u32>,
    /// Whether it is handing its shards over.
    pub drains: bool,
}

/// Counters since the start of a program.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counters {
    /// Durations of the requests that append, create, close or delete.
    pub writes: DurationCounts,
    /// Durations of the reads that do not wait.
    pub reads: DurationCounts,
    /// The number of long-polls and server-sent event streams.
    pub live_reads: u64,
    /// The number of responses with a status of 500 or above.
    pub failures: u64,
}
