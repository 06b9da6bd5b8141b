//! The kinds of load on clusters, and their measurement.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::client::Client;
use super::nodes::{Cluster, Kind};
use super::tokens;
use crate::http::{Connection, request};
use crate::load::{Meter, Sample, Window};
use crate::process;
use crate::scenario::{round_trip, setup};

/// The number of connections that create streams.
const CREATORS: usize = 64;
/// The size of an append to the long stream, and of the buffer of its reader.
const LARGE_BYTES: usize = 256 << 10;

/// A kind of load.
#[derive(Debug, Clone, Copy)]
pub(super) enum Work {
    /// Appends of 100 bytes to `streams` streams; `None` uses all.
    Append { connections: usize, streams: Option<usize> },
    /// One reader of the long stream.
    CatchUp,
    /// The time from an append to the response of a waiting long-poll.
    Delivery,
    /// The tokens of answers, in batch requests.
    Tokens,
}

pub(super) const WORKS: [Work; 5] = [
    Work::Append { connections: 64, streams: Some(64) },
    Work::Append { connections: 512, streams: None },
    Work::CatchUp,
    Work::Delivery,
    Work::Tokens,
];

/// Creates the streams, and an additional long one.
pub(super) async fn prepare(cluster: &Arc<Cluster>, streams: usize, bytes: u64) -> io::Result<()> {
    let mut client = Client::new(cluster);
    if let Some(bucket) = cluster.bucket {
        client.insist(0, &request("PUT", bucket, &[], b"")).await?;
    }
    let mut creators = JoinSet::new();
    for first in 0..CREATORS {
        let cluster = cluster.clone();
        creators.spawn(async move {
            let mut client = Client::new(&cluster);
            for stream in (first..=streams).step_by(CREATORS) {
                let create = request("PUT", &cluster.path(stream), &[setup::BYTES], b"");
                client.insist(stream, &create).await?;
            }
            io::Result::Ok(())
        });
    }
    while let Some(created) = creators.join_next().await {
        created.map_err(io::Error::other)??;
    }
    let append = cluster.append(streams, &vec![b'x'; LARGE_BYTES]);
    for _ in 0..bytes / LARGE_BYTES as u64 {
        client.send(streams, &append).await?;
    }
    Ok(())
}

impl Work {
    pub(super) fn about(self) -> String {
        match self {
            Self::Append { connections, streams: Some(streams) } => {
                format!("{connections} connections over {streams} streams, 100-byte appends")
            }
            Self::Append { connections, streams: None } => {
                format!("{connections} connections over all streams, 100-byte appends")
            }
            Self::CatchUp => "1 reader catches up with a long stream".to_owned(),
            Self::Delivery => {
                "from sending an append to having it by a waiting long-poll".to_owned()
            }
            Self::Tokens => {
                let answers = tokens::WORKERS * tokens::ANSWERS;
                format!("up to {answers} answers with up to 30 tokens a second each, in batches")
            }
        }
    }

    /// Whether a target is measured under this load. Ursula has no batches for several streams, so
    /// one server is the reference for them. Nodes forward batches even if they redirect.
    pub(super) fn suits(self, kind: Kind) -> bool {
        match self {
            Self::Tokens => matches!(kind, Kind::Forwarding | Kind::OneServer),
            _ => kind != Kind::OneServer,
        }
    }

    /// Returns the unit of the figure, and the function that computes it.
    pub(super) fn unit(self) -> (&'static str, fn(&Sample) -> f64) {
        match self {
            Self::Append { .. } => ("req/s", Sample::rate),
            Self::Tokens => ("tokens/s", Sample::rate),
            Self::CatchUp => ("MB/s", Sample::megabytes),
            Self::Delivery => ("p50 µs", |sample| sample.p50_us),
        }
    }

    /// Measures a cluster under this load.
    pub(super) async fn run(
        self,
        cluster: &Arc<Cluster>,
        all: usize,
        window: Window,
    ) -> io::Result<Sample> {
        let meter = Meter::start(window)?;
        let mut workers = JoinSet::new();
        match self {
            Self::Append { connections, streams } => {
                let streams = streams.unwrap_or(all);
                for first in 0..connections {
                    let own = (first..streams).step_by(connections).collect();
                    workers.spawn(append(cluster.clone(), own, meter.clone()));
                }
            }
            Self::Tokens => workers = tokens::start(cluster, all, &meter),
            Self::CatchUp => drop(workers.spawn(catch_up(cluster.clone(), all, meter.clone()))),
            Self::Delivery => {
                let home = cluster.nodes[cluster.homes[0].load(Ordering::Relaxed)];
                let writer = Connection::open(home).await?;
                let reader = Connection::open(home).await?;
                let path = cluster.path(0);
                let append = cluster.append(0, &setup::MESSAGE);
                workers.spawn(round_trip::take_turns(writer, reader, path, append, meter.clone()));
            }
        }
        meter.measure_all(&cluster.processes, process::cpu_seconds, workers).await
    }
}

/// Appends to the streams, one after the other.
async fn append(cluster: Arc<Cluster>, streams: Vec<usize>, meter: Meter) -> io::Result<()> {
    let mut client = Client::new(&cluster);
    let append = |stream| (stream, cluster.append(stream, &setup::MESSAGE));
    let appends: Vec<(usize, Vec<u8>)> = streams.into_iter().map(append).collect();
    let mut begun = Instant::now();
    for (stream, request) in appends.iter().cycle() {
        client.send(*stream, request).await?;
        begun = meter.count(begun);
        if meter.is_over(begun) {
            break;
        }
    }
    Ok(())
}

/// Reads a stream to its tail repeatedly.
async fn catch_up(cluster: Arc<Cluster>, stream: usize, meter: Meter) -> io::Result<()> {
    let mut client = Client::with_buffer(&cluster, LARGE_BYTES);
    let path = cluster.path(stream);
    let mut offset = "-1".to_owned();
    let mut begun = Instant::now();
    while !meter.is_over(begun) {
        let read = request("GET", &format!("{path}?offset={offset}"), &[], b"");
        let answer = client.send(stream, &read).await?;
        meter.count_bytes(answer.bytes);
        begun = meter.count(begun);
        offset = if answer.bytes == 0 { "-1".to_owned() } else { answer.next };
    }
    Ok(())
}
