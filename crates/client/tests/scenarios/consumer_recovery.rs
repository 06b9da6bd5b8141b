//! A consumer recovers from a trim in the same way whether or not it is restarted meanwhile.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_client::consumer::{
    ConsumerError, ConsumerExit, FileOffsets, OffsetStore, StreamOffsets, WithoutOffsets,
};
use streamkeeper_client::{
    BatchHandler, Consumer, ConsumerBuilder, DataBatch, ReadError, Stream, StreamOffset,
};
use streamkeeper_testkit::{eventually, spawn, within};

use crate::kit::{Bench, TestOffsets};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Start {
    Beginning,
    Last,
    Back,
    Now,
    Fixed,
}

#[derive(Debug, Clone, Copy)]
enum Store {
    Memory,
    File,
    Stream,
}

#[derive(Debug, Clone, Copy)]
struct Case {
    start: Start,
    store: Store,
    /// The number of batches that the handler accepts before its outage.
    accepted: usize,
    is_restarted: bool,
}

/// The state of a handler with one outage. Its clones share it.
#[derive(Clone, Default)]
struct Handler(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The number of batches before the outage; `None` after it.
    until_outage: Option<usize>,
    is_up_to_date: bool,
    is_blocked: bool,
    calls: Vec<String>,
}

impl BatchHandler for Handler {
    type Error = &'static str;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), Self::Error> {
        if self.0.lock().until_outage == Some(0) {
            self.0.lock().is_blocked = true;
            while self.0.lock().until_outage.is_some() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            return Err("the database was down");
        }
        let mut state = self.0.lock();
        state.until_outage = state.until_outage.map(|batches| batches - 1);
        state.calls.push(batch.text().unwrap().to_owned());
        Ok(())
    }

    async fn handle_up_to_date(&mut self, _: &StreamOffset) -> Result<(), Self::Error> {
        self.0.lock().is_up_to_date = true;
        Ok(())
    }

    async fn handle_gap(&mut self, _: &StreamOffset, _: &StreamOffset) -> Result<(), Self::Error> {
        self.0.lock().calls.push("gap".to_owned());
        Ok(())
    }
}

fn consumer(stream: &Stream) -> ConsumerBuilder<WithoutOffsets> {
    Consumer::builder(stream.clone()).backoff(Duration::from_millis(1), Duration::from_millis(2))
}

/// Trims a stream during the handler's outage. Returns what follows.
async fn after_a_trim(bench: &Bench, directory: &Path, name: &str, case: Case) -> Vec<String> {
    let stream = bench.direct.stream(name).with_content_type("application/json");
    let tail = stream.create().data("[1,2,3,4]").await.unwrap().next_offset.unwrap();
    let earliest = stream.trim(StreamOffset::last(3)).await.unwrap().earliest_offset;
    let from = match case.start {
        Start::Beginning => StreamOffset::beginning(),
        Start::Last => StreamOffset::last(2),
        Start::Back => tail.back(2),
        Start::Now => StreamOffset::now(),
        Start::Fixed => earliest,
    };
    let store: Arc<dyn OffsetStore> = match case.store {
        Store::Memory => Arc::new(TestOffsets::default()),
        Store::File => Arc::new(FileOffsets::new(directory.join(name))),
        Store::Stream => Arc::new(StreamOffsets::new(bench.direct.stream(&format!("of/{name}")))),
    };
    let handler = Handler::default();
    handler.0.lock().until_outage = Some(case.accepted);
    let start =
        || spawn(consumer(&stream).from(from.clone()).offsets(store.clone()).run(handler.clone()));

    let mut running = start();
    eventually("the outage", async || {
        if std::mem::take(&mut handler.0.lock().is_up_to_date) {
            stream.append("5").await.unwrap();
        }
        handler.0.lock().is_blocked
    })
    .await;
    stream.append("[6,7]").close().await.unwrap();
    stream.trim(StreamOffset::last(1)).await.unwrap();
    if case.is_restarted {
        running.abort();
        running.await.unwrap_err();
        running = start();
    }
    *handler.0.lock() = State::default();

    let end = match within("the consumer's end", running).await.unwrap() {
        ConsumerExit::EndOfStream { .. } => "end".to_owned(),
        ConsumerExit::Failed(ConsumerError::Read(ReadError::Gone { .. })) => "gone".to_owned(),
        exit => format!("{exit:?}"),
    };
    let mut calls = std::mem::take(&mut handler.0.lock().calls);
    calls.push(end);
    calls
}

#[tokio::test]
async fn only_a_consumer_that_has_handled_none_of_its_first_messages_continues_after_a_trim() {
    let bench = Bench::start().await;
    let directory = tempfile::tempdir().unwrap();
    let mut cases = Vec::new();
    for start in [Start::Beginning, Start::Last, Start::Back, Start::Now, Start::Fixed] {
        for store in [Store::Memory, Store::File, Store::Stream] {
            for (accepted, is_restarted) in [(0, false), (0, true), (1, false), (1, true)] {
                cases.push(Case { start, store, accepted, is_restarted });
            }
        }
    }
    for (number, case) in cases.into_iter().enumerate() {
        let continues = case.accepted == 0 && !matches!(case.start, Start::Now | Start::Fixed);
        let expected = if continues { &["gap", "[7]", "end"][..] } else { &["gone"] };
        let calls = after_a_trim(&bench, directory.path(), &number.to_string(), case).await;
        assert_eq!(calls, expected, "{case:?}");
    }
    // One file remains for each consumer that has stored an offset.
    let names = std::fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().file_name());
    assert!(names.into_iter().all(|name| name.to_str().unwrap().parse::<u32>().is_ok()));
}

#[tokio::test]
async fn a_start_is_stored_beside_the_offset() {
    let bench = Bench::start().await;
    let directory = tempfile::tempdir().unwrap();
    let file = |name| std::fs::read_to_string(directory.path().join(name)).unwrap();
    FileOffsets::new(directory.path().join("a")).save_start("7".into()).await.unwrap();
    assert_eq!([file("a"), file("a.streamkeeper-start")], ["7\n", "7\n"]);
    StreamOffsets::new(bench.direct.stream("a")).save_start("7".into()).await.unwrap();
    assert_eq!(bench.content("a").await, "start\n7\n");
}
