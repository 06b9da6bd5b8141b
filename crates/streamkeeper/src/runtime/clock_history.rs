//! Keeps the memo about steps of the clock (`steps.rs`), and corrects the times that the system
//! loads (`timeline.rs`). Without a step, no memo is written.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::RwLock;
use streamkeeper_protocol::stream::{Expiry, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::{CLOCK_MEMO, StorageError, is_memo};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::memos::{Memos, StoredMemos};
use super::steps::{DAY, MIN_STEP, Process, Steps};
use super::timeline::{ClockDoubt, Timeline};
use super::{Clock, Runtime};

/// Interval at which the lag is checked, and at which a cluster's memo is read.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time limit for reading and writing the memo.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// A server's knowledge about the clocks of other processes.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct ClockOptions {
    /// The memos of a cluster. Default: those in the storage.
    pub shared: Option<Arc<dyn Memos>>,
    /// The [start](ClockStatus::began) of the previous process, and the earliest time that its
    /// clock would show now.
    pub previous: Option<(Timestamp, Timestamp)>,
}

/// The relation between the system's clock, the machine's, and the stored times.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockStatus {
    /// The lead of the machine's clock in milliseconds. Negative if it is behind.
    pub lag_millis: i64,
    /// The recent steps forward that earlier processes, or other nodes, have seen.
    pub doubts: Vec<ClockDoubt>,
    /// The times before and after a recent step back, while stored times are still in the future.
    pub step_back: Option<(Timestamp, Timestamp)>,
    /// The time from which all ages count again, because the stored clock history was unreadable.
    /// It is reported for a day, and for longer if no new history has been stored.
    pub ages_began: Option<Timestamp>,
    /// The number of steps by which stored times are corrected.
    pub corrections: usize,
    /// The start of this system. `None` until it has stored what it knows about earlier clocks.
    pub began: Option<Timestamp>,
}

/// The corrections for the times that other processes have stored.
#[derive(Default)]
pub(crate) struct Corrections {
    /// The system's clock. Until it is set, no time is corrected.
    clock: OnceLock<Arc<dyn Clock>>,
    timeline: RwLock<Timeline>,
    /// Most systems never have a step, and need not share the lock between their cores.
    has_steps: AtomicBool,
    /// The latest stored time that lay in the future although no known step explains it. It waits
    /// here until it is added to the memo.
    found: RwLock<Option<i64>>,
}

impl Corrections {
    fn set(&self, timeline: Timeline) {
        let has_steps = !timeline.is_empty();
        *self.timeline.write() = timeline;
        self.has_steps.store(has_steps, Ordering::Release);
    }

    /// Corrects a stored time of use. One in the future counts as now, without a memo.
    pub(super) fn of_use(&self, mut stored: Timestamp) -> Timestamp {
        if let Some(clock) = self.clock.get() {
            self.timeline.read().correct(&mut stored, clock.now().as_millis(), false);
        }
        stored
    }

    /// Corrects the times in a stored state.
    pub(super) fn of_state(
        &self,
        name: &StreamName,
        state: Option<StreamState>,
    ) -> Option<StreamState> {
        // Do not correct the times of a memo's own stream. It is loaded before the steps are known.
        let clock = self.clock.get().filter(|_| !is_memo(name.as_str()));
        let Some(clock) = clock else { return state };
        let mut state = state?;
        let now = clock.now().as_millis();
        let is_future =
            state.touched_at.max(state.appended_at).as_millis() > now.saturating_add(MIN_STEP);
        if (is_future || self.has_steps.load(Ordering::Acquire))
            && let Some(found) = self.timeline.read().correct_state(&mut state, now)
        {
            let mut latest = self.found.write();
            *latest = latest.max(Some(found));
        }
        Some(state)
    }

    fn found(&self) -> Option<i64> {
        *self.found.read()
    }
}

/// This process's view of the memo.
#[derive(Default)]
pub(crate) struct ClockHistory {
    options: ClockOptions,
    /// `None` before the first start, and if the storage keeps no memos.
    memo: Mutex<Option<Memo>>,
    /// The start of this process, once the memo contains all that is known about earlier ones.
    settled: RwLock<Option<Timestamp>>,
}

struct Memo {
    process: Process,
    /// Whether the storage has answered the read of the memo. Until then, it must not be replaced.
    is_read: bool,
    stored: Steps,
    /// The steps that should be stored.
    wanted: Steps,
}

impl ClockHistory {
    pub(crate) fn new(options: ClockOptions) -> Self {
        Self { options, ..Self::default() }
    }
}

impl Runtime {
    /// Whether a stream must remain although its expiry has passed: a rule keeps it, or its date
    /// has passed only by a clock that may be wrong.
    pub(crate) fn keeps_expired(&self, name: &StreamName, expiry: Expiry, now: Timestamp) -> bool {
        let is_doubtful = |date: Timestamp| {
            let lead = self.clock.lag_millis().saturating_neg();
            let is_ahead = lead >= MIN_STEP && date.as_millis() > now.as_millis() - lead;
            let timeline = self.attached.corrections.timeline.read();
            is_ahead || timeline.doubts(now.as_millis()).any(|it| it.from < date && date <= it.to)
        };
        self.rules.suspend_expiry(name) || matches!(expiry, Expiry::At(date) if is_doubtful(date))
    }

