//! Items of `streamkeeper-supervisor`.

use ::streamkeeper_supervisor::*;

use super::{any, implements};

async fn items() {
    { use ::streamkeeper_supervisor::{ChildEvent, ChildInfo, DynamicSupervisor, Key, Observer, PartitionedSupervisor, RestartPolicy, StartFn}; }
    implements!(Backoff: Clone + Copy + Debug + Default + PartialEq + Send + Sync + Unpin);
    let _ = Backoff { initial: any::<std::time::Duration>(), max: any::<std::time::Duration>(), factor: any::<f64>(), jitter: any::<f64>(), ..Default::default() };
    let _: std::time::Duration = any::<&Backoff>().delay(any::<u32>(), any::<f64>());
    implements!(ChildCounts: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _: &usize = &any::<ChildCounts>().total;
    let _: &usize = &any::<ChildCounts>().running;
    let _: &usize = &any::<ChildCounts>().restarting;
    let _: &usize = &any::<ChildCounts>().quarantined;
    implements!(ChildState: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = ChildState::Quarantined(any::<ExitReason>());
    match any::<ChildState>() { ChildState::Starting | ChildState::Running | ChildState::Restarting | ChildState::Stopping | ChildState::Quarantined(..) => {} _ => {} }
    implements!(ChildId: Clone + Copy + Debug + Display + PartialEq + Eq + Hash + Send + Sync + Unpin);
    let _ = ChildId::Actor(any());
    let _ = ChildId::Task(any::<TaskId>());
    match any::<ChildId>() { ChildId::Actor(..) | ChildId::Task(..) => {} _ => {} }
    implements!(ChildRef: Clone + Debug + Send + Sync + Unpin);
    let _ = ChildRef::from(any::<TaskRef>());
    let _ = ChildRef::Actor(any());
    let _ = ChildRef::Task(any::<TaskRef>());
    match any::<ChildRef>() { ChildRef::Actor(..) | ChildRef::Task(..) => {} _ => {} }
    let _: ChildId = any::<&ChildRef>().id();
    let _: Option<_> = any::<&ChildRef>().actor();
    let _: Option<&TaskRef> = any::<&ChildRef>().task();
    any::<&ChildRef>().drain();
    any::<&ChildRef>().stop();
    any::<&ChildRef>().kill();
    let _: bool = any::<&ChildRef>().has_ended();
    any::<&ChildRef>().wait().await;
    implements!(ChildSpec: Clone + Debug + Send + Sync + Unpin);
    let _ = ChildSpec { id: any::<String>(), policy: any(), shutdown: any::<Shutdown>(), start: any::<std::sync::Arc<StartFn>>() };
    let _: ChildSpec = any::<ChildSpec>().shutdown(any::<Shutdown>());
    implements!(Shutdown: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Shutdown::Drain { timeout: any::<std::time::Duration>() };
    let _ = Shutdown::Stop { timeout: any::<std::time::Duration>() };
    match any::<Shutdown>() { Shutdown::Drain { .. } | Shutdown::Stop { .. } | Shutdown::BrutalKill => {} }
    let _: std::time::Duration = any::<Shutdown>().timeout();
    implements!(ForgetError: Clone + Copy + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    match any::<ForgetError>() { ForgetError::NotFound | ForgetError::NotQuarantined => {} }
    implements!(LiftError: Clone + Debug + Display + Error + Send + Sync + Unpin);
    let _ = LiftError::from(any::<ChildStartError>());
    let _ = LiftError::Start(any::<ChildStartError>());
    match any::<LiftError>() { LiftError::NotFound | LiftError::NotQuarantined | LiftError::Start(..) => {} }
    implements!(TerminateError: Clone + Copy + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    match any::<TerminateError>() { TerminateError::NotFound => {} }
    implements!(NoObserver: Clone + Copy + Debug + Default + Send + Sync + Unpin);
    implements!(ChildFailure: Clone + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    let _: ChildFailure = ChildFailure::new(any::<&str>());
    implements!(ExitReason: Clone + Debug + Display + PartialEq + Eq + Send + Sync + Unpin);
    let _ = ExitReason::Panicked(any::<String>());
    let _ = ExitReason::Failed(any::<String>());
    let _ = ExitReason::StartFailed(any::<String>());
    match any::<ExitReason>() { ExitReason::Normal | ExitReason::Shutdown | ExitReason::Killed | ExitReason::Panicked(..) | ExitReason::Failed(..) | ExitReason::Cancelled | ExitReason::StartFailed(..) => {} }
    let _: bool = any::<&ExitReason>().is_abnormal();
    let _: &'static str = any::<&ExitReason>().kind();
    let _: Option<ExitReason> = ExitReason::from_event(any());
    implements!(Intensity: Clone + Copy + Debug + Default + PartialEq + Eq + Hash + Send + Sync + Unpin);
    let _ = Intensity { max_restarts: any::<u32>(), period: any::<std::time::Duration>(), ..Default::default() };
    let _: Intensity = Intensity::new(any::<u32>(), any::<std::time::Duration>());
    implements!(RestartWindow: Clone + Debug + Send + Sync + Unpin);
    let _: RestartWindow = RestartWindow::new(any::<Intensity>());
    any::<&mut RestartWindow>().record(any::<std::time::Duration>());
    let _: u32 = any::<&mut RestartWindow>().count(any::<std::time::Duration>());
    let _: bool = any::<&mut RestartWindow>().is_exhausted(any::<std::time::Duration>());
    any::<&mut RestartWindow>().clear();
    implements!(Parent: Clone + Debug + Send + Sync + Unpin);
    let _ = any::<&Parent>().cell();
    implements!(PartitionFlags: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = PartitionFlags { partitions: any(), intensity: any::<Intensity>(), shutdown: any::<Shutdown>(), seed: any::<u64>(), ..Default::default() };
    implements!(Incident<'_>: Clone + Copy + Debug + Send + Sync + Unpin);
    let _: &&str = &any::<Incident<'_>>().child;
    let _: &&ExitReason = &any::<Incident<'_>>().exit;
    let _: &u32 = &any::<Incident<'_>>().restarts_in_period;
    let _: &u32 = &any::<Incident<'_>>().consecutive;
    let _: &u64 = &any::<Incident<'_>>().restarts;
    let _: &std::time::Duration = &any::<Incident<'_>>().uptime;
    let _: &f64 = &any::<Incident<'_>>().chance;
    let _: Incident<'_> = <Incident<'_>>::first(any::<&str>(), any::<&ExitReason>());
    implements!(OnExhausted: Clone + Copy + Debug + PartialEq + Eq + Hash + Send + Sync + Unpin);
    match any::<OnExhausted>() { OnExhausted::Quarantine | OnExhausted::Escalate | OnExhausted::Stop => {} }
    implements!(StandardPolicy: Clone + Debug + PartialEq + Send + Sync + Unpin);
    let _ = StandardPolicy { restart: any::<Restart>(), intensity: any::<Intensity>(), backoff: any::<Backoff>(), on_exhausted: any::<OnExhausted>() };
    let _: StandardPolicy = StandardPolicy::permanent();
    let _: StandardPolicy = StandardPolicy::transient();
    let _: StandardPolicy = StandardPolicy::temporary();
    let _: StandardPolicy = any::<StandardPolicy>().intensity(any::<u32>(), any::<std::time::Duration>());
    let _: StandardPolicy = any::<StandardPolicy>().backoff(any::<Backoff>());
    let _: StandardPolicy = any::<StandardPolicy>().on_exhausted(any::<OnExhausted>());
    implements!(Verdict: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Verdict::Restart { after: any::<std::time::Duration>() };
    match any::<Verdict>() { Verdict::Restart { .. } | Verdict::Quarantine | Verdict::Stop | Verdict::Escalate => {} }
    implements!(Restart: Clone + Copy + Debug + PartialEq + Eq + Hash + Send + Sync + Unpin);
    match any::<Restart>() { Restart::Permanent | Restart::Transient | Restart::Temporary => {} }
    let _: bool = any::<Restart>().should_restart(any::<&ExitReason>());
    implements!(ShutdownReport: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = ShutdownReport { drained: any::<usize>(), stopped: any::<Vec<String>>(), killed: any::<Vec<String>>(), ..Default::default() };
    let _: bool = any::<&ShutdownReport>().is_clean();
    implements!(ChildStartError: Clone + Debug + Display + Error + Send + Sync + Unpin);
    let _ = ChildStartError::Failed(any());
    let _ = ChildStartError::Panicked(any::<String>());
    match any::<ChildStartError>() { ChildStartError::AlreadyStarted | ChildStartError::ShuttingDown | ChildStartError::Ignored | ChildStartError::Failed(..) | ChildStartError::Panicked(..) => {} }
    implements!(Strategy: Clone + Copy + Debug + Default + PartialEq + Eq + Hash + Send + Sync + Unpin);
    match any::<Strategy>() { Strategy::OneForOne | Strategy::OneForAll | Strategy::RestForOne => {} }
    implements!(Supervisor: Clone + Debug + Send + Sync + Unpin);
    let _: Result<Supervisor, ChildStartError> = Supervisor::start(any::<SupervisorFlags>(), any::<Vec<ChildSpec>>(), any(), any()).await;
    let _ = any::<&Supervisor>().cell();
    let _: Vec<ChildInfo<String>> = any::<&Supervisor>().which_children().await;
    let _: ShutdownReport = any::<&Supervisor>().shutdown(any::<std::time::Duration>()).await;
    let _: ExitReason = any::<&Supervisor>().stopped().await;
    implements!(SupervisorFlags: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = SupervisorFlags { strategy: any::<Strategy>(), intensity: any::<Intensity>(), seed: any::<u64>(), ..Default::default() };
    implements!(TaskContext: Clone + Debug + Send + Sync + Unpin);
    let _: &TaskRef = any::<&TaskContext>().task();
    any::<&TaskContext>().drain_requested().await;
    let _ = any::<&TaskContext>().poll_drain_requested(any());
    any::<&TaskContext>().stop_requested().await;
    let _: bool = any::<&TaskContext>().is_stop_requested();
    implements!(TaskFailure: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _: &&'static str = &any::<TaskFailure>().task;
    let _: &ExitReason = &any::<TaskFailure>().reason;
    implements!(TaskId: Clone + Copy + Debug + Display + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    implements!(TaskRef: Clone + Debug + Send + Sync + Unpin);
    let _: TaskId = any::<&TaskRef>().id();
    any::<&TaskRef>().drain();
    any::<&TaskRef>().stop();
    any::<&TaskRef>().kill();
    let _: bool = any::<&TaskRef>().has_ended();
    any::<&TaskRef>().wait().await;
    implements!(TaskScope: Clone + Debug + Send + Sync + Unpin);
    let _: usize = any::<&TaskScope>().len();
    let _: bool = any::<&TaskScope>().is_empty();
    let _: Vec<&'static str> = any::<&TaskScope>().names();
    let _: ShutdownReport = any::<&TaskScope>().close(any::<std::time::Duration>()).await;
    any::<&TaskScope>().reopen();
}

fn futures_can_be_spawned() -> impl Send {
    items()
}
