//! Consumers and workers as children, beside the embedded system that they read.

use std::assert_matches;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use streamkeeper::Streamkeeper;
use streamkeeper_client::consumer::{
    ConsumerError, ConsumerExit, ConsumerMonitor, ConsumerState, EndCause, StreamOffsets,
    WithoutOffsets,
};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{
    BatchHandler, Client, Consumer, ConsumerBuilder, DataBatch, OnError, ReadError, RequestError,
    Stream, StreamOffset, SubscriptionSpec,
};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_supervisor::{ChildSpec, DynamicSupervisor, StandardPolicy, Supervisor};
use streamkeeper_testkit::within;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// A sum in memory. It publishes its total.
#[derive(Clone, Default)]
pub(crate) struct Sum {
    total: u64,
    offset: Option<StreamOffset>,
    published: watch::Sender<u64>,
    pub(crate) begins_again: Arc<AtomicBool>,
    /// Whether the next batch fails, and stops the consumer.
    gives_up: Arc<AtomicBool>,
}

impl BatchHandler for Sum {
    type Error = BoxError;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, BoxError> {
        Ok(self.offset.clone())
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), BoxError> {
        if self.gives_up.swap(false, Ordering::Relaxed) {
            return Err("the connection is broken".into());
        }
        self.total += batch.items::<u64>()?.iter().sum::<u64>();
        self.offset = Some(batch.next_offset.clone());
        self.published.send_replace(self.total);
        Ok(())
    }

    async fn handle_lost_offset(
        &mut self,
        _: &ReadError,
    ) -> Result<Option<StreamOffset>, BoxError> {
        if !self.begins_again.load(Ordering::Relaxed) {
            return Ok(None);
        }
        self.total = 0;
        self.offset = None;
        Ok(Some(StreamOffset::beginning()))
    }

    async fn handle_error(&mut self, error: &ConsumerError) -> OnError {
        let is_bad_message = error.to_string().contains("invalid type");
        if is_bad_message { OnError::Reconnect } else { OnError::Stop }
    }
}

impl Sum {
    pub(crate) async fn reaches(&self, total: u64) {
        let mut published = self.published.subscribe();
        let reached = published.wait_for(|published| *published == total);
        tokio::time::timeout(2 * MINUTE, reached).await.expect("the total").unwrap();
    }

    /// A child that would be restarted after any exit, if its policy were asked.
    pub(crate) fn child(
        &self,
        stream: &Stream,
        options: fn(Builder) -> Builder,
    ) -> (ChildSpec, ConsumerMonitor) {
        let sum = self.clone();
        let stream = stream.clone();
        let (child, monitor) = Consumer::child_spec("sum", move || {
            (options(Consumer::builder(stream.clone())).offsets_in_handler(), sum.clone())
        });
        (child.policy(StandardPolicy::permanent()), monitor)
    }
}

pub(crate) type Builder = ConsumerBuilder<WithoutOffsets>;

pub(crate) async fn system() -> (Streamkeeper, Client) {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let service = StreamService::confined(keeper.clone(), HttpConfig::default());
    (keeper, Client::embedded(service).unwrap())
}

pub(crate) async fn create(client: &Client, data: &'static str) -> Stream {
    let stream = client.stream("scores");
    stream.create().content_type("application/json").data(data).await.unwrap();
    stream
}

pub(crate) async fn blocked(monitor: &ConsumerMonitor) -> ReadError {
    let state = monitor.wait_for(|state| matches!(state, ConsumerState::Blocked(_))).await;
    let ConsumerState::Blocked(error) = state else { panic!("{state:?}") };
    let ConsumerError::Read(error) = &*error else { panic!("{error}") };
    error.clone()
}

pub(crate) async fn end_of(monitor: &ConsumerMonitor) -> EndCause {
    let state = within("the end", monitor.wait_for(|_| false)).await;
    let ConsumerState::Ended(cause) = state else { panic!("{state:?}") };
    cause
}

async fn assert_no_restart(tree: &Supervisor) {
    sleep(2 * MINUTE).await;
    assert_eq!(tree.which_children().await[0].restarts, 0);
}

