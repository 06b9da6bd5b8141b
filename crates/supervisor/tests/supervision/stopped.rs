//! `stopped()` reports to the holder of a handle when and why its supervisor ended.

use std::time::Duration;

use streamkeeper_supervisor::{
    ExitReason, Intensity, NoObserver, OnExhausted, StandardPolicy, Supervisor, SupervisorFlags,
};

use crate::probe::{Recorder, eager, named, spec, supervisor};

async fn top(intensity: Intensity) -> (Supervisor, std::sync::Arc<Recorder>) {
    let recorder = Recorder::new();
    let flags = SupervisorFlags { intensity, ..SupervisorFlags::default() };
    let children = vec![named("a", eager())];
    let top = Supervisor::start(flags, children, recorder.clone(), None).await;
    (top.expect("nothing can fail"), recorder)
}

#[tokio::test(start_paused = true)]
async fn a_top_that_is_shut_down_says_so_to_all_who_wait() {
    let (top, _) = top(Intensity::default()).await;
    let waiting = [top.clone(), top.clone()];
    let waiting = futures::future::join_all(waiting.iter().map(Supervisor::stopped));
    let (_, reasons) = tokio::join!(top.shutdown(Duration::from_secs(1)), waiting);
    assert_eq!(reasons, [ExitReason::Shutdown, ExitReason::Shutdown]);
    assert_eq!(top.stopped().await, ExitReason::Shutdown, "later, too");
}

#[tokio::test(start_paused = true)]
async fn a_top_that_gives_up_says_on_whom() {
    let (top, recorder) = top(Intensity::new(0, Duration::from_secs(1))).await;
    recorder.started("a", 1).await.kill();
    let reason = top.stopped().await;
    let text = "child a was escalated: killed (its supervisor allows 0 restarts in 1s)";
    assert_eq!(reason, ExitReason::Failed(text.into()));
}

#[tokio::test(start_paused = true)]
async fn a_top_that_is_killed_says_so() {
    let (top, _) = top(Intensity::default()).await;
    top.cell().kill();
    assert_eq!(top.stopped().await, ExitReason::Killed);
}

#[tokio::test(start_paused = true)]
async fn a_top_that_is_stopped_as_an_actor_was_shut_down() {
    let (top, _) = top(Intensity::default()).await;
    top.cell().stop(None);
    assert_eq!(top.stopped().await, ExitReason::Shutdown);
}

#[tokio::test(start_paused = true)]
async fn a_dynamic_supervisor_says_why_it_ended_too() {
    let (supervisor, _) = supervisor().await;
    let policy = StandardPolicy::transient()
        .intensity(0, Duration::from_secs(1))
        .on_exhausted(OnExhausted::Escalate);
    supervisor.start_child("a", spec(policy)).await.unwrap().kill();
    let reason = supervisor.stopped().await;
    assert_eq!(reason, ExitReason::Failed("child a was escalated: killed".into()));
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_without_children_can_be_waited_for() {
    let empty = Supervisor::start(
        SupervisorFlags::default(),
        vec![],
        std::sync::Arc::new(NoObserver),
        None,
    );
    let empty = empty.await.unwrap();
    empty.shutdown(Duration::ZERO).await;
    assert_eq!(empty.stopped().await, ExitReason::Shutdown);
}