    pub(crate) fn clock_status(&self) -> ClockStatus {
        let now = self.clock.now().as_millis();
        let corrections = &self.attached.corrections;
        let timeline = corrections.timeline.read();
        let began = *self.clock_history.settled.read();
        let found = corrections.found().filter(|found| *found > now).map(|found| (found, now));
        let step_back = timeline.recent_step_back(now).or(found);
        let ages_began = timeline.unknown_until().filter(|at| began.is_none() || now < at + DAY);
        ClockStatus {
            lag_millis: self.clock.lag_millis(),
            doubts: timeline.doubts(now).collect(),
            step_back: step_back
                .map(|(from, to)| (Timestamp::from_millis(from), Timestamp::from_millis(to))),
            ages_began: ages_began.map(Timestamp::from_millis),
            corrections: timeline.steps(),
            began,
        }
    }

    /// Reads the steps of earlier processes. Call it before any stream is loaded.
    pub(crate) async fn load_clock_history(&self) {
        let mut memo = self.clock_history.memo.lock().await;
        // A restart of the tree continues with the same clock.
        if memo.is_some() {
            return;
        }
        self.attached.corrections.clock.get_or_init(|| self.clock.clone());
        let began = self.clock.now().as_millis();
        let process = Process { began, is_shared: self.clock_history.options.shared.is_some() };
        if !process.is_shared && !self.storage.keeps_memos() {
            // Other systems may be using this storage with their own clocks.
            return self.attached.corrections.set(Timeline::new(&[], true));
        }
        let wanted = Steps::unknown(began);
        let first = memo.insert(Memo { process, is_read: false, stored: Steps::default(), wanted });
        if let Err(error) = within_limit(self.inherit(first)).await {
            tracing::error!(%error, "cannot read the note about earlier steps of the clock; ages count from now until it is read");
            return self.publish(first);
        }
        drop(memo);
        self.store_steps().await;
    }

    /// Reads the memo, and corrects stored times by its steps.
    async fn inherit(&self, memo: &mut Memo) -> Result<(), StorageError> {
        match self.memos().load(CLOCK_MEMO).await {
            Err(error @ StorageError::Corrupt(_)) => {
                tracing::error!(%error, "the note about earlier steps of the clock is unreadable; all ages count from now");
            }
            stored => {
                memo.stored = stored?;
                memo.wanted = memo.stored.clone();
                let previous = self.clock_history.options.previous;
                let previous = previous.map(|(began, time)| (began.as_millis(), time.as_millis()));
                memo.wanted.start(memo.process, previous);
            }
        }
        memo.is_read = true;
        self.publish(memo);
        Ok(())
    }

    fn publish(&self, memo: &Memo) {
        let steps = memo.wanted.before(memo.process, self.clock.now().as_millis());
        self.attached.corrections.set(Timeline::new(&steps, memo.process.is_shared));
    }

    /// Keeps the memo up to date until the future is dropped.
    pub(crate) async fn keep_clock_history(&self) {
        loop {
            sleep(INTERVAL).await;
            self.store_steps().await;
        }
    }

    /// Stores a step that the system has seen just before its end.
    pub(crate) async fn store_last_step(&self) {
        // The clock notices a step only when it is read.
        self.clock.now();
        let has_lag = self.clock.lag_millis().saturating_abs() >= MIN_STEP;
        if has_lag || self.attached.corrections.found().is_some() {
            self.store_steps().await;
        }
    }

    /// Stores the steps, if they have changed. In a cluster, also reads those of other nodes.
    async fn store_steps(&self) {
        let mut memo = self.clock_history.memo.lock().await;
        let Some(memo) = memo.as_mut() else { return };
        let began = Timestamp::from_millis(memo.process.began);
        match within_limit(self.update(memo)).await {
            Ok(()) => *self.clock_history.settled.write() = Some(began),
            Err(error) => tracing::debug!(%error, "steps of the clock not saved; retrying"),
        }
    }

    async fn update(&self, memo: &mut Memo) -> Result<(), StorageError> {
        if !memo.is_read {
            self.inherit(memo).await?;
        }
        let memos = self.memos();
        let corrections = &self.attached.corrections;
        if memo.process.is_shared {
            if self.clock_history.settled.read().is_some() {
                memo.stored = memos.load(CLOCK_MEMO).await?;
                memo.wanted = memo.stored.clone();
                self.publish(memo);
            }
        } else if let Some(latest) = corrections.found() {
            memo.wanted.find(latest, self.clock.now().as_millis());
            self.publish(memo);
            // This may drop a time that was found meanwhile. The next load of its stream finds it
            // again.
            *corrections.found.write() = None;
        }
        let now = self.clock.now();
        memo.wanted.note(memo.process, now.as_millis(), self.clock.lag_millis());
        if memo.wanted != memo.stored {
            memos.store(CLOCK_MEMO, &memo.wanted, now).await?;
            memo.stored = memo.wanted.clone();
        }
        Ok(())
    }

    fn memos(&self) -> Arc<dyn Memos> {
        let shared = self.clock_history.options.shared.clone();
        shared.unwrap_or_else(|| Arc::new(StoredMemos(self.storage.clone())))
    }
}

async fn within_limit<T>(
    call: impl Future<Output = Result<T, StorageError>>,
) -> Result<T, StorageError> {
    let timed_out = |_| Err(StorageError::NotReady(format!("no answer within {TIME_LIMIT:?}")));
    timeout(TIME_LIMIT, call).await.unwrap_or_else(timed_out)
}
