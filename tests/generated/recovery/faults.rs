//! Counts the steps of a case, injects its faults, and collects the rules that it breaks.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// An outage that the client's default policy, which retries for 120 s, must outlast.
const OUTAGE: Duration = Duration::from_secs(115);
/// An outage in which that policy gives up.
const LONG_OUTAGE: Duration = Duration::from_secs(200);
/// The duration of a step before its effect, and again after it.
const HALF_STEP: Duration = Duration::from_millis(10);
/// A subject spins if it takes more steps than this within [`SPIN_PERIOD`].
/// A stopping writer repeats each of its five batches four times a second, which makes 200.
const SPIN_STEPS: usize = 250;
const SPIN_PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The step fails without an effect.
    Refuse,
    /// The step has its effect, and then fails.
    LoseReply,
    /// All steps of this kind are refused for [`OUTAGE`].
    Outage,
    LongOutage,
    /// Like `LongOutage`, but the steps never end instead of being refused.
    Silence,
    /// The subject is killed, or stopped if it has no supervisor. It starts again later.
    KillSubject,
    KillStream,
    RestartSystem,
    /// Live reads return at once from now on, as during a shutdown.
    EndLiveReads,
    /// All messages but the last are removed.
    Trim,
    /// The last message is erased.
    Erase,
}

impl Fault {
    pub(super) const ALL: &[Self] = &[
        Self::Refuse,
        Self::LoseReply,
        Self::Outage,
        Self::LongOutage,
        Self::KillSubject,
        Self::KillStream,
        Self::RestartSystem,
        Self::EndLiveReads,
        Self::Trim,
        Self::Erase,
    ];

    pub(super) fn all_but(excluded: &[Self]) -> Vec<Self> {
        Self::ALL.iter().copied().filter(|fault| !excluded.contains(fault)).collect()
    }
}

/// The faults of a case.
#[derive(Debug, Clone)]
pub(super) struct Plan {
    pub(super) at_steps: BTreeMap<usize, Fault>,
    /// The time from the start of a step to a kill, a restart or a removal of messages.
    pub(super) delay: Duration,
}

impl Plan {
    pub(super) fn count(&self, kinds: &[Fault]) -> usize {
        self.at_steps.values().filter(|fault| kinds.contains(fault)).count()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Request,
    Handler,
    Save,
}

/// The failure of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Injected {
    Refused,
    ReplyLost,
    /// The step never completes. If a subject spins, its case could not end otherwise.
    Halted,
}

pub(super) struct Faults {
    plan: Plan,
    state: Mutex<State>,
    has_action: Notify,
    has_broken_rule: Notify,
}

#[derive(Default)]
struct State {
    steps: usize,
    /// The times of the steps within [`SPIN_PERIOD`].
    recent: VecDeque<Instant>,
    outage_ends: BTreeMap<Step, Instant>,
    /// The faults that the environment has yet to carry out.
    actions: VecDeque<Fault>,
    broken: Vec<(&'static str, String)>,
}

impl Faults {
    pub(super) fn new(plan: Plan) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { plan, state, has_action: Notify::new(), has_broken_rule: Notify::new() })
    }

    /// Runs `effect` as one step, which takes time so that a kill can interrupt it.
    pub(super) async fn step<T>(
        &self,
        kind: Step,
        effect: impl Future<Output = T>,
    ) -> Result<T, Injected> {
        let begun = self.begin(kind);
        match begun {
            Err(Injected::Halted) => std::future::pending().await,
            Err(Injected::Refused) => return Err(Injected::Refused),
            Ok(()) | Err(Injected::ReplyLost) => {}
        }
        sleep(HALF_STEP).await;
        let result = effect.await;
        sleep(HALF_STEP).await;
        begun.map(|()| result)
    }

    /// Counts a step, and returns the failure that it must have.
    pub(super) fn begin(&self, kind: Step) -> Result<(), Injected> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let fault = self.plan.at_steps.get(&state.steps).copied();
        state.steps += 1;
        state.recent.retain(|at| now - *at < SPIN_PERIOD);
        state.recent.push_back(now);
        if state.recent.len() > SPIN_STEPS {
            drop(state);
            self.report("no loop spins", format!("{SPIN_STEPS} steps, the last a {kind:?}"));
            return Err(Injected::Halted);
        }
        match fault {
            Some(Fault::Outage) => {
                state.outage_ends.insert(kind, now + OUTAGE);
            }
            Some(Fault::LongOutage | Fault::Silence) => {
                state.outage_ends.insert(kind, now + LONG_OUTAGE);
            }
            None | Some(Fault::Refuse | Fault::LoseReply) => {}
            Some(action) => {
                state.actions.push_back(action);
                self.has_action.notify_one();
            }
        }
        let is_down = state.outage_ends.get(&kind).is_some_and(|end| now < *end);
        match fault {
            _ if is_down && self.plan.count(&[Fault::Silence]) > 0 => Err(Injected::Halted),
            _ if is_down => Err(Injected::Refused),
            Some(Fault::Refuse) => Err(Injected::Refused),
            Some(Fault::LoseReply) => Err(Injected::ReplyLost),
            _ => Ok(()),
        }
    }

    /// The end of the latest outage that has begun for steps of this kind.
    pub(super) fn outage_end(&self, kind: Step) -> Option<Instant> {
        self.state.lock().outage_ends.get(&kind).copied()
    }

    /// Waits for a fault that the environment carries out. Returns it with its delay. Cancel safe.
    pub(super) async fn next_action(&self) -> (Fault, Duration) {
        loop {
            if let Some(action) = self.state.lock().actions.pop_front() {
                return (action, self.plan.delay);
            }
            self.has_action.notified().await;
        }
    }

    pub(super) fn steps(&self) -> usize {
        self.state.lock().steps
    }

    /// Reports a broken rule, which ends the case.
    pub(super) fn report(&self, rule: &'static str, detail: impl Into<String>) {
        self.state.lock().broken.push((rule, detail.into()));
        self.has_broken_rule.notify_one();
    }

    pub(super) async fn until_broken(&self) {
        self.has_broken_rule.notified().await;
    }

    pub(super) fn broken_rules(&self) -> Vec<(&'static str, String)> {
        self.state.lock().broken.clone()
    }
}
