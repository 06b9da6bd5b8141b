//! Consumers continue where they were, and report what they cannot handle.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::TryStreamExt;
use parking_lot::Mutex;
use streamkeeper_client::consumer::{
    ConsumerError, ConsumerExit, FileOffsets, OffsetStore, WithoutOffsets,
};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{
    BatchHandler, Consumer, ConsumerBuilder, DataBatch, Live, ReadError, Stream, StreamOffset,
};
use streamkeeper_testkit::{Log, eventually, within};
use tokio::sync::{Notify, mpsc};

use crate::kit::{Bench, TestOffsets};

/// Sends each number to the test.
struct Forward {
    numbers: mpsc::UnboundedSender<u32>,
    own_offset: Option<StreamOffset>,
    fails_once_at: Option<u32>,
}

impl BatchHandler for Forward {
    type Error = BoxError;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, BoxError> {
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

fn consumer(stream: &Stream) -> ConsumerBuilder<WithoutOffsets> {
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
    assert_matches!(first.stop().await, ConsumerExit::Stopped { offset: None });

    stream.create().content_type("application/json").data("[1,2]").closed().await.unwrap();
    let (handler, mut numbers) = forward();
    assert_matches!(waiting().run(handler).await, ConsumerExit::EndOfStream { .. });
    assert_eq!([numbers.recv().await, numbers.recv().await], [Some(1), Some(2)]);

    stream.delete().await.unwrap();
    let exit = within("the end", waiting().run(forward().0)).await;
    let ConsumerExit::Failed(ConsumerError::Read(error)) = exit else { panic!("{exit:?}") };
    assert_matches!(error, ReadError::NotFound { .. });
}

#[tokio::test]
async fn beside_a_store_a_handler_that_always_returns_its_first_offset_is_not_sent_back_to_it() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    let own_offset = stream.append("0").await.unwrap().next_offset;
    stream.append("1").await.unwrap();
    let (handler, mut numbers) = forward();
    let running = consumer(&stream).offsets(TestOffsets::default()).start(Forward {
        own_offset,
        fails_once_at: Some(2),
        ..handler
    });
    assert_eq!(numbers.recv().await, Some(1));
    stream.append("2").close().await.unwrap();
    assert_matches!(running.join().await, ConsumerExit::EndOfStream { .. });
    assert_eq!([numbers.recv().await, numbers.recv().await], [Some(2), None]);
}

#[tokio::test]
async fn an_invalid_message_is_reported_and_holds_the_consumer_until_it_is_erased() {
    let log = Log::of_this_thread();
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    stream.append("[1,\"two\",3]").close().await.unwrap();
    let (handler, mut numbers) = forward();
    let running = consumer(&stream).offsets(TestOffsets::default()).start(handler);
    let reports = || log.messages().iter().filter(|line| line.contains("tries again")).count();
    eventually("two reports", async || reports() >= 2).await;
    assert!(numbers.is_empty());

    stream.erase(["message:1"]).await.unwrap();
    assert_matches!(within("the end", running.join()).await, ConsumerExit::EndOfStream { .. });
    assert_eq!([numbers.recv().await, numbers.recv().await], [Some(1), Some(3)]);
}

/// A table that stores its offset with its total. Its clones share it.
#[derive(Clone, Default)]
struct Sum {
    stored: Arc<Mutex<(u32, Option<StreamOffset>)>>,
    loses_a_reply: Arc<AtomicBool>,
    is_up_to_date: Arc<Notify>,
}

impl BatchHandler for Sum {
    type Error = BoxError;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, BoxError> {
        Ok(self.stored.lock().1.clone())
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), BoxError> {
        let added: u32 = batch.each_item::<u32>().filter_map(Result::ok).sum();
        let mut stored = self.stored.lock();
        *stored = (stored.0 + added, Some(batch.next_offset.clone()));
        if self.loses_a_reply.swap(false, Ordering::Relaxed) { Err("lost".into()) } else { Ok(()) }
    }
}

#[tokio::test]
async fn a_commit_whose_reply_is_lost_counts_once() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    stream.append("[10,\"skipped\",20]").close().await.unwrap();
    let builders =
        [consumer(&stream).offsets_in_handler(), consumer(&stream).offsets(TestOffsets::default())];
    for builder in builders {
        let sum = Sum { loses_a_reply: Arc::new(true.into()), ..Sum::default() };
        assert_matches!(builder.run(sum.clone()).await, ConsumerExit::EndOfStream { .. });
        assert_eq!(sum.stored.lock().0, 30);
    }
}

