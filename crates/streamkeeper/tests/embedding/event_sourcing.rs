//! Typed loading, appends that depend on the history, and projections.

use std::assert_matches;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::storage::StorageError;
use streamkeeper::supervisor::Supervisor;
use streamkeeper::{
    AppendRequest, CreateRequest, DecideError, EraseRequest, LoadError, Offset, ProgressError,
    Projection, ProjectionError, ReadError, ReadFrom, StreamName, Streamkeeper,
};
use streamkeeper_testkit::rig;
use tokio::time::{Instant, sleep};

use crate::kit::*;
use crate::owners::supervise;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const MINUTE: Duration = Duration::from_secs(60);

async fn put(keeper: &Streamkeeper, name: &str, events: &str) {
    keeper.create(name, CreateRequest::json()).await.unwrap();
    keeper.append(name, AppendRequest::json(events.to_owned())).await.unwrap();
}

async fn erase(keeper: &Streamkeeper, name: &str, number: u64) {
    let message = keeper.find_message(name, number).await.unwrap();
    keeper.erase(name, EraseRequest::new().message(message)).await.unwrap();
}

/// Creates a stream that has dropped its first event, and still contains the event 2.
async fn put_trimmed(keeper: &Streamkeeper, name: &str) {
    keeper.create(name, CreateRequest { content_type: json(), ..keeping(1) }).await.unwrap();
    for event in ["1", "2"] {
        keeper.append(name, AppendRequest::json(event)).await.unwrap();
    }
    compacted(keeper).await;
}

#[tokio::test(start_paused = true)]
async fn a_decision_fails_on_erased_messages_unless_it_accepts_them() {
    let keeper = keeper(&Scripted::new()).await;
    put(&keeper, "s", "[100, -70]").await;
    erase(&keeper, "s", 1).await;
    let withdraw = |history: &[i64]| if history == [100] { Ok(vec![-60]) } else { Err("too low") };
    let error = keeper.append_decided("s", withdraw).await.unwrap_err();
    assert!(matches!(error, DecideError::Erased) && !error.is_retryable(), "{error}");
    assert_eq!(keeper.load::<i64>("s").await.unwrap().items, [100]);

    keeper.append_decided_skipping_erased("s", withdraw).await.unwrap();
    assert_eq!(keeper.load::<i64>("s").await.unwrap().items, [100, -60]);
}

