//! The time of a stream's last use. Readers update it without a message to its actor.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::{Expiry, StreamId, StreamState};

use crate::runtime::Runtime;

/// Time for which clients can return after an outage, unless the TTL of their stream is shorter.
/// With a whole TTL, a long one would never end in a cluster whose nodes are restarted regularly.
pub(crate) const OUTAGE_GRACE: Duration = Duration::from_secs(3600);

/// The time of the last use of a stream with a TTL.
///
/// Each read updates it in memory. It is recorded when the recorded time lags by more than a tenth
/// of the TTL ([`step`]), so that reads cause few writes. After a restart the lag is added back
/// ([`recovered`]), so that a stream never expires too early.
#[derive(Debug)]
pub(crate) struct LastAccess {
    latest: AtomicI64,
    recorded: AtomicI64,
}

/// Maximum lag of the recorded time of last use.
fn step(expiry: Expiry) -> Option<Duration> {
    match expiry {
        Expiry::Ttl(ttl) => {
            let tenth = ttl.duration() / 10;
            Some(tenth.clamp(Duration::from_millis(50), Duration::from_secs(3600)))
        }
        Expiry::Never | Expiry::At(_) => None,
    }
}

/// The latest possible time of last use, given the recorded one.
fn recovered(recorded: Timestamp, expiry: Expiry, now: Timestamp) -> Timestamp {
    let step = step(expiry).unwrap_or_default();
    // Add the step twice, because the record of the last step may have been in flight.
    recorded.plus(2 * step).min(now).max(recorded)
}

/// The time of last use with which a stream outlasts an outage at the given time.
fn after_outage(outage: Timestamp, expiry: Expiry) -> Timestamp {
    let Expiry::Ttl(ttl) = expiry else { return Timestamp::MIN };
    before(outage, ttl.duration().saturating_sub(OUTAGE_GRACE))
}

fn before(time: Timestamp, span: Duration) -> Timestamp {
    let millis = i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
    Timestamp::from_millis(time.as_millis().saturating_sub(millis))
}

/// The latest possible time of last use of a stream of which memory knows nothing.
fn latest_possible(state: &StreamState, runtime: &Runtime) -> Timestamp {
    let expiry = state.config.expiry;
    if !expiry.slides() {
        return state.touched_at;
    }
    let now = runtime.clock.now();
    let unstored = runtime.storage.unstored_use().map_or(Timestamp::MIN, |time| time.min(now));
    let used = recovered(state.touched_at.max(unstored), expiry, now);
    runtime.last_outage.lock().map_or(used, |outage| used.max(after_outage(outage, expiry)))
}

impl Default for LastAccess {
    /// Creates the state of a stream that was never used.
    fn default() -> Self {
        Self { latest: AtomicI64::new(i64::MIN), recorded: AtomicI64::new(i64::MIN) }
    }
}

/// Last access of the latest incarnation of a stream. Survives crashes of its actor, recorded or
/// not.
#[derive(Debug, Default)]
pub(crate) struct LastAccessCell(Mutex<Option<(StreamId, Arc<LastAccess>)>>);

impl LastAccessCell {
    /// Continues with the last access of a stream that was dormant.
    pub(crate) fn set(&self, id: StreamId, access: Arc<LastAccess>) {
        *self.0.lock() = Some((id, access));
    }

    /// Returns the last access of an incarnation, or a new one if it is not known.
    pub(crate) fn of_incarnation(&self, id: StreamId) -> Arc<LastAccess> {
        let mut last = self.0.lock();
        match &*last {
            Some((known, access)) if *known == id => access.clone(),
            _ => last.insert((id, Arc::default())).1.clone(),
        }
    }
}

impl LastAccess {
    /// Restores the last access of a stream from its records.
    pub(crate) fn recovered(state: &StreamState, runtime: &Runtime) -> Self {
        let access = Self::default();
        access.recover(state, runtime);
        access
    }

    /// Updates the last access from the stream's records. The value in memory may be later.
    pub(crate) fn recover(&self, state: &StreamState, runtime: &Runtime) {
        let recorded = state.touched_at;
        let latest = match self.latest.load(Ordering::Acquire) {
            i64::MIN => latest_possible(state, runtime),
            _ => recorded,
        };
        self.latest.fetch_max(latest.as_millis(), Ordering::AcqRel);
        self.recorded.store(recorded.as_millis(), Ordering::Release);
    }

    #[cfg(test)]
    fn new(at: Timestamp) -> Self {
        let access = Self::default();
        access.record(at);
        access
    }

    pub(crate) fn latest(&self) -> Timestamp {
        Timestamp::from_millis(self.latest.load(Ordering::Acquire))
    }

    /// Updates the time of last use. Returns whether it must be recorded now; of several callers,
    /// only one gets `true`.
    pub(crate) fn note(&self, now: Timestamp, expiry: Expiry) -> bool {
        let Some(step) = step(expiry) else { return false };
        self.latest.fetch_max(now.as_millis(), Ordering::AcqRel);
        let recorded = self.recorded.load(Ordering::Acquire);
        let due = now.since(Timestamp::from_millis(recorded)) > step;
        due && self
            .recorded
            .compare_exchange(recorded, now.as_millis(), Ordering::AcqRel, Ordering::Relaxed)
            .is_ok()
    }

    /// Counts a use that the server has refused, or has kept waiting until now, unless the stream
    /// had expired when the request arrived. Returns whether it counts.
    pub(crate) fn renew(&self, now: Timestamp, waited: Duration, expiry: Expiry) -> bool {
        let deadline = expiry.deadline(self.latest()).filter(|_| expiry.slides());
        let counts = deadline.is_some_and(|deadline| deadline > before(now, waited));
        if counts {
            self.latest.fetch_max(now.as_millis(), Ordering::AcqRel);
        }
        counts
    }

    /// Keeps the stream for its TTL or for [`OUTAGE_GRACE`], whichever is shorter, unless it has
    /// expired.
    pub(crate) fn outlast_outage(&self, now: Timestamp, expiry: Expiry) {
        if expiry.deadline(self.latest()).is_some_and(|deadline| deadline > now) {
            self.latest.fetch_max(after_outage(now, expiry).as_millis(), Ordering::AcqRel);
        }
    }

    /// Applies a recorded use.
    pub(crate) fn record(&self, at: Timestamp) {
        self.latest.fetch_max(at.as_millis(), Ordering::AcqRel);
        self.recorded.fetch_max(at.as_millis(), Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use streamkeeper_protocol::Ttl;

    fn at(millis: i64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    #[test]
    fn reads_move_the_last_use_and_record_it_now_and_then() {
        let ttl = Expiry::Ttl(Ttl::parse(b"10").unwrap());
        let access = LastAccess::new(at(0));
        let recorded: Vec<i64> =
            (0..=30).map(|i| i * 100).filter(|t| access.note(at(*t), ttl)).collect();
        assert_eq!(recorded, [1100, 2200]);
        assert_eq!(access.latest(), at(3000));
        assert!(!access.note(at(99_999), Expiry::Never));
    }

    #[test]
    fn a_recovered_stream_never_ends_earlier() {
        let ttl = Expiry::Ttl(Ttl::parse(b"10").unwrap());
        let access = LastAccess::new(at(0));
        let mut recorded = at(0);
        for now in (0..20_000).step_by(70).map(at) {
            if access.note(now, ttl) {
                recorded = now;
            }
            assert!(recovered(recorded, ttl, now) >= access.latest());
            assert!(
                recovered(recorded, ttl, now.plus(Duration::from_secs(60)))
                    <= recorded.plus(Duration::from_secs(2))
            );
        }
    }
}
