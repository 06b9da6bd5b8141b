//! Supervision events, as listeners, the log and the counters receive them.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use metrics::{Counter, CounterFn, Gauge, Histogram, Key, KeyName, Metadata, SharedString, Unit};
use parking_lot::Mutex;
use streamkeeper::storage::StorageError;
use streamkeeper::supervisor::{ExitReason, StandardPolicy};
use streamkeeper::{
    EVENT_BACKLOG, Events, Streamkeeper, SupervisionEvent, SupervisionEvent as Event, SystemConfig,
};
use streamkeeper_testkit::Log;
use tokio::time::timeout;

use crate::kit::*;

/// Returns the events so far.
async fn drain(events: &mut Events) -> Vec<SupervisionEvent> {
    let mut received = Vec::new();
    // With paused time, this waits until the system is idle.
    while let Ok(Some(event)) = timeout(Duration::from_millis(1), events.next()).await {
        received.push(event);
    }
    received
}

/// Describes an event in one or two words.
fn word(event: &SupervisionEvent) -> String {
    let name = event.name().map_or("", |name| name.as_str());
    let what = match event {
        Event::Started { .. } => "started".into(),
        Event::Crashed { cause, .. } => format!("crashed {}", cause.kind()),
        Event::Restarting { restarts, .. } => format!("restarting {restarts}"),
        Event::Quarantined { reason, .. } => format!("quarantined {}", reason.kind()),
        Event::CrashReported { report, .. } => format!("reported {}", report.verdict),
        Event::Released { .. } => "released".into(),
        Event::Dormant { .. } => "dormant".into(),
        Event::Woken { .. } => "woken".into(),
        Event::Stopped { .. } => "stopped".into(),
        other => format!("{other:?}"),
    };
    format!("{name} {what}")
}

async fn words(events: &mut Events) -> Vec<String> {
    drain(events).await.iter().map(word).collect()
}

#[tokio::test(start_paused = true)]
async fn a_life_cycle_with_a_crash_a_quarantine_and_a_deletion() {
    let storage = Scripted::new();
    let policy = StandardPolicy::transient().intensity(1, Duration::from_secs(60));
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).policy(policy);
    let keeper = builder.start().await.unwrap();
    let mut events = keeper.events();
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    assert_eq!(words(&mut events).await, ["s started"]);

    storage.script(|_| Fault::Panic);
    assert!(keeper.append(&s, message("x")).await.is_err());
    settle().await;
    assert_eq!(
        words(&mut events).await,
        ["s crashed panicked", "s restarting 1", "s reported restart", "s started"]
    );

    storage.script(|_| Fault::Refuse(StorageError::Corrupt("scripted".into())));
    assert!(keeper.append(&s, message("x")).await.is_err());
    settle().await;
    assert_eq!(
        words(&mut events).await,
        ["s crashed failed", "s quarantined failed", "s reported quarantine"]
    );

    storage.calm();
    keeper.lift_quarantine(&s).await.unwrap();
    keeper.delete(&s).await.unwrap();
    settle().await;
    assert_eq!(words(&mut events).await, ["s released", "s started", "s stopped"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_restart_is_a_crash_too() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let mut events = keeper.events();
    storage.script(when("s", "append", Fault::Panic));
    storage.corrupt_loads(&s, 1);
    assert!(keeper.append(&s, message("x")).await.is_err());
    tokio::time::sleep(Duration::from_secs(1)).await;
    let causes: Vec<_> = drain(&mut events)
        .await
        .into_iter()
        .filter_map(|event| match event {
            Event::Crashed { cause, .. } => Some(cause),
            _ => None,
        })
        .collect();
    assert_matches!(&causes[..], [ExitReason::Panicked(_), ExitReason::StartFailed(_)]);
}

#[tokio::test(start_paused = true)]
async fn sleep_and_waking() {
    let limits = SystemConfig::default().dormant_after(Duration::from_secs(4));
    let keeper = Streamkeeper::builder().memory().config(limits).start().await.unwrap();
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let mut events = keeper.events();
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(words(&mut events).await, ["s dormant"]);
    keeper.metadata(&s).await.unwrap();
    assert_eq!(words(&mut events).await, ["s woken", "s started"]);
}

#[tokio::test(start_paused = true)]
async fn they_end_with_the_system() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let mut events = keeper.events();
    keeper.create(name("s"), stream()).await.unwrap();
    keeper.shutdown(Duration::from_secs(5)).await;
    let all: Vec<String> = events.by_ref().map(|event| word(&event)).collect().await;
    assert_eq!(all, ["s started", "s stopped"]);
    assert_eq!(keeper.events().next().await, None, "nothing comes after the end");
}

