//! Tokio tasks as children: policies, reports and shutdown are those of actors.

use std::assert_matches;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use streamkeeper_supervisor::{
    ChildFailure, ChildSpec, ChildStartError, ChildState, DynamicSupervisor, RestartPolicy,
    Shutdown, StandardPolicy, Strategy, Supervisor, SupervisorFlags, TaskContext,
};
use tokio::sync::mpsc;

use crate::probe::{Recorder, eager, named, supervisor};

/// Messages to the task.
enum Ask {
    Panic,
    Fail,
    Finish,
    Work(Duration),
}

/// Sends the test the mailbox of each new incarnation.
struct Mailbox(mpsc::UnboundedSender<mpsc::UnboundedSender<Ask>>);

/// A task that processes its mailbox and obeys requests to drain and to stop.
fn server(
    policy: impl RestartPolicy,
) -> (ChildSpec, mpsc::UnboundedReceiver<mpsc::UnboundedSender<Ask>>) {
    let (starts, started) = mpsc::unbounded_channel();
    let mailbox = Arc::new(Mailbox(starts));
    let spec = ChildSpec::task("server", policy, move |context| serve(context, mailbox.clone()));
    (spec, started)
}

async fn serve(context: TaskContext, mailbox: Arc<Mailbox>) -> Result<(), ChildFailure> {
    let (sender, mut asks) = mpsc::unbounded_channel();
    // The test may have dropped its receiver.
    let _ = mailbox.0.send(sender);
    let mut drained = std::pin::pin!(context.drain_requested());
    let mut stopped = std::pin::pin!(context.stop_requested());
    let mut draining = false;
    loop {
        let ask = tokio::select! {
            biased;
            () = &mut stopped => return Ok(()),
            () = &mut drained, if !draining => {
                draining = true;
                asks.close();
                continue;
            }
            ask = asks.recv() => ask,
        };
        match ask {
            None => return Ok(()),
            Some(Ask::Panic) => panic!("on purpose"),
            Some(Ask::Fail) => return Err(ChildFailure::new("on purpose")),
            Some(Ask::Finish) => return Ok(()),
            Some(Ask::Work(time)) => tokio::time::sleep(time).await,
        }
    }
}

