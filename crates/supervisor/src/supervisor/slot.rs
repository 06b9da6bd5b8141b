//! One child of a static supervisor: its spec, its phase, and the restart that it waits for.

use std::time::Duration;

use tokio::time::Instant;

use crate::history::History;
use crate::stopping::StopTarget;
use crate::{ChildId, ChildRef, ChildSpec, ChildState};

pub(super) struct Slot {
    pub(super) spec: ChildSpec,
    pub(super) phase: Phase,
    pub(super) generation: u64,
    /// Set until a job takes over the child's next start.
    pub(super) due: Option<Due>,
    /// Whether a job is stopping or starting this child.
    pub(super) busy: bool,
    pub(super) history: History,
}

pub(super) enum Phase {
    /// Waits for a start.
    Down,
    Running(ChildRef),
    Stopping(ChildRef),
    /// Ended by `terminate_child`, and not due.
    Terminated,
    /// Removed by its policy, or there was nothing to run.
    Ended,
}

/// The earliest time of a restart.
#[derive(Clone, Copy)]
pub(super) enum Due {
    /// After a delay, which begins when the siblings that restart too have stopped.
    After(Duration),
    /// At the end of a delay that has begun.
    At(Instant),
}

impl Slot {
    pub(super) fn new(spec: ChildSpec) -> Self {
        let history = History::default();
        Self { spec, phase: Phase::Down, generation: 0, due: None, busy: false, history }
    }

    pub(super) fn is(&self, id: ChildId) -> bool {
        self.child().is_some_and(|child| child.id() == id)
    }

    /// The child, if it is up.
    pub(super) fn child(&self) -> Option<&ChildRef> {
        match &self.phase {
            Phase::Running(child) | Phase::Stopping(child) => Some(child),
            Phase::Down | Phase::Terminated | Phase::Ended => None,
        }
    }

    /// The child, if it is up and was not asked to end.
    pub(super) fn running(&self) -> Option<&ChildRef> {
        match &self.phase {
            Phase::Running(child) => Some(child),
            _ => None,
        }
    }

    /// The state to report; `None` if the child was removed.
    pub(super) fn state(&self) -> Option<ChildState> {
        match self.phase {
            Phase::Down => Some(ChildState::Restarting),
            Phase::Running(_) => Some(ChildState::Running),
            Phase::Stopping(_) => Some(ChildState::Stopping),
            Phase::Terminated => Some(ChildState::Terminated),
            Phase::Ended => None,
        }
    }

    /// The child and its shutdown settings, if it is up.
    pub(super) fn target(&self) -> Option<StopTarget> {
        self.child().map(|child| StopTarget {
            name: self.spec.id.clone(),
            child: child.clone(),
            shutdown: self.spec.shutdown,
        })
    }

    /// Like [`target`](Self::target), and records that the child's exit is expected.
    pub(super) fn begin_stop(&mut self) -> Option<StopTarget> {
        let target = self.target()?;
        self.phase = Phase::Stopping(target.child.clone());
        Some(target)
    }

    /// Makes the child due, unless it was removed. It keeps a delay of its own.
    pub(super) fn join_restart(&mut self) {
        match self.phase {
            Phase::Ended => return,
            Phase::Terminated => self.phase = Phase::Down,
            Phase::Down | Phase::Running(_) | Phase::Stopping(_) => {}
        }
        self.due.get_or_insert(Due::After(Duration::ZERO));
    }

    /// Leaves a child that is down terminated, unless a sibling's restart has made it due.
    pub(super) fn keep_down(&mut self) {
        if self.due.is_none() {
            self.phase = Phase::Terminated;
        }
    }

    /// Whether the child has a delay that has not passed.
    pub(super) fn is_delayed(&self, now: Instant) -> bool {
        match self.due {
            Some(Due::After(delay)) => !delay.is_zero(),
            Some(Due::At(end)) => now < end,
            None => false,
        }
    }
}
