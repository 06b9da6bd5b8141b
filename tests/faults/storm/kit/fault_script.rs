//! The script of a storm's storage: the [`Fate`] of a stream selects its faults.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Entry, StorageError};
use streamkeeper_testkit_embedded::FaultyStorage;
use streamkeeper_testkit_embedded::faulty::{CallFault, Fault, Method};

use super::{Fate, INJECTED};

/// One in this many loads fails, for fates with failing loads.
const LOADS: u32 = 8;
/// One in this many reads fails, for fates with failing reads.
const READS: u32 = 100;

/// The configuration of the injected faults.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FaultConfig {
    /// One in this many commits fails.
    pub(crate) odds: u32,
    /// The number of commits of a doomed stream before the first fault.
    pub(crate) grace: u64,
    /// The longest delay of a commit, in milliseconds.
    pub(crate) slowest: u64,
    /// Selects the streams that are slow and recorded in the journal.
    pub(crate) journaled: fn(&StreamName) -> bool,
}

/// The numbers of faults in commits, and of loads.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Counts {
    pub(crate) panics: u64,
    pub(crate) failures: u64,
    pub(crate) loads: u64,
}

/// Selects the faults and delays of one storage.
pub(crate) struct FaultScript {
    config: FaultConfig,
    rng: SmallRng,
    is_calm: bool,
    /// The number of commits of each stream that ends in quarantine.
    commits: HashMap<StreamName, u64>,
    /// The incarnations whose reads fail. A read need not name its stream.
    failing: HashSet<StreamId>,
    pub(crate) counts: Counts,
}

impl FaultScript {
    /// Lets a new script control a storage.
    pub(crate) fn install(
        storage: &FaultyStorage,
        config: FaultConfig,
        seed: u64,
    ) -> Arc<Mutex<Self>> {
        let script = Arc::new(Mutex::new(Self {
            config,
            rng: SmallRng::seed_from_u64(seed),
            is_calm: false,
            commits: HashMap::new(),
            failing: HashSet::new(),
            counts: Counts::default(),
        }));
        let commits = script.clone();
        storage.script(move |entry| commits.lock().commit_fault(entry));
        let delays = script.clone();
        storage.script_delays(move |entry| delays.lock().delay(&entry.name));
        let calls = script.clone();
        storage.script_calls(move |method| calls.lock().call_fault(method));
        storage.keep_journal(config.journaled);
        script
    }

    /// Stops injecting faults. Slow streams stay slow.
    pub(crate) fn calm(&mut self) {
        self.is_calm = true;
    }

    /// Whether commits to this stream are delayed: always for journaled streams, and for every
    /// second one of the others.
    fn is_slow(&self, name: &StreamName) -> bool {
        (self.config.journaled)(name) || name.as_str().ends_with(['1', '3', '5', '7', '9'])
    }

    fn delay(&mut self, name: &StreamName) -> Option<Duration> {
        let slowest = self.config.slowest;
        self.is_slow(name).then(|| Duration::from_millis(self.rng.random_range(0..=slowest)))
    }

    fn commit_fault(&mut self, entry: &Entry) -> Fault {
        if Fate::of(&entry.name) == Fate::Fails {
            self.failing.insert(entry.id);
        }
        let fault = self.draw_fault(&entry.name);
        match fault {
            Fault::None => {}
            Fault::Panic | Fault::PanicAfter => self.counts.panics += 1,
            _ => self.counts.failures += 1,
        }
        fault
    }

    fn draw_fault(&mut self, name: &StreamName) -> Fault {
        let fate = Fate::of(name);
        if self.is_calm || matches!(fate, Fate::Calm | Fate::Killed) {
            return Fault::None;
        }
        if fate.is_quarantined() {
            let count = self.commits.entry(name.clone()).or_default();
            *count += 1;
            return if *count > self.config.grace { Fault::Panic } else { Fault::None };
        }
        if !self.strikes(self.config.odds) {
            return Fault::None;
        }
        match (fate, self.rng.random_range(0..4)) {
            (Fate::Brief, 1) | (Fate::Panics | Fate::Stops, 0 | 1) => Fault::Panic,
            (Fate::Brief, 2) | (Fate::Panics | Fate::Stops, _) => Fault::PanicAfter,
            (_, 0) => Fault::Refuse(StorageError::Full),
            (_, 1) if self.is_slow(name) => Fault::Lose(unavailable()),
            (_, 2) if self.is_slow(name) => Fault::LoseAck(unavailable()),
            _ => Fault::Refuse(unavailable()),
        }
    }

    fn call_fault(&mut self, method: Method<'_>) -> CallFault {
        match method {
            Method::Load(name) => self.load_fault(name),
            Method::Read(range) if self.failing.contains(&range.id) && self.strikes(READS) => {
                CallFault::Fail(unavailable())
            }
            _ => CallFault::None,
        }
    }

    fn load_fault(&mut self, name: &StreamName) -> CallFault {
        self.counts.loads += 1;
        match Fate::of(name) {
            Fate::Panics | Fate::Stops if self.strikes(LOADS) => CallFault::Panic,
            Fate::Fails if self.strikes(LOADS) => CallFault::Fail(unavailable()),
            _ => CallFault::None,
        }
    }

    /// Returns `true` for one in `odds` calls, until the storm is calm.
    fn strikes(&mut self, odds: u32) -> bool {
        !self.is_calm && self.rng.random_ratio(1, odds)
    }
}

fn unavailable() -> StorageError {
    StorageError::Unavailable(INJECTED.into())
}
