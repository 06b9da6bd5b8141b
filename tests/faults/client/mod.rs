//! The client while its server is killed: each item with a receipt is in the stream exactly once,
//! in its writer's order, and every consumer sees each item once.
//!
//! A short campaign by default. `STREAMKEEPER_CLIENT_KILLS` and `STREAMKEEPER_CLIENT_WRITERS` make
//! it longer.

mod command;
mod forward;
mod live;
mod official;

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use streamkeeper_client::consumer::{ConsumerError, ConsumerExit};
use streamkeeper_client::{
    BatchHandler, Client, Consumer, DataBatch, OnError, RetryPolicy, Stream, StreamOffset,
    WriterError,
};
use streamkeeper_testkit::Server;
use streamkeeper_testkit::{rig, spawn};
use tokio::sync::watch;

use forward::Forward;

const STREAMS: usize = 4;
/// Number of receipts of each writer between two kills.
const RECEIPTS_BETWEEN: u64 = 20;

/// Writer and number.
type Item = (usize, u64);

#[tokio::test(flavor = "multi_thread")]
async fn receipts_and_consumers_survive_kills() {
    let kills = rig::setting("STREAMKEEPER_CLIENT_KILLS").unwrap_or(3);
    let writers = rig::setting("STREAMKEEPER_CLIENT_WRITERS").unwrap_or(8);
    let directory = tempfile::tempdir().unwrap();
    let mut server = start_server(directory.path());
    let forward = Forward::start(server.address()).await;
    let ms = Duration::from_millis;
    let retry = RetryPolicy::default().initial_delay(ms(5)).max_delay(ms(100));
    let client = Client::builder(forward.url()).retry(retry).no_proxy().build().unwrap();
    let streams: Vec<_> = (0..STREAMS).map(|number| client.stream(&format!("s{number}"))).collect();
    for stream in &streams {
        stream.create().content_type("application/json").await.unwrap();
    }

    let seen: Vec<_> = (0..writers).map(|_| Arc::new(Mutex::new(Vec::new()))).collect();
    let consumers: Vec<_> = seen
        .iter()
        .enumerate()
        .map(|(number, seen)| {
            let consumer = Consumer::builder(streams[number % STREAMS].clone());
            consumer.offsets_in_handler().backoff(ms(5), ms(100)).start(Collect(seen.clone(), None))
        })
        .collect();
    let (receipts, counted) = watch::channel(0);
    let receipts = Arc::new(receipts);
    let (stop, stopping) = watch::channel(false);
    let writing: Vec<_> = (0..writers)
        .map(|number| {
            let stream = streams[number % STREAMS].clone();
            spawn(write(stream, number, receipts.clone(), stopping.clone()))
        })
        .collect();

    for kill in 1..=kills {
        let mut counted = counted.clone();
        let enough = *counted.borrow() + RECEIPTS_BETWEEN * writers as u64;
        counted.wait_for(|count| *count >= enough).await.unwrap();
        server.kill().unwrap();
        server = start_server(directory.path());
        forward.point_at(server.address());
        eprintln!("kill {kill}: {} receipts so far", *counted.borrow());
    }
    stop.send_replace(true);
    let written: Vec<u64> =
        join_all(writing).await.into_iter().map(|count| count.unwrap().unwrap()).collect();
    for stream in &streams {
        stream.close().await.unwrap();
    }
    for consumer in consumers {
        let exit = consumer.join().await;
        assert_matches!(exit, ConsumerExit::EndOfStream { .. });
    }

    for (number, stream) in streams.iter().enumerate() {
        let all = stream.read_json::<Item>("-1").await.unwrap().items;
        let mut next: BTreeMap<usize, u64> = BTreeMap::new();
        for (writer, item) in &all {
            let next = next.entry(*writer).or_default();
            assert_eq!(item, next, "writer {writer}: once and in order");
            *next += 1;
        }
        for writer in (number..writers).step_by(STREAMS) {
            assert_eq!(next.get(&writer), Some(&written[writer]), "writer {writer}: all of it");
            assert_eq!(*seen[writer].lock(), all, "consumer {writer}: everything once, in order");
        }
        eprintln!("s{number}: {} items, each once and in order, by every consumer", all.len());
    }
}

/// Appends numbers until `stop` is set, and counts receipts. Returns how many it appended.
async fn write(
    stream: Stream,
    number: usize,
    receipts: Arc<watch::Sender<u64>>,
    stopping: watch::Receiver<bool>,
) -> Result<u64, WriterError> {
    let builder = stream.writer(format!("w{number}")).max_batch_items(7);
    let writer = builder.linger(Duration::from_millis(1)).start().unwrap();
    let mut appended = 0;
    while !*stopping.borrow() {
        // Keeps several batches in flight when the server dies.
        let mut pending = Vec::new();
        for _ in 0..50 {
            let item = serde_json::to_vec(&(number, appended)).unwrap();
            pending.push(writer.append_acked(item).await?);
            appended += 1;
        }
        for receipt in pending {
            receipt.await?;
            receipts.send_modify(|count| *count += 1);
        }
    }
    writer.detach().await?;
    Ok(appended)
}

struct Collect(Arc<Mutex<Vec<Item>>>, Option<StreamOffset>);

impl BatchHandler for Collect {
    type Error = streamkeeper_client::InvalidItems;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, Self::Error> {
        Ok(self.1.clone())
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), Self::Error> {
        self.0.lock().extend(batch.items::<Item>()?);
        self.1 = Some(batch.next_offset.clone());
        Ok(())
    }

    async fn handle_error(&mut self, _: &ConsumerError) -> OnError {
        OnError::Reconnect
    }
}

/// Starts a server with its log in a directory.
fn start_server(directory: &Path) -> Server {
    let directory = directory.to_str().unwrap();
    let flags = ["--storage", "log", "--data-dir", directory, "--long-poll-timeout", "5s"];
    Server::start(&flags).unwrap()
}
