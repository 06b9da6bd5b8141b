//! Supervised consumers that lose their offset, end, or are quarantined, and how they continue.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_client::consumer::{ConsumerMonitor, ConsumerState, EndCause, FileOffsets};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{BatchHandler, Consumer, DataBatch, ReadError, Stream, StreamOffset};
use streamkeeper_supervisor::{
    ChildSpec, DynamicSupervisor, Incident, StandardPolicy, Supervisor, Verdict,
};
use streamkeeper_testkit::{eventually, within};
use tokio::time::sleep;

use crate::supervised_readers::{MINUTE, Sum, blocked, create, end_of, system};

/// A handler whose clones share their state.
#[derive(Clone, Default)]
struct Shared(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    messages: Vec<u64>,
    offset: Option<StreamOffset>,
    /// Whether `stored_offset` leaves the offset to a store.
    has_store: bool,
    /// The result of `handle_lost_offset`.
    choice: Option<StreamOffset>,
    lost_offsets: usize,
    panics: bool,
}

impl BatchHandler for Shared {
    type Error = BoxError;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, BoxError> {
        let state = self.0.lock();
        Ok(state.offset.clone().filter(|_| !state.has_store))
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), BoxError> {
        let mut state = self.0.lock();
        assert!(!state.panics, "a bug in the handler");
        state.messages.extend(batch.items::<u64>()?);
        state.offset = Some(batch.next_offset.clone());
        Ok(())
    }

    async fn handle_lost_offset(
        &mut self,
        _: &ReadError,
    ) -> Result<Option<StreamOffset>, BoxError> {
        let mut state = self.0.lock();
        state.lost_offsets += 1;
        Ok(state.choice.clone())
    }
}

impl Shared {
    fn child(&self, stream: &Stream) -> (ChildSpec, ConsumerMonitor) {
        let handler = self.clone();
        let stream = stream.clone();
        Consumer::child_spec("scores", move || {
            (Consumer::builder(stream.clone()).offsets_in_handler(), handler.clone())
        })
    }
}

#[tokio::test(start_paused = true)]
async fn the_handler_decides_whether_its_child_outlasts_a_deletion() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "10").await;
    let sum = Sum::default();
    sum.begins_again.store(true, Ordering::Relaxed);
    let (child, monitor) = sum.child(&stream, |it| it);
    let tree = Supervisor::start_children([child]).await.unwrap();
    sum.reaches(10).await;

    stream.delete().await.unwrap();
    create(&client, "7").await;
    sum.reaches(7).await;

    stream.delete().await.unwrap();
    sleep(MINUTE).await;
    assert_matches!(monitor.state(), ConsumerState::WaitingForStream);
    assert!(tree.kill_child("sum").await);
    sleep(MINUTE).await;
    create(&client, "8").await;
    sum.reaches(8).await;

    sum.begins_again.store(false, Ordering::Relaxed);
    stream.delete().await.unwrap();
    assert_matches!(end_of(&monitor).await, EndCause::StreamDeleted);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_choice_of_the_handler_blocks_the_consumer() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1").await;
    let handler = Shared::default();
    handler.0.lock().offset = Some("lost".into());
    handler.0.lock().choice = Some("invalid".into());
    let (child, monitor) = handler.child(&stream);
    let _tree = Supervisor::start_children([child]).await.unwrap();
    sleep(10 * MINUTE).await;
    assert_matches!(monitor.state(), ConsumerState::Blocked(_));
    assert_matches!(handler.0.lock().lost_offsets, 2..100);
    handler.0.lock().choice = Some(StreamOffset::beginning());
    sleep(MINUTE).await;
    assert_eq!(handler.0.lock().messages, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_blocked_consumer_continues_after_its_handlers_offset_is_cleared() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1").await;
    let handler = Shared::default();
    handler.0.lock().offset = Some(stream.read("-1").await.unwrap().next_offset);
    stream.delete().await.unwrap();
    create(&client, "7").await;
    let (child, monitor) = handler.child(&stream);
    let _tree = Supervisor::start_children([child]).await.unwrap();
    sleep(2 * MINUTE).await;
    assert_matches!(blocked(&monitor).await, ReadError::Replaced { .. });
    handler.0.lock().offset = None;
    sleep(MINUTE).await;
    assert_eq!(handler.0.lock().messages, [7]);
    assert_matches!(monitor.state(), ConsumerState::Running);
}

