//! A supervisor restarts and stops consumers and writers.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use streamkeeper_client::consumer::{ConsumerActor, ConsumerStart, MemoryOffsets};
use streamkeeper_client::{BatchHandler, Consumer, DataBatch, Stream, StreamOffset, WriterError};
use streamkeeper_supervisor::{
    ChildEvent, ChildSpec, ExitReason, NoObserver, Shutdown, StandardPolicy, Supervisor,
    SupervisorFlags,
};
use streamkeeper_testkit::{Log, eventually, within};
use tokio::sync::{Notify, mpsc};

use crate::kit::{Bench, Fault};

#[derive(Clone)]
struct PanicsOnce {
    up_to_date: Arc<Notify>,
    starts: Arc<AtomicUsize>,
    handled: mpsc::UnboundedSender<String>,
}

impl PanicsOnce {
    fn new() -> Self {
        let handled = mpsc::unbounded_channel().0;
        Self { up_to_date: Arc::default(), starts: Arc::default(), handled }
    }
}

impl BatchHandler for PanicsOnce {
    type Error = std::convert::Infallible;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), Self::Error> {
        let text = batch.text().unwrap().to_owned();
        if text.contains("two") && self.starts.load(Ordering::Relaxed) == 1 {
            panic!("a bug that a restart cures");
        }
        self.handled.send(text).unwrap();
        Ok(())
    }

    async fn handle_up_to_date(&mut self, _: &StreamOffset) -> Result<(), Self::Error> {
        self.up_to_date.notify_one();
        Ok(())
    }
}

/// A child with a new store in memory for each start, as a first program has it.
fn consumer(stream: &Stream, from: &'static str, handler: PanicsOnce) -> ChildSpec {
    let stream = stream.clone();
    let start = ConsumerStart::new(move || {
        handler.starts.fetch_add(1, Ordering::Relaxed);
        let builder = Consumer::builder(stream.clone()).from(from);
        (builder.offsets(MemoryOffsets::default()), handler.clone())
    });
    let make = move || (ConsumerActor::default(), start.clone());
    ChildSpec::actor("consumer", StandardPolicy::transient(), make)
}

#[tokio::test]
async fn offsets_in_memory_survive_a_restart() {
    let bench = Bench::start().await;
    for (from, words) in [("-1", ["one", "two"]), ("now", ["two", "three"])] {
        let stream = bench.stream(from, "text/plain").await;
        let (sender, mut handled) = mpsc::unbounded_channel();
        let handler = PanicsOnce { handled: sender, ..PanicsOnce::new() };
        let supervisor = supervise(consumer(&stream, from, handler.clone())).await;
        handler.up_to_date.notified().await;
        for word in words {
            stream.append(word).await.unwrap();
            assert_eq!(within(word, handled.recv()).await.unwrap(), word);
        }
        assert_eq!(handler.starts.load(Ordering::Relaxed), 2);
        supervisor.shutdown(Duration::from_secs(5)).await;
    }
}

#[tokio::test]
async fn offsets_in_memory_end_with_their_stream() {
    let bench = Bench::start().await;
    let stream = bench.stream("orders", "text/plain").await;
    let (sender, mut handled) = mpsc::unbounded_channel();
    let handler = PanicsOnce { handled: sender, ..PanicsOnce::new() };
    let followed = stream.clone();
    let start = ConsumerStart::new(move || {
        let builder = Consumer::builder(followed.clone()).wait_for_stream();
        (builder.offsets(MemoryOffsets::default()), handler.clone())
    });
    let make = move || (ConsumerActor::default(), start.clone());
    let supervisor =
        supervise(ChildSpec::actor("consumer", StandardPolicy::transient(), make)).await;
    for word in ["first", "successor"] {
        bench.stream("orders", "text/plain").await.append(word).await.unwrap();
        assert_eq!(within(word, handled.recv()).await.unwrap(), word);
        stream.delete().await.unwrap();
    }
    assert!(supervisor.shutdown(Duration::from_secs(5)).await.is_clean());
}

