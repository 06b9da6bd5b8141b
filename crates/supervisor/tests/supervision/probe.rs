//! The child that all tests use, and an observer that records its events.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_supervisor::{
    Backoff, ChildEvent, ChildFailure, ChildRef, ChildSpec, ChildStartError, DynamicSupervisor,
    Observer, RestartPolicy, StandardPolicy,
};
use tokio::sync::{oneshot, watch};

/// Messages to a probe.
pub(crate) enum Command {
    /// Counts the pings and replies with the count.
    Ping(oneshot::Sender<u32>),
    Panic,
    Fail,
    Finish,
    /// Processes the message for this long.
    Work(Duration),
    /// Never returns.
    Hang,
}

#[derive(Default)]
pub(crate) struct Probe {
    /// Counts the calls of `post_stop`.
    pub(crate) goodbyes: Arc<AtomicU32>,
}

impl Actor for Probe {
    type Msg = Command;
    type State = u32;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Command>, (): ()) -> Result<u32, ActorProcessingErr> {
        Ok(0)
    }

    async fn handle(
        &self,
        myself: ActorRef<Command>,
        message: Command,
        pings: &mut u32,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Command::Ping(reply) => {
                *pings += 1;
                let _ = reply.send(*pings);
            }
            Command::Panic => panic!("on purpose"),
            Command::Fail => return Err(ChildFailure::new("on purpose").into()),
            Command::Finish => myself.stop(None),
            Command::Work(time) => tokio::time::sleep(time).await,
            Command::Hang => std::future::pending().await,
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Command>, _: &mut u32) -> Result<(), ActorProcessingErr> {
        self.goodbyes.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}

/// A spec of a probe.
pub(crate) fn spec(policy: impl RestartPolicy) -> ChildSpec {
    named("probe", policy)
}

pub(crate) fn named(id: &str, policy: impl RestartPolicy) -> ChildSpec {
    ChildSpec::actor(id, policy, || (Probe::default(), ()))
}

/// A spec whose start fails if `fails` returns true for its number, counted from one.
pub(crate) fn flaky(
    id: &str,
    policy: impl RestartPolicy,
    fails: impl Fn(u32) -> bool + Send + Sync + 'static,
) -> ChildSpec {
    let starts = AtomicU32::new(0);
    ChildSpec::new(id, policy, move |supervisor| {
        let failed = fails(starts.fetch_add(1, Ordering::SeqCst) + 1);
        async move {
            if failed {
                return Err(ChildStartError::failed("refused"));
            }
            let (child, _) = Probe::spawn_linked(None, Probe::default(), (), supervisor).await?;
            Ok(child.get_cell())
        }
    })
}

/// A permanent policy that waits exactly this long before each restart.
pub(crate) fn delayed(delay: Duration) -> StandardPolicy {
    let backoff = Backoff { initial: delay, max: delay, factor: 1.0, jitter: 0.0 };
    StandardPolicy::permanent().backoff(backoff)
}

/// Returns once everything has happened that waits for no timer. It needs paused time.
pub(crate) async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// A transient policy that never waits.
pub(crate) fn eager() -> StandardPolicy {
    StandardPolicy::transient().backoff(Backoff::NONE)
}

pub(crate) fn send_command(child: &ChildRef, message: Command) {
    let actor = child.actor().expect("a probe is an actor");
    actor.send_message(message).expect("the probe is up");
}

/// Sends a ping without waiting for the answer.
pub(crate) fn ping_later(child: &ChildRef) -> oneshot::Receiver<u32> {
    let (reply, answer) = oneshot::channel();
    send_command(child, Command::Ping(reply));
    answer
}

pub(crate) async fn ping(child: &ChildRef) -> u32 {
    ping_later(child).await.expect("the probe answers")
}

/// Records each event as a line, and the newest incarnation of each child.
pub(crate) struct Recorder(watch::Sender<Log>);

#[derive(Default)]
struct Log {
    lines: Vec<String>,
    started: Vec<(String, ChildRef)>,
}

impl Recorder {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(watch::Sender::default()))
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.0.borrow().lines.clone()
    }

    /// Returns how often `line` has been recorded.
    pub(crate) fn count(&self, line: &str) -> usize {
        self.0.borrow().lines.iter().filter(|recorded| *recorded == line).count()
    }

    /// Waits until `line` has been recorded `times` times.
    pub(crate) async fn seen(&self, line: &str, times: usize) {
        let enough = |log: &Log| log.lines.iter().filter(|l| *l == line).count() >= times;
        let mut log = self.0.subscribe();
        // If nothing else can happen, paused time jumps here: the test fails instead of hanging.
        let forever = Duration::from_secs(7200);
        let seen = tokio::time::timeout(forever, log.wait_for(enough)).await.is_ok();
        assert!(seen, "never saw {line:?} {times} times in {:#?}", self.lines());
    }

    /// Waits until a child has been started `times` times, and returns its newest incarnation.
    pub(crate) async fn started(&self, child: &str, times: usize) -> ChildRef {
        self.seen(&format!("{child} started"), times).await;
        let log = self.0.borrow();
        let newest = log.started.iter().rev().find(|(key, _)| key == child);
        newest.expect("it was started").1.clone()
    }
}

impl<K: Display> Observer<K> for Recorder {
    fn event(&self, event: &ChildEvent<K>) {
        let key = event.key().to_string();
        let what = match event {
            ChildEvent::Started { .. } => "started".to_owned(),
            ChildEvent::StartFailed { error, .. } => format!("start failed: {error}"),
            ChildEvent::Exited { reason, .. } => format!("exited: {reason}"),
            ChildEvent::Restarting { after, .. } => format!("restarting after {after:?}"),
            ChildEvent::Quarantined { reason, .. } => format!("quarantined: {reason}"),
            ChildEvent::Stopped { .. } => "stopped".to_owned(),
            ChildEvent::Escalated { reason, .. } => format!("escalated: {reason}"),
            _ => panic!("an unknown kind of event"),
        };
        self.0.send_modify(|log| {
            log.lines.push(format!("{key} {what}"));
            if let ChildEvent::Started { child, .. } = event {
                log.started.push((key, child.clone()));
            }
        });
    }
}

/// A supervisor without a parent, and its recorder.
pub(crate) async fn supervisor() -> (DynamicSupervisor<&'static str>, Arc<Recorder>) {
    let recorder = Recorder::new();
    let supervisor = DynamicSupervisor::start(recorder.clone(), 1, None).await;
    (supervisor.expect("nothing can fail"), recorder)
}