#[tokio::test(start_paused = true)]
async fn a_load_skips_erased_messages_and_refuses_an_incomplete_history() {
    let keeper = keeper(&Scripted::new()).await;
    put(&keeper, "s", "[0, 20, 300, 4000, 50000, 6]").await;
    for number in 1..=4 {
        erase(&keeper, "s", number).await;
    }
    let loaded = keeper.load::<u64>("s").await.unwrap();
    assert_eq!((loaded.items, loaded.erased), (vec![0, 6], 4));
    assert_eq!(loaded.next_offset, keeper.metadata("s").await.unwrap().next_offset);

    put(&keeper, "s", r#""text""#).await;
    let error = keeper.load::<u64>("s").await.unwrap_err();
    assert_matches!(error, LoadError::Invalid { offset, .. } if offset == loaded.next_offset);

    put_trimmed(&keeper, "trimmed").await;
    let error = keeper.load::<u64>("trimmed").await.unwrap_err();
    assert_matches!(error, LoadError::Read(ReadError::Trimmed(_)));
    assert_eq!(keeper.load_from::<u64>("trimmed", ReadFrom::Start).await.unwrap().items, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_load_returns_a_history_of_several_pages() {
    let keeper = keeper(&Scripted::new()).await;
    let event = "x".repeat(600 << 10);
    for _ in 0..3 {
        put(&keeper, "s", &format!("\"{event}\"")).await;
    }
    assert!(keeper.load::<String>("s").await.unwrap().items == [event.as_str(); 3]);
}

#[tokio::test(start_paused = true)]
async fn competing_decisions_each_see_the_whole_history() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    keeper.create("s", CreateRequest::json()).await.unwrap();
    storage.script(|_| Fault::After(Duration::from_millis(5)));
    let count = |history: &[usize]| match history.len() {
        6.. => Err("full"),
        next => Ok(vec![next]),
    };
    let results = join_all((0..8).map(|_| keeper.append_decided("s", count))).await;
    let refused = results.iter().filter(|it| matches!(it, Err(DecideError::Refused("full"))));
    assert_eq!(refused.count(), 2);
    assert_eq!(keeper.load::<usize>("s").await.unwrap().items, [0, 1, 2, 3, 4, 5]);

    storage.script(|_| Fault::LoseAck(StorageError::Unavailable("lost".into())));
    let lost = keeper.append_decided("s", |_| Ok::<_, String>(vec![6])).await.unwrap_err();
    assert!(lost.is_retryable() && lost.outcome_unknown());
}

#[tokio::test(start_paused = true)]
async fn competing_decisions_take_turns_even_beside_one_that_is_no_longer_polled() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    keeper.create("s", CreateRequest::json()).await.unwrap();
    storage.script(|_| Fault::After(Duration::from_millis(1)));
    let decisions = AtomicUsize::new(0);
    let count = |history: &[usize]| {
        decisions.fetch_add(1, Ordering::Relaxed);
        Ok::<_, String>(vec![history.len()])
    };
    let compete = async |writers| {
        let results = join_all((0..writers).map(|_| keeper.append_decided("s", count))).await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
    };
    compete(200).await;
    assert!(decisions.swap(0, Ordering::Relaxed) <= 400);

    // The second of these has the turn when it makes the third decision.
    let mut abandoned = Box::pin(compete(2));
    while decisions.load(Ordering::Relaxed) < 3 {
        assert!(abandoned.as_mut().now_or_never().is_none());
        sleep(Duration::from_millis(1)).await;
    }
    compete(3).await;
    assert_eq!(keeper.load::<usize>("s").await.unwrap().items, Vec::from_iter(0..205));
}

#[tokio::test(start_paused = true)]
async fn a_load_returns_the_floats_that_were_appended() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let floats: Vec<f64> = (1..1000).map(|number| f64::from(number).sqrt() * 1e-3).collect();
    put(&keeper, "s", &serde_json::to_string(&floats).unwrap()).await;
    assert_eq!(keeper.load::<f64>("s").await.unwrap().items, floats);
}

#[tokio::test(start_paused = true)]
async fn a_decision_that_could_not_be_loaded_again_is_not_appended() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("s", CreateRequest::json()).await.unwrap();
    let decided = keeper.append_decided("s", |_| Ok::<_, String>(vec![1.0, f64::NAN])).await;
    assert_matches!(decided, Err(DecideError::Serialize(_)));
    assert!(keeper.load::<f64>("s").await.unwrap().items.is_empty());
}

/// A projection that adds up the events of each stream.
#[derive(Clone, Default)]
struct Sums(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    rows: BTreeMap<String, (u64, Offset)>,
    problems: Vec<(String, ProjectionError)>,
    /// Every second commit succeeds, but loses its reply. The others are refused.
    is_unreliable: bool,
    commits: u64,
    can_forget: bool,
    instances: usize,
}

impl Sums {
    async fn start(&self, keeper: &Streamkeeper) -> Supervisor {
        let sums = self.clone();
        supervise(vec![keeper.projection("sums", "s/", move || Ok(sums.clone()))]).await
    }

    /// Returns the sums after a minute.
    async fn settled(&self) -> Vec<u64> {
        sleep(MINUTE).await;
        self.0.lock().rows.values().map(|(sum, _)| *sum).collect()
    }

    fn take_problems(&self) -> Vec<(String, ProjectionError)> {
        std::mem::take(&mut self.0.lock().problems)
    }
}

impl Projection for Sums {
    type Event = u64;

    async fn offset(&mut self, name: &StreamName) -> Outcome<Option<Offset>> {
        Ok(self.0.lock().rows.get(name.as_str()).map(|(_, offset)| *offset))
    }

    async fn apply(&mut self, name: &StreamName, events: Vec<u64>, next: Offset) -> Outcome {
        sleep(Duration::from_millis(1)).await;
        let mut table = self.0.lock();
        table.commits += 1;
        if table.is_unreliable && table.commits.is_multiple_of(2) {
            return Err("refused".into());
        }
        let row = table.rows.entry(name.to_string()).or_default();
        *row = (row.0 + events.iter().sum::<u64>(), next);
        if table.is_unreliable { Err("the reply was lost".into()) } else { Ok(()) }
    }

