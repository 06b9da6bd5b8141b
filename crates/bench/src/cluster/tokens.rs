//! The load of applications that stream answers: each worker sends the next token of all its
//! answers in one batch request, as the packages do.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::nodes::Cluster;
use crate::http::{Connection, request};
use crate::load::Meter;
use crate::scenario::setup;

pub(super) const WORKERS: usize = 3;
/// The number of answers of a worker, if there are enough streams.
pub(super) const ANSWERS: usize = 900;
/// The time between two tokens of an answer, if the server keeps up.
const INTERVAL: Duration = Duration::from_micros(33_333);
const TOKEN: &str = "data: {\"type\":\"text-delta\",\"id\":\"0\",\"delta\":\"word \"}\n\n";

/// Starts the workers, each with another node. Every token counts as an operation.
pub(super) fn start(
    cluster: &Arc<Cluster>,
    streams: usize,
    meter: &Meter,
) -> JoinSet<io::Result<()>> {
    /// Each measurement begins the sequence numbers of its producers again.
    static EPOCH: AtomicU64 = AtomicU64::new(0);
    let epoch = EPOCH.fetch_add(1, Ordering::Relaxed);
    let answers = ANSWERS.min(streams / WORKERS);
    let work = |(worker, node): (usize, &SocketAddr)| {
        let own = worker * answers..(worker + 1) * answers;
        write(*node, format!("{}/__ds/batch", cluster.prefix), own, epoch, meter.clone())
    };
    (0..WORKERS).zip(cluster.nodes.iter().cycle()).map(work).collect()
}

async fn write(
    node: SocketAddr,
    path: String,
    streams: Range<usize>,
    epoch: u64,
    meter: Meter,
) -> io::Result<()> {
    let mut connection = Connection::open(node).await?;
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for seq in 0.. {
        ticks.tick().await;
        let begun = Instant::now();
        if meter.is_over(begun) {
            break;
        }
        let batch = request("POST", &path, &[setup::JSON], &body(streams.clone(), epoch, seq));
        let (_, answer) = connection.ask(&batch).await?;
        let answer = String::from_utf8_lossy(&answer);
        if answer.matches("\"status\":200").count() != streams.len() {
            return Err(io::Error::other(format!("a batch has failed: {answer:.300}")));
        }
        streams.clone().for_each(|_| _ = meter.count(begun));
    }
    Ok(())
}

/// Builds a batch as text, because the load generator shares the cores with the servers.
fn body(streams: Range<usize>, epoch: u64, seq: u64) -> Vec<u8> {
    let producer = json!({ "id": "bench", "epoch": epoch, "seq": seq });
    let text = Value::from(TOKEN);
    let rest = format!(r#""contentType":"{}","text":{text},"producer":{producer}"#, setup::BYTES.1);
    let entry = |stream| format!(r#"{{"stream":"{}",{rest}}}"#, Cluster::stream_name(stream));
    format!(r#"{{"entries":[{}]}}"#, Vec::from_iter(streams.map(entry)).join(",")).into_bytes()
}
