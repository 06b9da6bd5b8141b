//! Consumers continue where they were, and report what they cannot handle.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use streamkeeper_client::consumer::{
    ConsumerError, ConsumerExit, FileOffsets, MemoryOffsets, OffsetStore,
};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{
    BatchHandler, Consumer, ConsumerBuilder, DataBatch, Live, ReadError, Stream, StreamOffset,
};
use streamkeeper_testkit::{eventually, within};
use tokio::sync::mpsc;

use crate::kit::Bench;

/// Sends each number to the test.
struct Forward {
    numbers: mpsc::UnboundedSender<u32>,
    own_offset: Option<StreamOffset>,
    fails_once_at: Option<u32>,
}

impl BatchHandler for Forward {
    type Error = BoxError;

    async fn init(&mut self) -> Result<Option<StreamOffset>, BoxError> {
        Ok(self.own_offset.clone())
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), BoxError> {
        let numbers = batch.items::<u32>()?;
        if self.fails_once_at.take_if(|number| numbers.contains(number)).is_some() {
            return Err("not today".into());
        }
        numbers.into_iter().try_for_each(|number| Ok(self.numbers.send(number)?))
    }
}

fn forward() -> (Forward, mpsc::UnboundedReceiver<u32>) {
    let (numbers, received) = mpsc::unbounded_channel();
    (Forward { numbers, own_offset: None, fails_once_at: None }, received)
}

fn consumer(stream: &Stream) -> ConsumerBuilder {
    Consumer::builder(stream.clone()).backoff(Duration::from_millis(1), Duration::from_millis(2))
}

#[tokio::test]
async fn a_consumer_that_waited_from_now_handles_the_whole_stream_after_a_restart() {
    let bench = Bench::start().await;
    let stream = bench.client.stream("a");
    let directory = tempfile::tempdir().unwrap();
    let offsets = FileOffsets::new(directory.path().join("new/folder/offset"));
    let waiting = || consumer(&stream).from("now").offsets(offsets.clone()).wait_for_stream();
    let first = waiting().start(forward().0);
    eventually("the start is stored", async || offsets.load().await.unwrap().is_some()).await;
    assert!(matches!(first.stop().await, ConsumerExit::Stopped { offset: None }));

    stream.create().content_type("application/json").data("[1,2]").closed().await.unwrap();
    let (handler, mut numbers) = forward();
    assert!(matches!(waiting().run(handler).await, ConsumerExit::EndOfStream { .. }));
    assert_eq!([numbers.recv().await, numbers.recv().await], [Some(1), Some(2)]);

    stream.delete().await.unwrap();
    let exit = within("the end", waiting().run(forward().0)).await;
    let ConsumerExit::Failed(ConsumerError::Read(error)) = exit else { panic!("{exit:?}") };
    assert!(matches!(error, ReadError::NotFound { .. }), "{error}");
}

#[tokio::test]
async fn a_handler_that_always_returns_its_first_offset_is_not_sent_back_to_it() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    let own_offset = stream.append("0").await.unwrap().next_offset;
    stream.append("1").await.unwrap();
    let (handler, mut numbers) = forward();
    let running =
        consumer(&stream).start(Forward { own_offset, fails_once_at: Some(2), ..handler });
    assert_eq!(numbers.recv().await, Some(1));
    stream.append("2").close().await.unwrap();
    assert!(matches!(running.join().await, ConsumerExit::EndOfStream { .. }));
    assert_eq!([numbers.recv().await, numbers.recv().await], [Some(2), None]);
}

#[tokio::test]
async fn an_invalid_first_batch_ends_the_consumer_until_it_is_trimmed() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    stream.append("[1,\"two\",3]").close().await.unwrap();
    let offsets = Arc::new(MemoryOffsets::default());
    let run = |handler| within("the end", consumer(&stream).offsets(offsets.clone()).run(handler));
    let exit = run(forward().0).await;
    assert!(matches!(exit, ConsumerExit::Failed(ConsumerError::Handler(_))), "{exit:?}");

    stream.trim(StreamOffset::last(1)).await.unwrap();
    let (handler, mut numbers) = forward();
    assert!(matches!(run(handler).await, ConsumerExit::EndOfStream { .. }));
    assert_eq!([numbers.recv().await, numbers.recv().await], [Some(3), None]);
}

#[tokio::test]
async fn typed_reads_skip_erased_messages_on_request() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    stream.append("[0,10,2000,30000,4,50]").close().await.unwrap();
    stream.erase(["message:1..message:4", "message:5"]).await.unwrap();
    let error = stream.read_json::<u32>("-1").await.unwrap_err();
    assert!(error.to_string().contains("items_without_erased"), "{error}");
    let batches = stream.follow("-1", Live::Auto).json::<u32>().without_erased();
    let numbers: Vec<u32> = batches.map_ok(|batch| batch.items).try_concat().await.unwrap();
    assert_eq!(numbers, [0, 4]);
}