    async fn forget(&mut self, name: &StreamName) -> Outcome {
        let mut table = self.0.lock();
        if table.can_forget {
            table.rows.remove(name.as_str());
        }
        Ok(())
    }

    fn instances(&self) -> usize {
        self.0.lock().instances
    }

    fn report(&mut self, name: &StreamName, problem: ProjectionError) -> Outcome {
        self.0.lock().problems.push((name.to_string(), problem));
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_projection_applies_each_event_once_despite_kills_and_failed_commits() {
    for (is_unreliable, instances) in [(false, 1), (true, 1), (true, 3)] {
        let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
        let sums = Sums::default();
        sums.0.lock().is_unreliable = is_unreliable;
        sums.0.lock().instances = instances;
        // Separate trees: the projection starts first, and is not restarted with the system.
        let projection = sums.start(&keeper).await;
        let system = supervise(vec![streams]).await;
        for event in 1..=60 {
            put(&keeper, &format!("s/{}", event % 2), &event.to_string()).await;
            sleep(Duration::from_millis(event % 3)).await;
            match event % 10 {
                3 => assert!(projection.kill_child("sums").await),
                7 => assert!(system.kill_child("streams").await),
                _ => continue,
            }
            sleep(MINUTE).await;
        }
        assert_eq!(sums.settled().await, [930, 900]);
        assert!(projection.shutdown(MINUTE).await.is_clean());
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_event_blocks_only_its_stream_until_it_is_erased() {
    let keeper = keeper(&Scripted::new()).await;
    put(&keeper, "s/1", r#"[1, "invalid"]"#).await;
    let sums = Sums::default();
    let _tree = sums.start(&keeper).await;
    for _ in 0..100 {
        put(&keeper, "s/1", "1").await;
        put(&keeper, "s/2", "2").await;
        settle().await;
    }
    assert_eq!(sums.settled().await, [1, 200]);
    let problems = sums.take_problems();
    assert!((10..40).contains(&problems.len()), "the retries back off: {}", problems.len());
    for (name, problem) in problems {
        assert!(
            name == "s/1" && matches!(problem, ProjectionError::Load(LoadError::Invalid { .. }))
        );
    }
    erase(&keeper, "s/1", 1).await;
    assert_eq!(sums.settled().await, [101, 200]);
}

#[tokio::test(start_paused = true)]
async fn a_projection_reports_dropped_events_and_an_outage_and_continues() {
    let storage = Scripted::new();
    let first = keeper(&storage).await;
    put_trimmed(&first, "s/1").await;
    put(&first, "s/2", "5").await;
    first.shutdown(MINUTE).await;
    let keeper = keeper(&storage).await;
    storage.fail_loads("s/2", u64::MAX);
    let sums = Sums::default();
    let _tree = sums.start(&keeper).await;
    assert_eq!(sums.settled().await, [2]);
    storage.fail_loads("s/2", 0);
    assert_eq!(sums.settled().await, [2, 5]);

    let mut problems = sums.take_problems();
    problems.sort_by(|first, second| first.0.cmp(&second.0));
    let is_expected =
        matches!(problems[..], [(_, ProjectionError::Trimmed(_)), (_, ProjectionError::Load(_))]);
    assert!(is_expected, "{problems:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_stream_with_an_old_name_is_projected_only_after_the_old_one_is_forgotten() {
    let keeper = keeper(&Scripted::new()).await;
    let sums = Sums::default();
    let _tree = sums.start(&keeper).await;
    put(&keeper, "s/1", "1").await;
    assert_eq!(sums.settled().await, [1]);
    keeper.delete("s/1").await.unwrap();
    put(&keeper, "s/1", "[20, 30]").await;
    assert_eq!(sums.settled().await, [1]);
    assert_matches!(sums.take_problems()[0], (_, ProjectionError::Stale));

    sums.0.lock().can_forget = true;
    assert_eq!(sums.settled().await, [50]);
    keeper.delete("s/1").await.unwrap();
    assert_eq!(sums.settled().await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_projection_outlasts_an_outage_at_its_start_and_tells_its_supervisor_of_a_long_one() {
    for (outage, restarts) in [(MINUTE / 2, 0), (10 * MINUTE, 9)] {
        let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
        let sums = Sums::default();
        let opened = sums.clone();
        let end = Instant::now() + outage;
        let open =
            move || if Instant::now() < end { Err("down".into()) } else { Ok(opened.clone()) };
        let tree = supervise(vec![streams, keeper.projection("sums", "s/*", open)]).await;
        put(&keeper, "s/1", "7").await;
        sleep(outage).await;
        assert_eq!(sums.settled().await, [7]);
        assert_eq!(tree.which_children().await[1].restarts, restarts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_projection_forgets_a_stream_that_is_deleted_before_its_turn() {
    let keeper = keeper(&Scripted::new()).await;
    let sums = Sums::default();
    sums.0.lock().can_forget = true;
    put(&keeper, "s/1", "1").await;
    let tail = keeper.metadata("s/1").await.unwrap().next_offset;
    sums.0.lock().rows.insert("s/1".into(), (1, tail));
    let opened = sums.clone();
    let end = Instant::now() + MINUTE / 2;
    let open = move || if Instant::now() < end { Err("down".into()) } else { Ok(opened.clone()) };
    let _tree = supervise(vec![keeper.projection("sums", "s/", open)]).await;
    keeper.delete("s/1").await.unwrap();
    assert_eq!(sums.settled().await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_caller_waits_until_its_event_is_applied() {
    let keeper = keeper(&Scripted::new()).await;
    let sums = Sums::default();
    sums.0.lock().is_unreliable = true;
    let opened = sums.clone();
    let (child, progress) =
        keeper.projection_with_progress("sums", "s/", move || Ok(opened.clone()));
    let tree = supervise(vec![child]).await;
    let append = async |events: &str| {
        put(&keeper, "s/1", events).await;
        keeper.metadata("s/1").await.unwrap().next_offset
    };
    let mut tail = Offset::ZERO;
    for total in 1..=5 {
        tail = append("1").await;
        if total == 3 {
            assert!(tree.kill_child("sums").await);
        }
        progress.reached("s/1", tail, MINUTE).await.unwrap();
        assert_eq!(sums.0.lock().rows["s/1"].0, total);
    }
    let other = progress.reached("other", tail, MINUTE).await;
    assert_matches!(other, Err(ProgressError::OtherPrefix));

    // The stored offset is beyond the new tail, but belongs to the deleted stream.
    keeper.delete("s/1").await.unwrap();
    let deleted = progress.reached("s/1", tail, MINUTE).await;
    assert_matches!(deleted, Err(ProgressError::Read(ReadError::NotFound)));
    let tail = append("1").await;
    let stale = progress.reached("s/1", tail, MINUTE).await;
    assert_matches!(stale, Err(ProgressError::TimedOut));
    let (ended, _) =
        tokio::join!(progress.reached("s/1", tail, Duration::MAX), tree.shutdown(MINUTE));
    assert_matches!(ended, Err(ProgressError::Ended));
}

#[tokio::test(start_paused = true)]
async fn several_instances_follow_streams_that_are_replaced_during_their_calls() {
    let keeper = keeper(&Scripted::new()).await;
    let sums = Sums::default();
    sums.0.lock().can_forget = true;
    sums.0.lock().instances = 3;
    let _tree = sums.start(&keeper).await;
    let mut random = StdRng::seed_from_u64(rig::seed());
    let mut expected = BTreeMap::<String, u64>::new();
    for step in 0..600 {
        let name = format!("s/{}", random.random_range(0..4));
        if random.random_ratio(1, 4) && expected.remove(&name).is_some() {
            keeper.delete(&name).await.unwrap();
        } else {
            put(&keeper, &name, &step.to_string()).await;
            *expected.entry(name).or_default() += step;
        }
        if random.random_ratio(1, 3) {
            sleep(Duration::from_millis(1)).await;
        }
        if step % 20 == 19 {
            assert_eq!(sums.settled().await, Vec::from_iter(expected.values().copied()), "{step}");
        }
    }
}
