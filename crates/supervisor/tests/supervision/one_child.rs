//! Finding, terminating and restarting one child of a static supervisor.

use std::assert_matches;
use std::time::Duration;

use streamkeeper_supervisor::{
    ChildStartError, ChildState, FittedDelays, RestartError, StandardPolicy, Strategy,
    TerminateError,
};
use tokio::time::{Instant, sleep};

use crate::overlapping::limited;
use crate::probe::{Command, delayed, flaky, named, ping, ping_later, send_command, settle};
use crate::static_supervisor::{abc, cells, permanent, tree};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn child_finds_the_running_incarnation() {
    let (supervisor, recorder) = tree(Strategy::OneForOne, abc(delayed(MINUTE))).await;
    supervisor.child("b").await.unwrap().kill();
    settle().await;
    assert!(supervisor.child("b").await.is_none());
    let second = recorder.started("b", 2).await;
    assert_eq!(supervisor.child("b").await.unwrap().id(), second.id());
    assert!(supervisor.child("unknown").await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_terminated_child_stays_down_until_it_is_restarted() {
    let (supervisor, recorder) = tree(Strategy::OneForAll, abc(permanent())).await;
    let [_, b, _] = cells(&recorder).await;
    send_command(&b, Command::Work(SECOND));
    let queued = ping_later(&b);
    supervisor.terminate_child("b").await.unwrap();
    assert!(b.has_ended());
    assert_eq!(queued.await.unwrap(), 1);
    sleep(MINUTE).await;
    assert_eq!(supervisor.which_children().await[1].state, ChildState::Terminated);
    supervisor.terminate_child("b").await.unwrap();

    ping(&supervisor.restart_child("b").await.unwrap()).await;
    assert_eq!(recorder.lines()[3..], ["b exited: shutdown", "b started"]);
    assert_matches!(supervisor.restart_child("b").await, Err(RestartError::Running));
    assert_eq!(supervisor.which_children().await[1].restarts, 0);
}

#[tokio::test(start_paused = true)]
async fn a_terminated_child_restarts_with_its_siblings_unless_it_is_temporary() {
    let job = named("c", FittedDelays::new(StandardPolicy::temporary()));
    let children = vec![named("a", permanent()), named("b", permanent()), job];
    let (supervisor, recorder) = tree(Strategy::RestForOne, children).await;
    supervisor.terminate_child("b").await.unwrap();
    supervisor.terminate_child("c").await.unwrap();
    recorder.started("a", 1).await.kill();
    settle().await;
    assert_eq!(recorder.count("b started"), 2);
    assert_eq!(recorder.count("c started"), 1);
    for id in ["c", "unknown"] {
        assert_eq!(supervisor.terminate_child(id).await, Err(TerminateError::NotFound));
        assert_matches!(supervisor.restart_child(id).await, Err(RestartError::NotFound));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_start_on_request_leaves_the_child_terminated() {
    let children = vec![flaky("a", permanent(), |start| start == 2)];
    let (supervisor, recorder) = tree(Strategy::OneForOne, children).await;
    supervisor.terminate_child("a").await.unwrap();
    assert_eq!(supervisor.restart_child("a").await.unwrap_err().to_string(), "refused");
    sleep(MINUTE).await;
    assert_eq!(recorder.lines().last().unwrap(), "a start failed: refused");
    ping(&supervisor.restart_child("a").await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn terminating_a_child_cancels_its_restart_and_frees_those_after_it() {
    let (supervisor, recorder) = tree(Strategy::RestForOne, abc(delayed(MINUTE))).await;
    recorder.started("b", 1).await.kill();
    settle().await;
    assert_matches!(supervisor.restart_child("b").await, Err(RestartError::Restarting));
    let began = Instant::now();
    supervisor.terminate_child("b").await.unwrap();
    recorder.started("c", 2).await;
    assert_eq!(began.elapsed(), Duration::ZERO);
    sleep(2 * MINUTE).await;
    assert_eq!(recorder.count("b started"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_child_whose_start_fails_without_end_can_be_terminated() {
    let children = vec![flaky("a", permanent().intensity(1000, MINUTE), |start| start > 1)];
    let (supervisor, recorder) = limited(Strategy::RestForOne, 1000, children).await;
    recorder.started("a", 1).await.kill();
    recorder.seen("a start failed: refused", 2).await;
    supervisor.terminate_child("a").await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(supervisor.which_children().await[0].state, ChildState::Terminated);
}

#[tokio::test(start_paused = true)]
async fn a_restart_on_request_does_not_overtake_an_earlier_child() {
    let (supervisor, recorder) = tree(Strategy::RestForOne, abc(delayed(MINUTE))).await;
    recorder.started("a", 1).await.kill();
    settle().await;
    supervisor.terminate_child("b").await.unwrap();
    assert_matches!(supervisor.restart_child("b").await, Err(RestartError::Restarting));
    recorder.started("c", 2).await;
    assert!(recorder.lines().ends_with(&["a started", "b started", "c started"].map(String::from)));
}

#[tokio::test(start_paused = true)]
async fn requests_wait_for_a_restart_in_their_order() {
    let (supervisor, recorder) = tree(Strategy::RestForOne, abc(permanent())).await;
    let [a, _, c] = cells(&recorder).await;
    send_command(&c, Command::Work(SECOND));
    a.kill();
    settle().await;
    let (terminated, restarted) =
        tokio::join!(biased; supervisor.terminate_child("b"), supervisor.restart_child("b"));
    terminated.unwrap();
    ping(&restarted.unwrap()).await;
    let lines = ["a started", "b started", "c started", "b exited: shutdown", "b started"];
    assert!(recorder.lines().ends_with(&lines.map(String::from)), "{:#?}", recorder.lines());
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_answers_the_requests_that_wait() {
    let (supervisor, recorder) = tree(Strategy::OneForOne, abc(permanent())).await;
    supervisor.terminate_child("a").await.unwrap();
    send_command(&recorder.started("b", 1).await, Command::Work(SECOND));
    let (terminated, restarted, report) = tokio::join!(
        biased;
        supervisor.terminate_child("b"),
        supervisor.restart_child("b"),
        supervisor.shutdown(MINUTE),
    );
    assert_eq!(terminated, Err(TerminateError::ShuttingDown));
    assert_matches!(restarted, Err(RestartError::Start(ChildStartError::ShuttingDown)));
    assert!(report.is_clean());
    assert_eq!(["a stopped", "b stopped"].map(|line| recorder.count(line)), [1, 1]);
}
