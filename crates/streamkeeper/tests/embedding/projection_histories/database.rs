//! A projection whose database is slow, refuses commits, loses replies and panics.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::{Offset, Projection, ProjectionError, StreamName};
use tokio::time::sleep;

use super::ledger::{EventId, Ledger};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// Its clones are connections to the same data.
#[derive(Clone)]
pub(super) struct Database(Arc<Mutex<State>>);

struct State {
    random: StdRng,
    instances: usize,
    can_fail: bool,
    can_panic: bool,
    /// The streams with a running call.
    busy: BTreeSet<StreamName>,
    ledger: Ledger,
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Refusal,
    LostReply,
    Panic,
}

/// A running call, which a kill may drop.
struct Call<'a>(&'a Database, &'a StreamName);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.0.0.lock().busy.remove(self.1);
    }
}

impl Database {
    pub(super) fn new(seed: u64, instances: usize, can_panic: bool) -> Self {
        Self(Arc::new(Mutex::new(State {
            random: StdRng::seed_from_u64(seed),
            instances,
            can_fail: true,
            can_panic,
            busy: BTreeSet::new(),
            ledger: Ledger::default(),
        })))
    }

    pub(super) fn ledger(&self) -> MappedMutexGuard<'_, Ledger> {
        MutexGuard::map(self.0.lock(), |state| &mut state.ledger)
    }

    /// Ends all faults.
    pub(super) fn recover(&self) {
        self.0.lock().can_fail = false;
    }

    async fn call<T>(
        &self,
        name: &StreamName,
        commit: impl FnOnce(&mut Ledger) -> T,
    ) -> Outcome<T> {
        let is_alone = self.0.lock().busy.insert(name.clone());
        let _call = Call(self, name);
        self.ledger().require(is_alone, || format!("{name}: two calls run at once"));
        let fault = self.next_fault();
        self.travel().await;
        if fault == Some(Fault::Refusal) {
            return Err("refused".into());
        }
        let result = commit(&mut self.ledger());
        self.travel().await;
        match fault {
            // Unlike `panic!`, this prints nothing.
            Some(Fault::Panic) => std::panic::resume_unwind(Box::new("a bug")),
            Some(_) => Err("the reply was lost".into()),
            None => Ok(result),
        }
    }

    fn next_fault(&self) -> Option<Fault> {
        let mut state = self.0.lock();
        match state.random.random_range(0..200) {
            _ if !state.can_fail => None,
            0..10 => Some(Fault::Refusal),
            10..20 => Some(Fault::LostReply),
            20 if state.can_panic => Some(Fault::Panic),
            _ => None,
        }
    }

    /// Takes the time of a request or a reply.
    async fn travel(&self) {
        let millis = self.0.lock().random.random_range(0..8);
        if millis > 0 {
            sleep(Duration::from_millis(millis)).await;
        }
    }
}

impl Projection for Database {
    type Event = EventId;

    async fn offset(&mut self, name: &StreamName) -> Outcome<Option<Offset>> {
        self.call(name, |ledger| ledger.stored_offset(name.as_str())).await
    }

    async fn apply(&mut self, name: &StreamName, events: Vec<EventId>, next: Offset) -> Outcome {
        self.call(name, |ledger| ledger.apply(name.as_str(), &events, next)).await
    }

    async fn forget(&mut self, name: &StreamName) -> Outcome {
        self.call(name, |ledger| ledger.forget(name.as_str())).await
    }

    fn report(&mut self, name: &StreamName, problem: ProjectionError) -> Outcome {
        match problem {
            ProjectionError::Trimmed(gap) => self.ledger().report_gap(name.as_str(), gap.earliest),
            ProjectionError::Stale => self.ledger().require(false, || format!("{name}: {problem}")),
            _ => {}
        }
        Ok(())
    }

    fn instances(&self) -> usize {
        self.0.lock().instances
    }
}