fn stuck(shutdown: Shutdown) -> ChildSpec {
    ChildSpec::task("stuck", eager(), |_| pending()).shutdown(shutdown)
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_task_is_reported_and_restarted_like_an_actors() {
    let (supervisor, recorder) = supervisor().await;
    let (spec, mut started) = server(eager());
    supervisor.start_child("a", spec).await.unwrap();
    started.recv().await.unwrap().send(Ask::Panic).unwrap();
    recorder.seen("a exited: panicked: on purpose", 1).await;
    started.recv().await.unwrap().send(Ask::Fail).unwrap();
    recorder.seen("a exited: failed: on purpose", 1).await;
    recorder.started("a", 3).await.kill();
    recorder.seen("a exited: killed", 1).await;
    recorder.started("a", 4).await;
    // Two more incarnations have started; the message goes to the newest.
    started.recv().await.unwrap();
    started.recv().await.unwrap().send(Ask::Finish).unwrap();
    recorder.seen("a stopped", 1).await;
    assert_eq!(recorder.lines().iter().filter(|line| *line == "a exited: normal").count(), 1);
    assert_eq!(supervisor.count_children().await.total, 0);
}

#[tokio::test(start_paused = true)]
async fn a_drained_task_answers_what_it_accepted() {
    let (supervisor, recorder) = supervisor().await;
    let (spec, mut started) = server(eager());
    supervisor.start_child("a", spec).await.unwrap();
    let mailbox = started.recv().await.unwrap();
    mailbox.send(Ask::Work(Duration::from_secs(1))).unwrap();
    mailbox.send(Ask::Work(Duration::from_secs(1))).unwrap();
    let begun = tokio::time::Instant::now();
    let report = supervisor.shutdown(Duration::from_secs(5)).await;
    assert_eq!((report.drained, report.is_clean()), (1, true));
    assert_eq!(begun.elapsed(), Duration::from_secs(2), "both were answered");
    recorder.seen("a exited: shutdown", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_task_that_looks_for_the_request_in_its_own_poll_is_woken_by_it() {
    let (supervisor, recorder) = supervisor().await;
    let spec = ChildSpec::task("a", eager(), |task| async move {
        poll_fn(|context| task.poll_drain_requested(context)).await;
        Ok(())
    });
    supervisor.start_child("a", spec).await.unwrap();
    recorder.started("a", 1).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let report = supervisor.shutdown(Duration::from_secs(5)).await;
    assert_eq!((report.drained, report.is_clean()), (1, true));
}

#[tokio::test(start_paused = true)]
async fn a_task_that_drains_too_long_is_stopped_after_its_step() {
    let (supervisor, _) = supervisor().await;
    let (spec, mut started) = server(eager());
    supervisor.start_child("a", spec).await.unwrap();
    let mailbox = started.recv().await.unwrap();
    for _ in 0..3 {
        mailbox.send(Ask::Work(Duration::from_millis(900))).unwrap();
    }
    let report = supervisor.shutdown(Duration::from_secs(1)).await;
    assert_eq!((report.drained, report.stopped), (0, vec!["a".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn a_task_that_does_not_listen_is_killed() {
    let (supervisor, recorder) = supervisor().await;
    let shutdown = Shutdown::Stop { timeout: Duration::from_secs(1) };
    supervisor.start_child("a", stuck(shutdown)).await.unwrap();
    supervisor.terminate_child(&"a").await.unwrap();
    recorder.seen("a exited: killed", 1).await;

    supervisor.start_child("b", stuck(Shutdown::BrutalKill)).await.unwrap();
    let report = supervisor.shutdown(Duration::ZERO).await;
    assert!(report.killed.is_empty(), "a brutal kill is no failure: {report:?}");
    recorder.seen("b exited: shutdown", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_task_past_its_intensity_is_quarantined_and_can_be_lifted() {
    let (supervisor, recorder) = supervisor().await;
    let fails = Arc::new(AtomicU32::new(3));
    let left = fails.clone();
    let policy = eager().intensity(2, Duration::from_secs(60));
    let spec = ChildSpec::task("a", policy, move |context| {
        let failed = left.try_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1));
        async move {
            if failed.is_ok() {
                return Err(ChildFailure::new("not yet"));
            }
            context.drain_requested().await;
            Ok(())
        }
    });
    supervisor.start_child("a", spec).await.unwrap();
    recorder.seen("a quarantined: failed: not yet", 1).await;
    supervisor.lift_quarantine(&"a").await.unwrap();
    let children = supervisor.which_children().await;
    assert_eq!(children[0].state, ChildState::Running);
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_that_is_killed_takes_its_tasks_along() {
    let (supervisor, _) = supervisor().await;
    let child = supervisor.start_child("a", stuck(Shutdown::default())).await.unwrap();
    supervisor.cell().kill();
    child.wait().await;
    assert!(child.has_ended());
    let refused = supervisor.start_child("b", stuck(Shutdown::default())).await;
    assert_matches!(refused, Err(ChildStartError::ShuttingDown));
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_that_is_stopped_as_an_actor_drains_its_tasks() {
    let (supervisor, recorder) = supervisor().await;
    let (spec, mut started) = server(eager());
    let child = supervisor.start_child("a", spec).await.unwrap();
    started.recv().await.unwrap().send(Ask::Work(Duration::from_secs(1))).unwrap();
    supervisor.cell().stop(None);
    supervisor.stopped().await;
    assert!(child.has_ended());
    recorder.seen("a exited: shutdown", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_task_and_an_actor_are_restarted_together() {
    let recorder = Recorder::new();
    let (server, mut started) = server(StandardPolicy::permanent());
    let children = vec![server, named("actor", eager())];
    let flags = SupervisorFlags { strategy: Strategy::RestForOne, ..SupervisorFlags::default() };
    let top = Supervisor::start(flags, children, recorder.clone(), None).await.unwrap();
    started.recv().await.unwrap().send(Ask::Panic).unwrap();
    recorder.started("actor", 2).await;
    let lines = recorder.lines();
    let expected = [
        "server started",
        "actor started",
        "server exited: panicked: on purpose",
        "server restarting after 0ns",
        "actor exited: shutdown",
        "server started",
        "actor started",
    ];
    assert_eq!(lines, expected);
    let report = top.shutdown(Duration::from_secs(5)).await;
    assert_eq!((report.drained, report.is_clean()), (2, true));
}

#[tokio::test]
async fn a_task_that_ends_at_once_is_not_lost() {
    let recorder = Recorder::new();
    let supervisor = DynamicSupervisor::start(recorder.clone(), 1, None).await.unwrap();
    for round in 1..=200 {
        let spec = ChildSpec::task("a", StandardPolicy::temporary(), |_| async { Ok(()) });
        supervisor.start_child("a", spec).await.unwrap();
        recorder.seen("a stopped", round).await;
    }
}