#[tokio::test(start_paused = true)]
async fn two_systems_publish_their_own_events() {
    let one = keeper(&Scripted::new()).await;
    let other = keeper(&Scripted::new()).await;
    let mut of_one = one.events();
    let mut of_other = other.events();
    one.create(name("a"), stream()).await.unwrap();
    other.create(name("b"), stream()).await.unwrap();
    assert_eq!(words(&mut of_one).await, ["a started"]);
    assert_eq!(words(&mut of_other).await, ["b started"]);
}

#[tokio::test(start_paused = true)]
async fn a_lagging_listener_receives_the_number_of_missed_events() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let mut events = keeper.events();
    for i in 0..EVENT_BACKLOG + 3 {
        keeper.create(&name(&format!("{i}")), stream()).await.unwrap();
    }
    let received = drain(&mut events).await;
    assert_eq!(received[0], Event::Missed { events: 3 });
    assert_eq!(word(&received[1]), "3 started");
    assert_eq!(received.len(), EVENT_BACKLOG + 1);
}

/// Each event is counted once and logged once.
#[test]
fn the_log_and_the_counters_agree_with_the_events() {
    let counters = Counters::default();
    let log = Log::of_this_thread();
    // A single-threaded runtime, so that all its work is counted on this thread.
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    let received = metrics::with_local_recorder(&counters, || {
        runtime.block_on(async {
            let storage = Scripted::new();
            let limits = SystemConfig::default().dormant_after(Duration::from_secs(4));
            let policy = StandardPolicy::transient().intensity(1, Duration::from_secs(60));
            let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(limits);
            let keeper = builder.policy(policy).start().await.unwrap();
            let mut events = keeper.events();
            let s = name("s");
            keeper.create(&s, stream()).await.unwrap();
            tokio::time::sleep(Duration::from_secs(20)).await;
            storage.script(|_| Fault::Panic);
            for _ in 0..2 {
                assert!(keeper.append(&s, message("x")).await.is_err());
                settle().await;
            }
            drain(&mut events).await
        })
    });
    let expected = [
        "s started",
        "s dormant",
        "s woken",
        "s started",
        "s crashed panicked",
        "s restarting 1",
        "s reported restart",
        "s started",
        "s crashed panicked",
        "s quarantined panicked",
        "s reported quarantine",
    ];
    assert_eq!(received.iter().map(word).collect::<Vec<_>>(), expected);
    let counted = counters.0.lock().clone();
    let count = |name: &str| counted.get(&format!("streamkeeper_stream_{name}")).copied();
    assert_eq!(count("started_total"), Some(3));
    assert_eq!(count("crashed_total cause=panicked"), Some(2));
    assert_eq!(count("restarting_total"), Some(1));
    assert_eq!(count("quarantined_total cause=panicked"), Some(1));
    for once in ["dormant_total", "woken_total"] {
        assert_eq!(count(once), Some(1), "{once}");
    }
    let logged = log.messages();
    let of_streams: Vec<&str> =
        logged.iter().map(String::as_str).filter(|line| line.starts_with("stream ")).collect();
    assert_eq!(of_streams.len(), expected.len(), "{logged:?}");
    // The supervisor does not log what the events of streams report already.
    let twice = ["child exited", "child restarting", "child quarantined", "child stopped"];
    assert!(!logged.iter().any(|line| twice.contains(&line.as_str())), "{logged:?}");
}

/// Counters that the test can read.
#[derive(Default)]
struct Counters(Arc<Mutex<BTreeMap<String, u64>>>);

struct One(String, Arc<Mutex<BTreeMap<String, u64>>>);

impl CounterFn for One {
    fn increment(&self, value: u64) {
        *self.1.lock().entry(self.0.clone()).or_default() += value;
    }

    fn absolute(&self, value: u64) {
        self.1.lock().insert(self.0.clone(), value);
    }
}

impl metrics::Recorder for Counters {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let labels = key.labels().map(|label| format!(" {}={}", label.key(), label.value()));
        let name = format!("{}{}", key.name(), labels.collect::<String>());
        Counter::from_arc(Arc::new(One(name, self.0.clone())))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
