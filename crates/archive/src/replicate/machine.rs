//! The state machine of the archiver: what follows from success, failure and loss.

use std::time::Duration;

use streamkeeper_supervisor::Backoff;

/// Maximum pause after the first failure. It doubles with each further one.
const FIRST_RETRY: Duration = Duration::from_secs(1);
/// Maximum pause after a failure.
const LAST_RETRY: Duration = Duration::from_secs(60);

/// State of a continuous archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ArchivePhase {
    /// The server looks whether it may write to the archive.
    Claiming,
    /// The first copy of a term is on its way. Until it is complete, a restore gets the state
    /// before the term.
    Copying,
    /// The archive follows the log.
    Following,
    /// The last request has failed, and is repeated.
    Behind,
    /// Another server has taken over the archive.
    Fenced,
}

/// An event that changes the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// The server may write. A new term needs a complete copy.
    Claimed { is_new_term: bool },
    /// A step was stored, or none was necessary. `is_complete` unless more is durable already.
    Stepped { is_complete: bool },
    /// A complete copy was stored.
    Copied,
    /// The writer has to look at the archive again: another one may have written to it, or the log
    /// no longer has all of the journal that the archive lacks.
    Lost,
    /// A request has failed. Even a refusal may pass, such as that of a service that restarts.
    Failed,
    /// The archive belongs to another server now.
    Fenced,
}

/// The state of the archiver.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Machine {
    is_claimed: bool,
    has_copy: bool,
    is_fenced: bool,
    /// Consecutive failures.
    failures: u32,
    /// The next request is due at once.
    has_more: bool,
    /// A step has succeeded since the last claim.
    has_stepped: bool,
}

impl Machine {
    pub(super) fn on(self, event: Event) -> Self {
        let well = Self { failures: 0, ..self };
        match event {
            Event::Claimed { is_new_term } => {
                Self { is_claimed: true, has_copy: !is_new_term, has_more: true, ..well }
            }
            Event::Stepped { is_complete } => {
                Self { has_more: !is_complete, has_stepped: true, ..well }
            }
            Event::Copied => Self { has_copy: true, ..self },
            // Appends are lost until a claim finds the take-over. Only repeated claims wait.
            Event::Lost => {
                Self { has_more: self.has_stepped, is_fenced: self.is_fenced, ..Self::default() }
            }
            Event::Failed => Self { failures: self.failures.saturating_add(1), ..self },
            Event::Fenced => Self { is_fenced: true, ..self },
        }
    }

    pub(super) fn phase(&self) -> ArchivePhase {
        match self {
            Self { is_fenced: true, .. } => ArchivePhase::Fenced,
            Self { failures: 1.., .. } => ArchivePhase::Behind,
            Self { is_claimed: false, .. } => ArchivePhase::Claiming,
            Self { has_copy: false, .. } => ArchivePhase::Copying,
            _ => ArchivePhase::Following,
        }
    }

    /// Whether a restore gets the data of this term.
    pub(super) fn has_copy(&self) -> bool {
        self.has_copy
    }

    /// Whether the next request is a claim, not a step.
    pub(super) fn needs_claim(&self) -> bool {
        !self.is_claimed
    }

    /// The pause before the next request, if steps are `interval` apart.
    pub(super) fn pause(&self, interval: Duration) -> Duration {
        match self.failures.checked_sub(1) {
            Some(n) => Backoff::doubling(interval.min(FIRST_RETRY), LAST_RETRY).full(n),
            None if self.has_more => Duration::ZERO,
            None => interval,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(3);

    fn after(events: &[Event]) -> Machine {
        events.iter().fold(Machine::default(), |machine, event| machine.on(*event))
    }

    #[test]
    fn it_claims_copies_and_follows() {
        use Event::{Claimed, Copied, Fenced, Lost, Stepped};
        let new = Claimed { is_new_term: true };
        let stepped = Stepped { is_complete: true };
        for (events, phase) in [
            (&[][..], ArchivePhase::Claiming),
            (&[new, stepped], ArchivePhase::Copying),
            (&[new, stepped, Copied], ArchivePhase::Following),
            (&[Claimed { is_new_term: false }], ArchivePhase::Following),
            (&[new, Copied, Lost], ArchivePhase::Claiming),
            (&[new, Copied, Fenced], ArchivePhase::Fenced),
            (&[new, Copied, Fenced, stepped], ArchivePhase::Fenced),
        ] {
            assert_eq!(after(events).phase(), phase, "{events:?}");
        }
        assert_eq!(after(&[new, stepped]).pause(INTERVAL), INTERVAL);
        assert_eq!(after(&[new, Stepped { is_complete: false }]).pause(INTERVAL), Duration::ZERO);
    }

    #[test]
    fn only_the_first_claim_after_a_step_follows_at_once() {
        use Event::{Claimed, Lost, Stepped};
        let claimed = Claimed { is_new_term: false };
        let lost = after(&[claimed, Stepped { is_complete: true }, Lost]);
        assert_eq!(lost.pause(INTERVAL), Duration::ZERO);
        assert_eq!(lost.on(Lost).pause(INTERVAL), INTERVAL);
        assert_eq!(lost.on(claimed).on(Lost).pause(INTERVAL), INTERVAL);
    }

    #[test]
    fn failures_are_repeated_with_growing_pauses() {
        let mut machine = after(&[Event::Claimed { is_new_term: false }]);
        let mut pauses = Vec::new();
        for _ in 0..8 {
            machine = machine.on(Event::Failed);
            pauses.push(machine.pause(INTERVAL).as_secs());
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(machine.phase(), ArchivePhase::Behind);
        machine = machine.on(Event::Stepped { is_complete: true });
        assert_eq!((machine.phase(), machine.pause(INTERVAL)), (ArchivePhase::Following, INTERVAL));
    }
}
