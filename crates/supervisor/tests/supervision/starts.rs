//! First starts that are refused, slow, abandoned, or reported after their own exit.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_supervisor::{ChildSpec, ChildStartError, StandardPolicy};
use tokio::sync::Semaphore;

use crate::probe::{Command, Probe, eager, flaky, ping, send_command, spec, supervisor};

/// A spec whose start waits for a permit.
fn gated(gate: &Arc<Semaphore>) -> ChildSpec {
    let gate = gate.clone();
    ChildSpec::new("gated", eager(), move |supervisor| {
        let gate = gate.clone();
        async move {
            gate.acquire().await.map_err(ChildStartError::failed)?.forget();
            let (child, _) = Probe::spawn_linked(None, Probe::default(), (), supervisor).await?;
            Ok(child.get_cell())
        }
    })
}

#[tokio::test(start_paused = true)]
async fn a_failed_first_start_is_the_callers_and_leaves_nothing() {
    let (supervisor, recorder) = supervisor().await;
    let child = flaky("a", StandardPolicy::permanent(), |start| start == 1);
    let error = supervisor.start_child("a", child.clone()).await.unwrap_err();
    assert_eq!(error.to_string(), "refused");
    assert_eq!(supervisor.count_children().await.total, 0);
    assert_eq!(recorder.lines(), ["a start failed: refused", "a stopped"]);
    ping(&supervisor.start_child("a", child).await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_start_that_panics_is_a_failed_start() {
    let (supervisor, _) = supervisor().await;
    let child = ChildSpec::new("a", eager(), |_| async { panic!("on purpose") });
    let error = supervisor.start_child("a", child).await.unwrap_err();
    assert_matches!(error, ChildStartError::Panicked(message) if message == "on purpose");
    let child = ChildSpec::actor("a", eager(), || -> (Probe, ()) { panic!("early") });
    let error = supervisor.start_child("a", child).await.unwrap_err();
    assert_matches!(error, ChildStartError::Panicked(message) if message == "early");
}

/// A probe whose start function finds nothing to run from the second start on.
fn runs_once(policy: StandardPolicy) -> ChildSpec {
    let ran = Arc::new(AtomicBool::new(false));
    ChildSpec::new("a", policy, move |supervisor| {
        let ran = ran.swap(true, Ordering::SeqCst);
        async move {
            if ran {
                return Err(ChildStartError::Ignored);
            }
            let (child, _) = Probe::spawn_linked(None, Probe::default(), (), supervisor).await?;
            Ok(child.get_cell())
        }
    })
}

#[tokio::test(start_paused = true)]
async fn an_ignored_start_removes_the_child_without_a_failure() {
    let (supervisor, recorder) = supervisor().await;
    let child = runs_once(eager());
    send_command(&supervisor.start_child("a", child.clone()).await.unwrap(), Command::Panic);
    recorder.seen("a stopped", 1).await;
    let lines =
        ["a started", "a exited: panicked: on purpose", "a restarting after 0ns", "a stopped"];
    assert_eq!(recorder.lines(), lines);
    let again = supervisor.start_child("a", child).await;
    assert_matches!(again, Err(ChildStartError::Ignored));
    assert_eq!(supervisor.count_children().await.total, 0);
}

#[derive(Debug, thiserror::Error)]
#[error("disk {0} is full")]
struct DiskFull(u32);

struct Picky;

impl Actor for Picky {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Err(DiskFull(7).into())
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_pre_start_comes_out_as_it_went_in() {
    let (supervisor, _) = supervisor().await;
    let child = ChildSpec::actor("a", eager(), || (Picky, ()));
    let error = supervisor.start_child("a", child).await.unwrap_err();
    assert_eq!(error.downcast_ref::<DiskFull>().map(|full| full.0), Some(7));
    assert_eq!(error.to_string(), "disk 7 is full");
}

#[tokio::test(start_paused = true)]
async fn a_slow_start_delays_no_other_child_and_its_key_is_taken() {
    let (supervisor, recorder) = supervisor().await;
    let gate = Arc::new(Semaphore::new(0));
    let slow = tokio::spawn({
        let supervisor = supervisor.clone();
        let child = gated(&gate);
        async move { supervisor.start_child("slow", child).await }
    });
    tokio::task::yield_now().await;
    ping(&supervisor.start_child("quick", spec(eager())).await.unwrap()).await;
    let again = supervisor.start_child("slow", spec(eager())).await;
    assert_matches!(again, Err(ChildStartError::AlreadyStarted));
    gate.add_permits(1);
    ping(&slow.await.unwrap().unwrap()).await;
    assert_eq!(recorder.lines(), ["quick started", "slow started"]);
}

#[tokio::test(start_paused = true)]
async fn a_start_dropped_midway_leaks_nothing() {
    let (supervisor, recorder) = supervisor().await;
    let gate = Arc::new(Semaphore::new(0));
    let start = supervisor.start_child("a", gated(&gate));
    assert!(tokio::time::timeout(Duration::from_secs(1), start).await.is_err());

    // The caller is gone, but the child is supervised like any other.
    gate.add_permits(1);
    let child = recorder.started("a", 1).await;
    ping(&child).await;
    assert_eq!(supervisor.cell().get_children().len(), 1);
    supervisor.terminate_child(&"a").await.unwrap();
    assert!(child.has_ended());
    assert_eq!(supervisor.count_children().await.total, 0);
    assert_eq!(supervisor.cell().get_children().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_is_terminated_as_it_starts_ends_after_that() {
    let (supervisor, recorder) = supervisor().await;
    let gate = Arc::new(Semaphore::new(0));
    let start = supervisor.start_child("a", gated(&gate));
    assert!(tokio::time::timeout(Duration::from_secs(1), start).await.is_err());
    let (ended, ()) = tokio::join!(supervisor.terminate_child(&"a"), async {
        tokio::task::yield_now().await;
        gate.add_permits(1);
    });
    ended.unwrap();
    assert_eq!(recorder.lines(), ["a started", "a exited: shutdown", "a stopped"]);
}

/// A child that has ended before its start function returns.
fn stillborn(policy: StandardPolicy, blow: fn() -> Command) -> ChildSpec {
    ChildSpec::new("stillborn", policy, move |supervisor| async move {
        let (child, ended) = Probe::spawn_linked(None, Probe::default(), (), supervisor).await?;
        send_command(&child.get_cell().into(), blow());
        let _ = ended.await;
        // The supervisor learns of the exit long before the start.
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(child.get_cell())
    })
}

#[tokio::test(start_paused = true)]
async fn an_exit_that_overtakes_its_start_is_not_lost() {
    let (supervisor, recorder) = supervisor().await;
    let twice = eager().intensity(1, Duration::from_secs(60));
    let child = stillborn(twice, || Command::Panic);
    supervisor.start_child("a", child).await.unwrap();
    recorder.seen("a quarantined: panicked: on purpose", 1).await;
    let child = stillborn(eager(), || Command::Finish);
    supervisor.start_child("b", child).await.unwrap();
    recorder.seen("b stopped", 1).await;
    assert_eq!(supervisor.count_children().await.total, 1);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_its_spec_forgot_to_link_is_linked() {
    let (supervisor, recorder) = supervisor().await;
    let child = ChildSpec::new("a", eager(), |_| async {
        let (child, _) = Probe::spawn(None, Probe::default(), ()).await?;
        Ok(child.get_cell())
    });
    let first = supervisor.start_child("a", child).await.unwrap();
    send_command(&first, Command::Panic);
    ping(&recorder.started("a", 2).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn many_callers_on_many_threads_start_each_key_once() {
    let (supervisor, _) = supervisor().await;
    let keys: Vec<&'static str> = vec!["a", "b", "c", "d", "e"];
    let mut callers = tokio::task::JoinSet::new();
    for n in 0..200 {
        let supervisor = supervisor.clone();
        let key = keys[n % keys.len()];
        callers.spawn(async move { supervisor.start_child(key, spec(eager())).await.is_ok() });
    }
    let started = callers.join_all().await.into_iter().filter(|started| *started).count();
    assert_eq!(started, keys.len());
    assert_eq!(supervisor.count_children().await.running, keys.len());
    assert_eq!(supervisor.cell().get_children().len(), keys.len());
}