/// Commits two batches together. Its first commit fails, and loses the pending batch.
#[derive(Default)]
struct Pairs {
    committed: Sum,
    pending: Option<(u32, StreamOffset)>,
    has_failed: bool,
}

impl BatchHandler for Pairs {
    type Error = BoxError;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, BoxError> {
        let pending = self.pending.as_ref().map(|(_, offset)| offset.clone());
        Ok(pending.or_else(|| self.committed.stored.lock().1.clone()))
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), BoxError> {
        let added: u32 = batch.items::<u32>()?.iter().sum();
        let pending = self.pending.take();
        if pending.is_none() && !batch.closed {
            self.pending = Some((added, batch.next_offset.clone()));
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_failed, true) {
            return Err("rolled back".into());
        }
        let mut stored = self.committed.stored.lock();
        stored.0 += added + pending.map_or(0, |(sum, _)| sum);
        stored.1 = Some(batch.next_offset.clone());
        Ok(())
    }

    async fn handle_up_to_date(&mut self, _: &StreamOffset) -> Result<(), BoxError> {
        self.committed.is_up_to_date.notify_one();
        Ok(())
    }
}

#[tokio::test]
async fn a_handler_that_rolls_back_receives_its_batches_again() {
    let bench = Bench::start().await;
    for (name, has_offset) in [("new", false), ("continued", true)] {
        let stream = bench.stream(name, "application/json").await;
        let sum = Sum::default();
        let start = stream.head().await.unwrap().next_offset;
        sum.stored.lock().1 = has_offset.then_some(start);
        stream.append("20").await.unwrap();
        let handler = Pairs { committed: sum.clone(), ..Pairs::default() };
        let running = consumer(&stream).offsets_in_handler().start(handler);
        sum.is_up_to_date.notified().await;
        stream.append("40").close().await.unwrap();
        assert_matches!(running.join().await, ConsumerExit::EndOfStream { .. });
        assert_eq!(sum.stored.lock().0, 60, "{name}");
    }
}

#[tokio::test]
async fn a_handler_stores_the_offset_of_now_before_any_message() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    stream.append("1").await.unwrap();
    let sum = Sum::default();
    let from_now = || consumer(&stream).from("now").offsets_in_handler();
    let first = from_now().start(sum.clone());
    eventually("the start is stored", async || sum.stored.lock().1.is_some()).await;
    first.stop().await;
    stream.append("20").close().await.unwrap();
    from_now().run(sum.clone()).await;
    assert_eq!(sum.stored.lock().0, 20);
}

#[tokio::test]
async fn a_handler_that_should_store_offsets_and_does_not_is_stopped() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    stream.append("1").await.unwrap();
    let (handler, _numbers) = forward();
    let exit = within("the end", consumer(&stream).offsets_in_handler().run(handler)).await;
    assert_matches!(exit, ConsumerExit::Failed(ConsumerError::NoStoredOffset));
}

#[tokio::test]
async fn typed_reads_skip_erased_messages() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    stream.append("[0,10,2000,30000,4,50]").close().await.unwrap();
    stream.erase(["message:1..message:4", "message:5"]).await.unwrap();
    assert_eq!(stream.read_json::<u32>("-1").await.unwrap().items, [0, 4]);
    let batches = stream.follow("-1", Live::Auto).json::<u32>();
    let numbers: Vec<u32> = batches.map_ok(|batch| batch.items).try_concat().await.unwrap();
    assert_eq!(numbers, [0, 4]);
    let many = bench.client.follow_many("-1").try_next().await.unwrap().unwrap();
    assert_eq!(many.updates[0].items::<u32>().unwrap(), [0, 4]);
}
