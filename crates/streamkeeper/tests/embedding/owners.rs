//! A system that belongs to a supervisor or a parent of the application.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper::server::RunningServer;
use streamkeeper::storage_log::{LogOptions, LogStorage};
use streamkeeper::supervisor::{
    Backoff, ChildSpec, ExitReason, NoObserver, OnExhausted, RestartPolicy, StandardPolicy,
    Strategy, Supervisor, SupervisorFlags,
};
use streamkeeper::{Builder, ReadFrom, StartError, Streamkeeper, Unavailable, Update};
use streamkeeper_testkit::{DEADLINE, spawn};
use tokio::time::sleep;

use crate::kit::*;

/// Returns a builder whose system fails with the first crash of a stream.
pub(crate) fn fragile() -> Builder {
    let policy = StandardPolicy::transient().intensity(0, DEADLINE);
    let builder =
        Streamkeeper::builder().memory().policy(policy.on_exhausted(OnExhausted::Escalate));
    builder.system_intensity(0, DEADLINE)
}

pub(crate) async fn supervise(children: Vec<ChildSpec>) -> Supervisor {
    let mut flags = SupervisorFlags { strategy: Strategy::RestForOne, ..Default::default() };
    flags.intensity.max_restarts = u32::MAX;
    Supervisor::start(flags, children, Arc::new(NoObserver), None).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn handles_listeners_and_events_continue_across_restarts() {
    let (child, keeper) = fragile().child_spec("streams");
    assert_eq!(keeper.health(), Err(Unavailable::Restarting));
    assert!(keeper.create("s", stream()).await.unwrap_err().is_retryable());
    let supervisor = supervise(vec![child]).await;
    let events = spawn(keeper.events().count());
    keeper.create("s", stream()).await.unwrap();
    let mut listener = keeper.listener();
    listener.listen("s", ReadFrom::Start);
    let updates = spawn(listener.collect::<Vec<_>>());

    for round in 0..3 {
        keeper.append("s", message(round.to_string())).await.unwrap();
        assert!(keeper.kill("s"));
        sleep(DEADLINE).await;
        assert_eq!(supervisor.which_children().await[0].restarts, round + 1);
        assert_eq!(keeper.health(), Ok(()));
        assert!(keeper.stopped().now_or_never().is_none());
    }
    keeper.close("s").await.unwrap();
    let updates = updates.await.unwrap();
    assert_eq!(updates.last(), Some(&Update::Complete));
    let data = updates.iter().flat_map(|update| match update {
        Update::Data(messages) => &messages[..],
        _ => &[],
    });
    assert_eq!(data.map(|message| message.text()).collect::<String>(), "012");

    assert!(!events.is_finished());
    assert!(supervisor.shutdown(DEADLINE).await.is_clean());
    assert_eq!(keeper.stopped().await, ExitReason::Shutdown);
    assert_eq!(keeper.health(), Err(Unavailable::Stopped));
    assert!(events.await.unwrap() > 3);
}

#[tokio::test(start_paused = true)]
async fn live_reads_remain_ended_after_a_restart() {
    let (child, keeper) = fragile().child_spec("streams");
    let supervisor = supervise(vec![child]).await;
    keeper.create("s", stream()).await.unwrap();
    RunningServer::new(&keeper).finish();
    assert!(keeper.kill("s"));
    sleep(DEADLINE).await;
    assert_eq!(supervisor.which_children().await[0].restarts, 1);

    let read = keeper.read_live("s", ReadFrom::Now, 100, 2 * DEADLINE);
    assert!(tokio::time::timeout(DEADLINE, read).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_that_gives_up_ends_the_system_with_the_cause() {
    let (mut child, keeper) = fragile().child_spec("streams");
    child.policy = Arc::new(StandardPolicy::permanent().intensity(0, DEADLINE));
    let supervisor = supervise(vec![child]).await;
    keeper.create("s", stream()).await.unwrap();
    keeper.kill("s");
    assert!(supervisor.stopped().await.to_string().contains("child s was escalated: killed"));
    assert!(keeper.stopped().await.to_string().contains("child s was escalated: killed"));
    assert_eq!(keeper.append("s", message("x")).await, Err(Unavailable::Stopped.into()));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_of_the_handle_is_not_followed_by_a_restart() {
    let (child, keeper) = Streamkeeper::builder().memory().child_spec("streams");
    let supervisor = supervise(vec![child]).await;
    assert!(keeper.shutdown(DEADLINE).await.is_clean());
    sleep(DEADLINE).await;
    assert_eq!(supervisor.which_children().await, []);
    assert_eq!(keeper.health(), Err(Unavailable::ShuttingDown));
}

#[tokio::test]
async fn a_restart_with_a_sibling_opens_the_log_again_and_the_end_frees_it() {
    let dir = tempfile::tempdir().unwrap();
    let sibling = ChildSpec::task("first", StandardPolicy::permanent(), async |context| {
        context.drain_requested().await;
        Ok(())
    });
    let (child, keeper) = Streamkeeper::builder().log(&dir).child_spec("streams");
    let supervisor = supervise(vec![sibling, child]).await;
    keeper.create("s", stream().body("kept")).await.unwrap();
    let began = keeper.tree_root().await.up_since;

    let (second, _) = Streamkeeper::builder().log(dir.path().join("FORMAT")).child_spec("other");
    let flags = SupervisorFlags::default();
    let refused = Supervisor::start(flags, vec![second], Arc::new(NoObserver), None).await;
    assert_matches!(refused.unwrap_err().downcast_ref(), Some(StartError::Log { .. }));

    assert!(supervisor.kill_child("first").await);
    eventually("the system runs again", async || keeper.tree_root().await.up_since > began).await;
    assert_eq!(contents(&keeper, &name("s")).await, "kept");
    assert!(supervisor.shutdown(DEADLINE).await.is_clean());
    LogStorage::open(dir.path(), LogOptions::default()).unwrap();
}

#[tokio::test]
async fn a_terminated_system_frees_its_log_and_continues_after_restart_child() {
    let dir = tempfile::tempdir().unwrap();
    let (child, keeper) = Streamkeeper::builder().log(&dir).child_spec("streams");
    let supervisor = supervise(vec![child]).await;
    keeper.create("s", stream().body("a")).await.unwrap();

    supervisor.terminate_child("streams").await.unwrap();
    assert!(keeper.append("s", message("refused")).await.unwrap_err().is_retryable());
    assert!(keeper.stopped().now_or_never().is_none());
    drop(LogStorage::open(dir.path(), LogOptions::default()).unwrap());

    supervisor.restart_child("streams").await.unwrap();
    keeper.append("s", message("b")).await.unwrap();
    assert_eq!(contents(&keeper, &name("s")).await, "ab");

    supervisor.terminate_child("streams").await.unwrap();
    assert!(supervisor.shutdown(DEADLINE).await.is_clean());
    assert_eq!(keeper.stopped().await, ExitReason::Shutdown);
}

struct Application;

impl Actor for Application {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_parent_answers_the_accepted_appends() {
    let ends: [fn(&ActorRef<()>); 3] =
        [|parent| parent.stop(None), |parent| parent.drain().unwrap(), |parent| parent.kill()];
    for end in ends {
        let storage = Scripted::new();
        let (parent, _) = Actor::spawn(None, Application, ()).await.unwrap();
        let builder = Streamkeeper::builder().shared_storage(storage.clone());
        let keeper = builder.parent(parent.get_cell()).start().await.unwrap();
        keeper.create("s", stream()).await.unwrap();
        storage.script(|_| Fault::After(Duration::from_secs(1)));
        let mut appends = join_all((0..25).map(|_| keeper.append("s", message("x"))));
        assert!(futures::poll!(&mut appends).is_pending());
        end(&parent);
        assert!(appends.await.iter().all(Result::is_ok));
        assert_eq!(keeper.stopped().await, ExitReason::Shutdown);
        assert_eq!(storage.state("s").unwrap().tail, 25);
    }
}

#[tokio::test(start_paused = true)]
async fn a_system_with_a_higher_restart_limit_returns_at_once_unless_its_delays_are_exact() {
    let tolerant = StandardPolicy::permanent().intensity(100, Duration::from_secs(60));
    let policies: [(Arc<dyn RestartPolicy>, bool); 2] = [
        (Arc::new(tolerant.clone()), true),
        (Arc::new(tolerant.backoff(Backoff::default())), false),
    ];
    for (policy, is_prompt) in policies {
        let (mut child, keeper) = fragile().child_spec("streams");
        child.policy = policy;
        let _supervisor = supervise(vec![child]).await;
        keeper.create("s", stream()).await.unwrap();
        let mut outages = 0;
        for _ in 0..12 {
            keeper.append("s", message("x")).await.unwrap();
            assert!(keeper.kill("s"));
            sleep(Duration::from_millis(100)).await;
            outages += usize::from(keeper.health().is_err());
            sleep(Duration::from_secs(40)).await;
        }
        assert_eq!(outages == 0, is_prompt, "{outages}");
    }
}
