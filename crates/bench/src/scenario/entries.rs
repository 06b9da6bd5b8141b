//! Batches of tokens for many busy streams, as the packages send them.

use std::io;

use memchr::memmem;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::settings::Settings;
use super::setup;
use crate::http::{Connection, request};
use crate::load::{Meter, Sample};
use crate::target::Running;

const CONNECTIONS: usize = 8;

/// The number of entries in a batch.
const ENTRIES: usize = 100;

/// The number of tokens that each stream receives before the measurement.
const EARLIER_TOKENS: usize = 3;

/// Each connection appends to its own share of the streams in turn. An operation is one entry.
pub(super) async fn run(
    server: &Running,
    settings: &Settings,
    streams: usize,
) -> io::Result<Sample> {
    setup::streams(server.address(), streams, setup::TEXT).await?;
    let mut preparing = JoinSet::new();
    for first in 0..CONNECTIONS {
        let own = (first..streams / ENTRIES).step_by(CONNECTIONS);
        let batches: Vec<_> = own.map(batch).collect();
        let mut connection = Connection::open(server.address()).await?;
        preparing.spawn(async move {
            for batch in batches.iter().cycle().take(EARLIER_TOKENS * batches.len()) {
                send(&mut connection, batch).await?;
            }
            io::Result::Ok((connection, batches))
        });
    }
    let prepared = preparing.join_all().await.into_iter().collect::<io::Result<Vec<_>>>()?;
    let meter = Meter::start(settings.window)?;
    let mut workers = JoinSet::new();
    for (connection, batches) in prepared {
        workers.spawn(worker(connection, batches, meter.clone()));
    }
    meter.measure(server.pid(), workers).await
}

async fn worker(mut connection: Connection, batches: Vec<Vec<u8>>, meter: Meter) -> io::Result<()> {
    for batch in batches.iter().cycle() {
        let begun = Instant::now();
        if meter.is_over(begun) {
            break;
        }
        send(&mut connection, batch).await?;
        for _ in 0..ENTRIES {
            meter.count(begun);
        }
    }
    Ok(())
}

/// Builds the request with one entry for each stream of a group.
fn batch(group: usize) -> Vec<u8> {
    let text = String::from_utf8_lossy(&setup::MESSAGE);
    let entry = |stream| json!({ "stream": setup::name(stream), "contentType": "text/plain", "text": text });
    let entries: Vec<_> = (group * ENTRIES..(group + 1) * ENTRIES).map(entry).collect();
    let body = json!({ "entries": entries }).to_string();
    request("POST", "/v1/stream/__ds/batch", &[setup::JSON], body.as_bytes())
}

/// Sends a batch, and checks that all its entries were stored.
async fn send(connection: &mut Connection, batch: &[u8]) -> io::Result<()> {
    connection.send(batch).await?;
    let (head, []) = connection.any_head_and([]).await?;
    if (400..500).contains(&head.status) {
        return Err(io::Error::new(io::ErrorKind::Unsupported, "no batch requests"));
    }
    let mut results = Vec::new();
    connection.body(head.framing, |piece| results.extend_from_slice(piece)).await?;
    match memmem::find_iter(&results, br#""status":2"#).count() {
        ENTRIES => Ok(()),
        stored => Err(io::Error::other(format!("only {stored} of {ENTRIES} entries were stored"))),
    }
}
