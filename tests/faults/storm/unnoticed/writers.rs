//! Writers of every kind. Each appends numbered lines until the faults end, and closes its stream.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use streamkeeper::{AppendRequest, LiveAppendRequest, StreamName};
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, Request};
use tokio::time::sleep;

use super::system::ServedSystem;

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Post,
    Batch,
    LiveOverHttp,
    /// Several calls in flight, which must keep their order.
    Concurrent,
    LiveEmbedded,
}

pub(super) const KINDS: [Kind; 5] =
    [Kind::Post, Kind::Batch, Kind::LiveOverHttp, Kind::Concurrent, Kind::LiveEmbedded];

/// The source of a writer's lines.
struct Numbers<'a> {
    system: &'a ServedSystem,
    next: u64,
}

impl Numbers<'_> {
    /// Returns the next lines after a short pause; `None` once the faults have ended.
    async fn take(&mut self, count: u64) -> Option<Vec<String>> {
        sleep(Duration::from_millis(4)).await;
        if self.system.is_stopped() {
            return None;
        }
        self.next += count;
        Some((self.next - count..self.next).map(|number| format!("{number}\n")).collect())
    }
}

/// Returns the number of lines.
pub(super) async fn write(system: Arc<ServedSystem>, name: StreamName, kind: Kind) -> u64 {
    let mut numbers = Numbers { system: &system, next: 0 };
    match kind {
        Kind::Post => post(&system, &name, &mut numbers).await,
        Kind::Batch => batch(&system, &name, &mut numbers).await,
        Kind::LiveOverHttp => live_over_http(&system, &name, &mut numbers).await,
        Kind::Concurrent => concurrent(&system, &name, &mut numbers).await,
        Kind::LiveEmbedded => live_embedded(&system, &name, &mut numbers).await,
    }
    system.keeper.close(&name).await.unwrap();
    numbers.next
}

async fn post(system: &ServedSystem, name: &StreamName, numbers: &mut Numbers<'_>) {
    let stream = system.stream(name);
    let mut connection = Connection::open(system.address).await;
    while let Some(lines) = numbers.take(1).await {
        let appended = connection.send(&stream.post(lines.concat())).await.expect(204);
        let head = connection.send(&Request::new("HEAD", &stream.path)).await.expect(200);
        assert_eq!(head.next_offset(), appended.next_offset(), "a read lacks an answered append");
    }
}

async fn batch(system: &ServedSystem, name: &StreamName, numbers: &mut Numbers<'_>) {
    let mut connection = Connection::open(system.address).await;
    while let Some(lines) = numbers.take(3).await {
        let entry = |text| json!({"stream": name, "contentType": "text/plain", "text": text});
        let body = json!({"entries": lines.iter().map(entry).collect::<Vec<_>>()}).to_string();
        let request = Request::new("POST", format!("{MOUNT}/__ds/batch"));
        let request = request.header("Content-Type", "application/json").body(body);
        let response = connection.send(&request).await.expect(200);
        let body: Value = serde_json::from_slice(&response.body).unwrap();
        let results = body["results"].as_array().unwrap();
        assert!(results.iter().all(|result| result["status"] == 204), "{body}");
    }
}

async fn live_over_http(system: &ServedSystem, name: &StreamName, numbers: &mut Numbers<'_>) {
    let request = system.stream(name).post("").header("Stream-Append", "live");
    let mut connection = Connection::open(system.address).await;
    connection.write(&request.head("Transfer-Encoding: chunked\r\n")).await;
    while let Some(lines) = numbers.take(1).await {
        connection.write(&chunk_of(lines.concat().as_bytes())).await;
    }
    connection.write(b"0\r\n\r\n").await;
    connection.response("POST").await.expect(204);
}

async fn concurrent(system: &ServedSystem, name: &StreamName, numbers: &mut Numbers<'_>) {
    while let Some(lines) = numbers.take(4).await {
        let append = |line| system.keeper.append(name, AppendRequest::text(line));
        let answers = join_all(lines.into_iter().map(append)).await;
        let offsets: Vec<_> = answers.into_iter().map(|it| it.unwrap().next_offset).collect();
        let tail = system.keeper.metadata(name).await.unwrap().next_offset;
        assert_eq!(offsets.last(), Some(&tail), "a read lacks an answered append");
    }
}

async fn live_embedded(system: &ServedSystem, name: &StreamName, numbers: &mut Numbers<'_>) {
    let mut append = system.keeper.append_live(name, LiveAppendRequest::default()).await.unwrap();
    while let Some(lines) = numbers.take(2).await {
        append.write(lines.concat()).await.unwrap();
    }
    append.finish().await.unwrap();
}
