//! The restart policy of the storm: decides by the fate of a stream and logs every incident.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper::supervisor::{Backoff, Incident, RestartPolicy, StandardPolicy, Verdict};

use super::{Fate, INJECTED};

/// The number of restarts allowed for a doomed stream before its quarantine.
const DOOMED_RESTARTS: u32 = 3;

/// A restart policy that logs each incident, by the name of the stream: the kind of the exit, and
/// the verdict.
#[derive(Debug, Clone)]
pub(crate) struct Book {
    lines: Arc<Mutex<BTreeMap<String, Vec<Line>>>>,
    period: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Line {
    exit: &'static str,
    /// The number of earlier restarts that the system counted, at most those since the last
    /// other verdict.
    restarts: u32,
    /// `None` if the policy panicked.
    verdict: Option<Verdict>,
}

impl Line {
    fn is_restart(&self) -> bool {
        matches!(self.verdict, Some(Verdict::Restart { .. }))
    }

    fn is_quarantine(&self) -> bool {
        self.verdict == Some(Verdict::Quarantine)
    }
}

impl RestartPolicy for Book {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        let fate = Fate::of_text(incident.child);
        let verdict = (fate != Fate::Cursed).then(|| self.policy(fate).decide(incident));
        let mut book = self.lines.lock();
        let lines = book.entry(incident.child.to_owned()).or_default();
        let round = lines.iter().rev().take_while(|line| line.is_restart());
        let restarts = round.take(incident.restarts_within(self.period) as usize).count() as u32;
        lines.push(Line { exit: incident.exit.kind(), restarts, verdict });
        verdict.unwrap_or_else(|| panic!("{INJECTED}: the policy panics"))
    }
}

impl Book {
    /// Creates the policies. Restarts count for `period`.
    pub(crate) fn new(period: Duration) -> Self {
        Self { lines: Arc::default(), period }
    }

    fn policy(&self, fate: Fate) -> StandardPolicy {
        let backoff = Backoff { max: Duration::from_millis(20), ..Backoff::default() };
        match fate {
            Fate::Stops => StandardPolicy::temporary(),
            Fate::Doomed => StandardPolicy::transient().intensity(DOOMED_RESTARTS, self.period),
            _ => StandardPolicy::transient().intensity(1_000_000, self.period),
        }
        .backoff(backoff)
    }

    /// Returns the incidents of a stream so far.
    pub(crate) fn lines(&self, name: &str) -> Vec<Line> {
        self.lines.lock().get(name).cloned().unwrap_or_default()
    }

    /// Returns the number of incidents by the kind of the exit.
    pub(crate) fn exits(&self) -> BTreeMap<&'static str, u64> {
        let mut exits = BTreeMap::new();
        for line in self.lines.lock().values().flatten() {
            *exits.entry(line.exit).or_default() += 1;
        }
        exits
    }

    /// Returns the total number of restarts.
    pub(crate) fn restarts(&self) -> usize {
        self.lines.lock().values().flatten().filter(|line| line.is_restart()).count()
    }

    /// Checks that each verdict about a stream matches its fate.
    ///
    /// # Panics
    ///
    /// If one does not: a sibling was disturbed, or a quarantine is not as configured.
    pub(crate) fn check(&self, name: &str) {
        let lines = self.lines(name);
        let is_as_configured = |line: &Line| match Fate::of_text(name) {
            Fate::Calm => false,
            Fate::Stops => line.verdict == Some(Verdict::Stop),
            Fate::Cursed => line.verdict.is_none(),
            Fate::Doomed if line.is_quarantine() => line.restarts == DOOMED_RESTARTS,
            Fate::Doomed => line.is_restart() && line.restarts < DOOMED_RESTARTS,
            Fate::Panics | Fate::Fails | Fate::Killed | Fate::Brief => line.is_restart(),
        };
        assert!(lines.iter().all(is_as_configured), "{name}: {lines:?}");
    }

    /// Like [`check`](Self::check), for a stream that has reached a quarantine which was not
    /// lifted. A doomed stream must have received all its restarts before each quarantine.
    pub(crate) fn check_quarantined(&self, name: &str) {
        self.check(name);
        let lines = self.lines(name);
        assert!(!lines.is_empty(), "{name} has not crashed");
        if Fate::of_text(name) == Fate::Doomed {
            // A quarantine ends by itself after a while, and the stream may then crash again.
            let rounds: Vec<_> = lines.split(Line::is_quarantine).collect();
            let ended = &rounds[..rounds.len() - 1];
            // There may be earlier restarts that no longer counted.
            let is_complete = |restarts: &&[Line]| restarts.len() >= DOOMED_RESTARTS as usize;
            assert!(!ended.is_empty() && ended.iter().all(is_complete), "{name}: {lines:?}");
        }
    }
}