#[tokio::test]
async fn a_blocked_consumer_continues_after_its_store_is_cleared() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1").await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("offset");
    std::fs::write(&file, format!("{}\n", stream.read("-1").await.unwrap().next_offset)).unwrap();
    stream.delete().await.unwrap();
    create(&client, "7").await;
    let handler = Shared::default();
    handler.0.lock().has_store = true;
    let shared = handler.clone();
    let path = file.clone();
    let (child, monitor) = Consumer::child_spec("scores", move || {
        let pause = Duration::from_millis(2);
        let builder = Consumer::builder(stream.clone()).backoff(pause, pause);
        (builder.offsets(FileOffsets::new(path.clone())), shared.clone())
    });
    let _tree = Supervisor::start_children([child]).await.unwrap();
    eventually("several checks", async || handler.0.lock().lost_offsets > 3).await;
    assert_matches!(blocked(&monitor).await, ReadError::Replaced { .. });
    assert!(handler.0.lock().messages.is_empty());
    std::fs::remove_file(file).unwrap();
    eventually("the new stream", async || handler.0.lock().messages == [7]).await;
}

#[tokio::test(start_paused = true)]
async fn started_returns_for_a_quarantined_consumer() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1").await;
    let (pool, rooms) = DynamicSupervisor::child_spec("rooms");
    let _tree = Supervisor::start_children([pool]).await.unwrap();
    let handler = Shared::default();
    handler.0.lock().panics = true;
    let (child, monitor) = handler.child(&stream);
    rooms.start_child(1, child).await.unwrap();
    // The consumer fixes its start just before it crashes, so both results are right.
    within("the first result", monitor.started()).await;
    sleep(MINUTE).await;
    let rooms = rooms.current().unwrap();
    assert_eq!(rooms.count_quarantined(), 1);
    assert!(!within("the result in quarantine", monitor.started()).await);
    handler.0.lock().panics = false;
    rooms.lift_quarantine(&1).await.unwrap();
    assert!(monitor.started().await);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_with_a_higher_limit_is_still_quarantined() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1").await;
    let (pool, rooms) = DynamicSupervisor::child_spec("rooms");
    let _tree = Supervisor::start_children([pool]).await.unwrap();
    let handler = Shared::default();
    handler.0.lock().panics = true;
    let policy = StandardPolicy::transient().intensity(20, MINUTE);
    rooms.start_child(1, handler.child(&stream).0.policy(policy)).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(rooms.current().unwrap().count_quarantined(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_key_of_an_ended_consumer_is_free() {
    let (_keeper, client) = system().await;
    let (pool, rooms) = DynamicSupervisor::child_spec("rooms");
    let _tree = Supervisor::start_children([pool]).await.unwrap();
    for round in 0..300 {
        let stream = create(&client, "1").await;
        let (child, monitor) = Shared::default().child(&stream);
        rooms.start_child(0, child).await.unwrap();
        assert!(monitor.started().await);
        stream.delete().await.unwrap();
        monitor.wait_for(|state| matches!(state, ConsumerState::Ended(_))).await;
        let successor = ChildSpec::task("idle", StandardPolicy::transient(), async |context| {
            context.drain_requested().await;
            Ok(())
        });
        assert_matches!(rooms.start_child(0, successor).await, Ok(_), "round {round}");
        rooms.current().unwrap().terminate_child(&0).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_escalation_is_told_apart_from_the_stop_of_its_siblings() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "1").await;
    let (pool, rooms) = DynamicSupervisor::child_spec("rooms");
    let _tree = Supervisor::start_children([pool]).await.unwrap();
    let healthy = rooms.find_or_start(1, Shared::default().child(&stream)).await.unwrap();
    let (second, unused) = Shared::default().child(&stream);
    let found = rooms.find_or_start(1, (second, unused.clone())).await.unwrap();
    assert!(found.started().await);
    assert_matches!(end_of(&unused).await, EndCause::NotStarted);

    let handler = Shared::default();
    handler.0.lock().panics = true;
    let (child, faulty) = handler.child(&stream);
    rooms.start_child(2, child.policy(|_: &Incident<'_>| Verdict::Escalate)).await.unwrap();
    assert_matches!(end_of(&faulty).await, EndCause::Panicked(why) if why == "a bug in the handler");
    assert_matches!(end_of(&healthy).await, EndCause::Stopped);
}
