//! All levels of the supervision tree, and kills of its nodes.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, future};
use serde_json::json;
use streamkeeper::protocol::Timestamp;
use streamkeeper::server::ServerExt;
use streamkeeper::supervisor::{
    ChildState, ExitReason, Incident, OnExhausted, RestartPolicy, StandardPolicy, Verdict,
};
use streamkeeper::{Clock, MAX_TREE_CHILDREN, Streamkeeper, SupervisionEvent};
use streamkeeper_testkit::spawn;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::kit::*;
use crate::subscriptions::kit::SubscriptionSystem;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

async fn paths(keeper: &Streamkeeper) -> Vec<String> {
    keeper.tree().await.root.nodes().iter().map(|node| node.path.clone()).collect()
}

/// Kills a node, and returns the paths of the nodes that were started as a result.
async fn restarted_by_killing(keeper: &Streamkeeper, path: &str) -> Vec<String> {
    sleep(SECOND).await;
    let killed_at = Instant::now();
    assert!(keeper.kill_node(path).await, "{path}");
    sleep(SECOND).await;
    let root = keeper.tree_root().await;
    let restarted = root.nodes().into_iter().filter(|node| node.up_since >= Some(killed_at));
    restarted.map(|node| node.path.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_kill_restarts_the_node_and_the_siblings_after_it() {
    let keeper = keeper(&Scripted::new()).await;
    let workers = "retention_supervisor/compaction_workers";
    let scheduler = "retention_supervisor/scheduler";
    let all = [
        "stream_supervisor",
        "subscription_supervisor",
        "retention_supervisor",
        workers,
        scheduler,
        "startup_scan",
        "passivation",
        "expiry_queue",
    ];
    assert_eq!(paths(&keeper).await[1..], all);
    // Far more kills than the supervisors allow crashes.
    for _ in 0..3 {
        for (index, path) in all.into_iter().enumerate() {
            let end = if path.contains('/') { 5 } else { all.len() };
            assert_eq!(restarted_by_killing(&keeper, path).await, all[index..end]);
        }
    }
    assert_eq!(keeper.health(), Ok(()));
    for path in ["", "storage", "stream_system", "passivation/a", "retention_supervisor/a/b"] {
        assert!(!keeper.kill_node(path).await, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn streams_and_subscriptions_are_restarted_alone() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let events = system.keeper.events();
    for path in ["stream_supervisor/e/a", "subscription_supervisor/s"] {
        assert_eq!(restarted_by_killing(&system.keeper, path).await, [path]);
    }
    assert_eq!(system.cursors("s").await, [("e/a".to_owned(), 0)]);

    // A shutdown is no crash, and streams have events of their own.
    system.keeper.shutdown(SECOND).await;
    let of_nodes = events.filter(|event| future::ready(event.name().is_none()));
    let path = "subscription_supervisor/s".to_owned();
    let crashed = SupervisionEvent::NodeCrashed { path: path.clone(), cause: ExitReason::Killed };
    assert_eq!(
        of_nodes.collect::<Vec<_>>().await,
        [crashed, SupervisionEvent::NodeRestarted { path }]
    );
}

#[tokio::test(start_paused = true)]
async fn the_next_check_repeats_the_work_of_a_killed_compaction_worker() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let log = name("logs/1");
    keeper.create(&log, keeping(1)).await.unwrap();
    append_all(&keeper, &log, ["a;".into(), "b;".into()]).await;
    let gate = Arc::new(Semaphore::new(0));
    let closed = gate.clone();
    storage.script_reads(move |_| CallFault::Wait(closed.clone()));
    let retention = keeper.retention();
    let check = spawn(async move { retention.check_now().await });
    settle().await;
    let worker = "retention_supervisor/compaction_workers/logs/1".to_owned();
    assert!(paths(&keeper).await.contains(&worker));
    assert!(keeper.kill_node(&worker).await);
    check.await.unwrap().unwrap();
    assert!(!paths(&keeper).await.contains(&worker));
    gate.add_permits(100);
    keeper.retention().check_now().await.unwrap();
    assert_eq!(contents(&keeper, &log).await, "b;");
}

#[tokio::test(start_paused = true)]
async fn the_restarts_of_a_stream_outlast_its_dormancy() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    assert!(keeper.kill("s"));
    sleep(10 * MINUTE).await;
    assert_eq!(keeper.tree_root().await.children[0].children, []);
    keeper.append("s", message("a")).await.unwrap();
    assert_eq!(keeper.tree_root().await.children[0].children[0].restarts, 1);
}

struct Strict;

impl RestartPolicy for Strict {
    fn decide(&self, _: &Incident<'_>) -> Verdict {
        Verdict::Quarantine
    }
}

#[tokio::test(start_paused = true)]
async fn of_many_streams_the_tree_contains_those_that_have_crashed() {
    let keeper = Streamkeeper::builder().memory().policy_for("s7*", Strict).start().await.unwrap();
    for number in 0..500 {
        keeper.create(format!("s{number}"), stream()).await.unwrap();
    }
    assert!(keeper.kill("s77") && keeper.kill("s333"));
    settle().await;
    let root = keeper.tree_root().await;
    let streams = &root.children[0];
    assert_eq!(streams.children.len(), MAX_TREE_CHILDREN);
    let find = |id: &str| streams.children.iter().find(|node| node.id == id).expect(id);
    assert_matches!(find("s77").state, ChildState::Quarantined(_));
    assert!(find("s77").policy.as_ref().unwrap().contains("Strict"));
    assert_eq!(find("s333").restarts, 1);
    assert_eq!(keeper.quarantined_count(), 1);
    let counts = json!({"total": 500, "running": 499, "restarting": 0, "quarantined": 1});
    let rules = json!({"strategy": "one_for_one", "limit": null, "counts": counts});
    assert_eq!(json!(streams.supervisor), rules);
    assert_eq!(json!(root.supervisor)["limit"], json!({"restarts": 3, "period": 60.0}));
}

#[tokio::test(start_paused = true)]
async fn the_system_ends_after_as_many_escalations_as_it_was_given() {
    let policy = StandardPolicy::transient().intensity(0, MINUTE);
    let builder =
        Streamkeeper::builder().memory().policy(policy.on_exhausted(OnExhausted::Escalate));
    let keeper = builder.system_intensity(7, MINUTE).start().await.unwrap();
    for _ in 0..8 {
        assert_eq!(keeper.health(), Ok(()));
        keeper.create("s", stream()).await.unwrap();
        assert!(keeper.kill("s"));
        sleep(SECOND).await;
    }
    assert!(keeper.stopped().await.is_abnormal());
}

/// A clock that panics while its flag is set.
struct Breakable(Arc<AtomicBool>);

impl Clock for Breakable {
    fn now(&self) -> Timestamp {
        assert!(!self.0.load(Ordering::SeqCst), "the clock is broken");
        Timestamp::from_millis(0)
    }
}

/// `kill_node` causes no delay, so the expiry queue really crashes, when it reads the clock.
#[tokio::test(start_paused = true)]
async fn the_streams_do_not_wait_for_the_restart_delay_of_a_later_node() {
    let broken = Arc::<AtomicBool>::default();
    let builder = Streamkeeper::builder().memory().clock(Breakable(broken.clone())).seed(1);
    let keeper = builder.system_intensity(20, 60 * MINUTE).start().await.unwrap();
    keeper.create("s", stream().body("a")).await.unwrap();
    let queue = async || {
        let mut nodes = keeper.tree_root().await.children.into_iter();
        nodes.find(|node| node.path == "expiry_queue").unwrap()
    };

    // The eighth restart waits for 250 to 500 ms.
    broken.store(true, Ordering::SeqCst);
    eventually("the queue has crashed often", async || queue().await.restarts == 8).await;
    broken.store(false, Ordering::SeqCst);

    assert!(keeper.kill_node("stream_supervisor").await);
    sleep(SECOND / 20).await;
    let append = keeper.append("s", message("b"));
    timeout(SECOND / 20, append).await.expect("the streams are back").unwrap();
    assert_eq!(queue().await.state, ChildState::Restarting, "the queue keeps its delay");
    eventually("the queue runs", async || queue().await.state == ChildState::Running).await;
    assert_eq!(contents(&keeper, &name("s")).await, "ab");
}