#[tokio::test(start_paused = true)]
async fn a_result_in_memory_is_built_again_after_each_crash() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "[10,20]").await;
    let sum = Sum::default();
    let tree = Supervisor::start_children([sum.child(&stream, |it| it).0]).await.unwrap();
    sum.reaches(30).await;
    assert!(tree.kill_child("sum").await);
    stream.append("40").await.unwrap();
    sum.reaches(70).await;
    sum.gives_up.store(true, Ordering::Relaxed);
    stream.append("5").await.unwrap();
    sum.reaches(75).await;
    assert_eq!(tree.which_children().await[0].restarts, 2);
    assert!(tree.shutdown(MINUTE).await.is_clean());
}

#[tokio::test(start_paused = true)]
async fn each_start_has_a_new_store_and_continues_at_its_offset() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1000").await;
    let sum = Sum::default();
    let starts = Arc::new(AtomicUsize::new(0));
    let counted = starts.clone();
    let handler = sum.clone();
    let (child, monitor) = Consumer::child_spec("sum", move || {
        counted.fetch_add(1, Ordering::Relaxed);
        let builder = Consumer::builder(client.stream("scores")).from("now");
        (builder.offsets(StreamOffsets::new(client.stream("offsets"))), handler.clone())
    });
    let tree = Supervisor::start_children([child]).await.unwrap();
    assert!(monitor.started().await);
    tree.terminate_child("sum").await.unwrap();
    assert_matches!(monitor.state(), ConsumerState::Down);
    stream.append("20").await.unwrap();
    tree.restart_child("sum").await.unwrap();
    sum.reaches(20).await;
    assert_eq!(starts.load(Ordering::Relaxed), 2);
    tree.shutdown(MINUTE).await;
    assert_matches!(end_of(&monitor).await, EndCause::Stopped);
}

