//! Failures of several children that overlap with each other's restarts.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_supervisor::{
    ChildSpec, ExitReason, Intensity, StandardPolicy, Strategy, Supervisor, SupervisorFlags,
};
use tokio::time::{Instant, sleep};

use crate::probe::{
    Command, Recorder, delayed, eager, flaky, named, send_command, settle, spec, supervisor,
};
use crate::static_supervisor::{abc, cells, permanent, tree};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

pub(crate) async fn limited(
    strategy: Strategy,
    limit: u32,
    children: Vec<ChildSpec>,
) -> (Supervisor, Arc<Recorder>) {
    let recorder = Recorder::new();
    let intensity = Intensity::new(limit, 60 * MINUTE);
    let flags = SupervisorFlags { strategy, intensity, seed: 0 };
    let supervisor = Supervisor::start(flags, children, recorder.clone(), None).await;
    (supervisor.expect("the children start"), recorder)
}

/// Makes each start of a child take a second.
fn slow(spec: ChildSpec) -> ChildSpec {
    let start = spec.start.clone();
    let slow = ChildSpec::with_parent(spec.id, spec.policy, move |parent| {
        let start = start.clone();
        async move {
            sleep(SECOND).await;
            start(parent).await
        }
    });
    slow.shutdown(spec.shutdown)
}

#[tokio::test(start_paused = true)]
async fn an_earlier_child_restarts_during_the_delay_of_a_later_one() {
    let children =
        vec![named("a", permanent()), named("b", delayed(MINUTE)), named("c", permanent())];
    let (_supervisor, recorder) = tree(Strategy::RestForOne, children).await;
    let [a, b, _] = cells(&recorder).await;
    let began = Instant::now();
    b.kill();
    sleep(6 * SECOND).await;
    a.kill();
    recorder.started("a", 2).await;
    assert_eq!(began.elapsed(), 6 * SECOND);
    recorder.started("b", 2).await;
    assert_eq!(began.elapsed(), MINUTE, "the delay neither ends early nor begins again");
    recorder.started("c", 2).await;
    assert_eq!(began.elapsed(), MINUTE);
}

#[tokio::test(start_paused = true)]
async fn children_that_fail_together_keep_their_own_delays() {
    for (delay_of_a, delay_of_b) in [(SECOND, MINUTE), (MINUTE, SECOND)] {
        let a = named("a", delayed(delay_of_a));
        let b = named("b", delayed(delay_of_b));
        let (_supervisor, recorder) =
            tree(Strategy::RestForOne, vec![a, b, named("c", permanent())]).await;
        settle().await;
        let began = Instant::now();
        cells(&recorder).await.iter().rev().for_each(|child| child.kill());
        recorder.started("a", 2).await;
        assert_eq!(began.elapsed(), delay_of_a);
        recorder.started("b", 2).await;
        assert_eq!(began.elapsed(), MINUTE);
    }
}

#[tokio::test(start_paused = true)]
async fn a_delay_begins_when_the_siblings_have_stopped_and_holds_them_back() {
    for (strategy, first) in [(Strategy::RestForOne, "b"), (Strategy::OneForAll, "a")] {
        let children =
            vec![named("a", permanent()), named("b", delayed(MINUTE)), named("c", permanent())];
        let (_supervisor, recorder) = tree(strategy, children).await;
        let [_, b, c] = cells(&recorder).await;
        let began = Instant::now();
        send_command(&c, Command::Work(2 * SECOND));
        b.kill();
        recorder.started(first, 2).await;
        assert_eq!(began.elapsed(), 2 * SECOND + MINUTE);
    }
}

#[tokio::test(start_paused = true)]
async fn a_child_that_is_due_is_not_counted_again() {
    let (supervisor, recorder) = limited(Strategy::RestForOne, 2, abc(permanent())).await;
    let [a, b, c] = cells(&recorder).await;
    // Idle children end in the order of their kills.
    settle().await;
    for child in [c, a, b] {
        child.kill();
    }
    settle().await;
    for id in ["a", "b", "c"] {
        assert!(supervisor.child(id).await.is_some(), "{:#?}", recorder.lines());
    }
    // Both restarts were counted.
    recorder.started("b", 2).await.kill();
    recorder.seen("b escalated: killed", 1).await;
}

#[tokio::test(start_paused = true)]
async fn one_for_all_counts_failures_during_a_restart_once() {
    let children =
        vec![named("a", permanent()), named("b", permanent()), slow(named("c", permanent()))];
    let (supervisor, recorder) = limited(Strategy::OneForAll, 2, children).await;
    recorder.started("c", 1).await.kill();
    let b = recorder.started("b", 2).await;
    recorder.started("a", 2).await.kill();
    b.kill();
    sleep(MINUTE).await;
    for id in ["a", "b", "c"] {
        assert!(supervisor.child(id).await.is_some(), "{:#?}", recorder.lines());
    }
}

#[tokio::test(start_paused = true)]
async fn a_child_that_ends_while_it_is_due_is_not_started_again() {
    for strategy in [Strategy::RestForOne, Strategy::OneForAll] {
        let job = named("b", StandardPolicy::temporary());
        let children = vec![named("a", permanent()), job, slow(named("c", permanent()))];
        let (supervisor, recorder) = tree(strategy, children).await;
        recorder.started("c", 1).await.kill();
        settle().await;
        supervisor.child("a").await.unwrap().kill();
        settle().await;
        send_command(&supervisor.child("b").await.unwrap(), Command::Finish);
        recorder.seen("b stopped", 1).await;
        let starts = recorder.count("b started");
        recorder.started("c", 3).await;
        assert_eq!(recorder.count("b started"), starts, "{strategy}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_child_that_keeps_failing_waits_each_time_and_reaches_the_limit() {
    let policy = delayed(MINUTE).intensity(3, 60 * MINUTE);
    let earlier = named("a", permanent().intensity(1000, MINUTE));
    let children = vec![earlier, flaky("b", policy, |start| start > 1)];
    let (supervisor, recorder) = limited(Strategy::RestForOne, 1000, children).await;
    let began = Instant::now();
    recorder.started("b", 1).await.kill();
    let crash_often = async {
        for starts in 1..=usize::MAX {
            sleep(7 * SECOND).await;
            recorder.started("a", starts).await.kill();
        }
    };
    tokio::select! {
        reason = supervisor.stopped() => assert_matches!(reason, ExitReason::Failed(_)),
        () = crash_often => unreachable!(),
    }
    assert_eq!(recorder.count("b start failed: refused"), 3);
    assert_eq!(began.elapsed(), 3 * MINUTE);
}

#[tokio::test(start_paused = true)]
async fn the_children_of_a_pool_fail_independently() {
    let (pool, recorder) = supervisor().await;
    let waiting = pool.start_child("waiting", spec(delayed(MINUTE))).await.unwrap();
    let quick = pool.start_child("quick", spec(eager().intensity(1, MINUTE))).await.unwrap();
    let began = Instant::now();
    waiting.kill();
    quick.kill();
    recorder.started("quick", 2).await;
    assert_eq!(began.elapsed(), Duration::ZERO);
    pool.terminate_child(&"waiting").await.unwrap();
    sleep(2 * MINUTE).await;
    assert_eq!(recorder.lines().last().unwrap(), "waiting stopped");
}