#[tokio::test]
async fn a_restart_with_another_stream_uses_that_streams_offsets() {
    let bench = Bench::start().await;
    let first = bench.stream("a", "text/plain").await;
    let second = bench.stream("b", "text/plain").await;
    first.append("one").await.unwrap();
    second.append("other").await.unwrap();
    let (sender, mut handled) = mpsc::unbounded_channel();
    let handler = PanicsOnce { handled: sender, ..PanicsOnce::new() };
    let streams = [first.clone(), second];
    let start = ConsumerStart::new(move || {
        let stream = &streams[handler.starts.fetch_add(1, Ordering::Relaxed).min(1)];
        (Consumer::builder(stream.clone()).offsets(MemoryOffsets::default()), handler.clone())
    });
    let make = move || (ConsumerActor::default(), start.clone());
    let supervisor =
        supervise(ChildSpec::actor("consumer", StandardPolicy::transient(), make)).await;
    assert_eq!(within("one", handled.recv()).await.unwrap(), "one");
    first.append("two").await.unwrap();
    assert_eq!(within("other", handled.recv()).await.unwrap(), "other");
    supervisor.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn a_supervisor_learns_that_its_consumer_has_failed_and_not_panicked() {
    let bench = Bench::start().await;
    let missing = bench.client.stream("missing");
    let supervisor = supervise(consumer(&missing, "-1", PanicsOnce::new())).await;
    let ended = format!("{:?}", within("the end", supervisor.stopped()).await);
    assert!(ended.contains("does not exist") && !ended.contains("anicked"), "{ended}");
}

#[tokio::test]
async fn a_writer_outlasts_a_panic_and_sends_its_items_at_a_shutdown() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let sends = AtomicUsize::new(0);
    let builder = stream.writer("w").linger(Duration::from_secs(3600)).on_send(move |_, _, _| {
        assert!(sends.fetch_add(1, Ordering::Relaxed) > 0, "a bug that a restart cures");
    });
    let (child, writer) = builder.child_spec("writer").unwrap();
    let receipt = writer.append_acked("one,").await.unwrap();
    let supervisor = supervise(child).await;
    writer.flush().await.unwrap();
    assert!(!receipt.await.unwrap().duplicate);
    assert_eq!(supervisor.which_children().await[0].restarts, 1);

    writer.append("two").await.unwrap();
    assert!(supervisor.shutdown(Duration::from_secs(60)).await.is_clean());
    assert_eq!(bench.content("a").await, "one,two");
    eventually("the writer has ended", async || writer.append("late").await.is_err()).await;
}

#[tokio::test]
async fn items_that_a_shutdown_leaves_unconfirmed_fail() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[Fault::Hold(Arc::new(Notify::new()))]);
    let (child, writer) = stream.writer("w").epoch(0).child_spec("writer").unwrap();
    let supervisor = supervise(child.shutdown(Shutdown::BrutalKill)).await;
    let sent = writer.append_acked("1").await.unwrap();
    eventually("the batch is sent", async || bench.proxy.seen("POST") == 1).await;
    let queued = writer.append_acked("2").await.unwrap();
    supervisor.shutdown(Duration::from_secs(60)).await;
    for (receipt, is_in_doubt) in [(sent, true), (queued, false)] {
        let error = within("the receipt", receipt).await.unwrap_err();
        assert_matches!(error, WriterError::SupervisorEnded { .. });
        assert_eq!(error.outcome_unknown(), is_in_doubt);
    }
}

#[tokio::test]
async fn a_refused_writer_fails_its_child_and_leaves_the_supervisor_running() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let (child, writer) = stream.writer("w").child_spec("writer").unwrap();
    let (sender, mut exits) = mpsc::unbounded_channel();
    let observer = Arc::new(move |event: &ChildEvent<_>| {
        if let ChildEvent::Exited { reason, .. } = event {
            sender.send(reason.clone()).unwrap();
        }
    });
    let flags = SupervisorFlags::default();
    let supervisor = Supervisor::start(flags, vec![child], observer, None).await.unwrap();
    writer.append("one").await.unwrap();
    writer.flush().await.unwrap();
    bench.replace("a", "other").await;
    writer.append("lost").await.unwrap();
    let exit = within("the exit", exits.recv()).await.unwrap();
    assert_matches!(exit, ExitReason::Failed(why) if why.contains("the writer has failed"));
    assert!(supervisor.shutdown(Duration::from_secs(60)).await.is_clean());
    assert_matches!(exits.try_recv(), Err(_), "the child was restarted");
}

#[tokio::test]
async fn a_dropped_writer_logs_its_failure_and_the_number_of_its_items() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.close().await.unwrap();
    let log = Log::of_this_thread();
    let writer = stream.writer("w").linger(Duration::from_secs(3600)).start().unwrap();
    for item in ["1", "2", "3"] {
        writer.append(item).await.unwrap();
    }
    drop(writer);
    let is_report = |line: &String| line.contains("unconfirmed=3") && line.contains("closed");
    eventually("the loss is logged", async || log.warnings().iter().any(is_report)).await;
}

#[test]
fn a_writer_logs_the_items_that_the_end_of_its_runtime_loses() {
    let log = Log::of_this_thread();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        stream.writer("w").start().unwrap().append("lost").await.unwrap();
    });
    drop(runtime);
    assert!(log.warnings().iter().any(|line| line.contains("unconfirmed=1")));
}

async fn supervise(child: ChildSpec) -> Supervisor {
    let flags = SupervisorFlags::default();
    Supervisor::start(flags, vec![child], Arc::new(NoObserver), None).await.unwrap()
}