#[tokio::test(start_paused = true)]
async fn a_child_waits_for_its_stream_only_until_it_has_an_offset_in_it() {
    for from in ["-1", "now"] {
        let (_keeper, client) = system().await;
        let sum = Sum::default();
        let handler = sum.clone();
        let source = client.clone();
        let (child, monitor) = Consumer::child_spec("sum", move || {
            let builder = Consumer::builder(source.stream("scores")).from(from);
            (builder.offsets(StreamOffsets::new(source.stream("offsets"))), handler.clone())
        });
        let tree = Supervisor::start_children([child]).await.unwrap();
        assert!(monitor.started().await);
        assert!(tree.kill_child("sum").await);
        sleep(MINUTE).await;
        assert_matches!(monitor.state(), ConsumerState::WaitingForStream);
        let stream = create(&client, "10").await;
        sum.reaches(10).await;

        tree.terminate_child("sum").await.unwrap();
        stream.delete().await.unwrap();
        tree.restart_child("sum").await.unwrap();
        assert_matches!(end_of(&monitor).await, EndCause::StreamDeleted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_was_trimmed_at_a_bad_message_waits_for_its_handlers_choice() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "10").await;
    let sum = Sum::default();
    let (child, monitor) = sum.child(&stream, |it| it);
    let tree = Supervisor::start_children([child]).await.unwrap();
    sum.reaches(10).await;
    stream.append(r#"["x",20,30]"#).await.unwrap();
    monitor.wait_for(|state| matches!(state, ConsumerState::Retrying(_))).await;
    stream.trim(StreamOffset::last(2)).await.unwrap();
    assert_matches!(blocked(&monitor).await, ReadError::Gone { .. });
    assert_no_restart(&tree).await;
    sum.begins_again.store(true, Ordering::Relaxed);
    sum.reaches(50).await;
    assert_matches!(monitor.state(), ConsumerState::Running);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_waits_for_its_stream_outlasts_a_deletion() {
    let (_keeper, client) = system().await;
    let sum = Sum::default();
    let (child, monitor) = sum.child(&client.stream("scores"), Builder::wait_for_stream);
    let tree = Supervisor::start_children([child]).await.unwrap();
    assert!(monitor.started().await);
    assert_matches!(monitor.state(), ConsumerState::WaitingForStream);
    let stream = create(&client, "10").await;
    sum.reaches(10).await;
    stream.delete().await.unwrap();
    assert_matches!(blocked(&monitor).await, ReadError::Deleted { .. });
    let stream = create(&client, "[1,2]").await;
    assert_no_restart(&tree).await;
    assert_matches!(blocked(&monitor).await, ReadError::Replaced { .. });
    sum.begins_again.store(true, Ordering::Relaxed);
    sum.reaches(3).await;
    stream.delete().await.unwrap();
    monitor.wait_for(|state| matches!(state, ConsumerState::WaitingForStream)).await;
    create(&client, "7").await;
    sum.reaches(7).await;
}

#[tokio::test(start_paused = true)]
async fn a_child_with_nothing_left_to_consume_ends_alone_whatever_its_policy() {
    for end in ["delete", "close", "shutdown"] {
        let (keeper, client) = system().await;
        let stream = create(&client, "10").await;
        let (pool, rooms) = DynamicSupervisor::child_spec("rooms");
        let tree = Supervisor::start_children([pool]).await.unwrap();
        let sum = Sum::default();
        let (child, monitor) = sum.child(&stream, |it| it);
        rooms.start_child(1, child).await.unwrap();
        sum.reaches(10).await;
        match end {
            "delete" => stream.delete().await.unwrap(),
            "close" => drop(stream.close().await.unwrap()),
            _ => drop(keeper.shutdown(MINUTE).await),
        }
        assert_matches!(
            (end, end_of(&monitor).await),
            ("delete", EndCause::StreamDeleted)
                | ("close", EndCause::StreamClosed)
                | ("shutdown", EndCause::SystemEnded)
        );
        assert_no_restart(&tree).await;
        assert_eq!(rooms.current().unwrap().count_children().await.total, 0, "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_from_now_receives_what_is_appended_after_it_has_started() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1000").await;
    let sum = Sum::default();
    let start =
        |stream| Consumer::builder(stream).from("now").offsets_in_handler().start(sum.clone());
    let consumer = start(stream.clone());
    assert!(consumer.started().await);
    stream.append("7").await.unwrap();
    sum.reaches(7).await;
    assert!(!start(client.stream("missing")).started().await);
}

#[tokio::test(start_paused = true)]
async fn an_embedded_client_has_batches_and_fails_at_once_after_the_end_of_its_system() {
    let (keeper, client) = system().await;
    let stream = create(&client, "1").await;
    assert_matches!(client.append_many([stream.append("2")]).await.unwrap()[..], [Ok(_)]);
    let consumer = Consumer::builder(stream.clone()).offsets_in_handler().start(Sum::default());
    assert!(consumer.started().await);
    let writer = stream.writer("w").linger(MINUTE).start().unwrap();
    writer.append("3").await.unwrap();
    keeper.shutdown(MINUTE).await;

    let began = Instant::now();
    let error = writer.flush().await.unwrap_err().to_string();
    assert!(error.contains("the embedded system has ended: it was shut down"), "{error}");
    let error = stream.append("4").await.unwrap_err();
    assert!(!error.is_retryable() && !error.outcome_unknown(), "{error}");
    assert_matches!(
        consumer.join().await,
        ConsumerExit::Failed(ConsumerError::Read(ReadError::Request(
            RequestError::SystemEnded { .. }
        )))
    );
    assert!(began.elapsed() < Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn a_worker_waits_for_its_subscription_outlasts_restarts_and_has_its_grace() {
    let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
    let client = Client::embedded(StreamService::open(keeper, HttpConfig::default())).unwrap();
    let jobs = client.subscription("jobs");
    let (sender, mut steps) = mpsc::unbounded_channel();
    let worker = jobs.worker("w").grace(Duration::from_secs(20));
    let child = worker.child_spec("worker", NonZeroUsize::MIN, async move |_, batch| {
        sender.send(format!("began {}", batch.text()?))?;
        sleep(Duration::from_secs(12)).await;
        Ok(sender.send("done".to_owned())?)
    });
    assert_eq!(child.shutdown.timeout(), Duration::from_secs(25));
    let tree = Supervisor::start_children([streams, child]).await.unwrap();
    sleep(2 * MINUTE).await;
    jobs.create(&SubscriptionSpec::workers().pattern("jobs/*")).await.unwrap();
    assert!(tree.kill_child("streams").await);
    sleep(MINUTE).await;
    client.stream("jobs/1").create().content_type("text/plain").data("a").await.unwrap();
    assert_eq!(steps.recv().await.unwrap(), "began a");
    assert_eq!(tree.which_children().await[1].restarts, 0);
    assert!(tree.shutdown(MINUTE).await.is_clean());
    assert_eq!(steps.try_recv().unwrap(), "done");
}
