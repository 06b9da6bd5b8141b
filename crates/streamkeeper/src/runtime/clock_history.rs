//! Keeps the note about lagging clocks, see `lags.rs`. It is written only after a step of the
//! machine's clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use streamkeeper_protocol::stream::{Expiry, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::StorageError;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::Runtime;
use super::lags::{ClockDoubt, Lags, MIN_LAG};
use super::notes::{Notes, StoredNotes};

const NOTE: &str = "clock";

/// Interval at which the lag is checked, and at which a cluster's note is read.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time limit for reading and writing the note.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// A server's knowledge about the clocks of other processes.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct ClockOptions {
    /// The notes of a cluster. Default: those in the storage.
    pub shared: Option<Arc<dyn Notes>>,
    /// The [start](crate::ClockStatus::began) of the previous process, and the time that its clock
    /// would show now.
    pub previous: Option<(Timestamp, Timestamp)>,
}

/// The corrections for the times that other processes have stored.
#[derive(Default)]
pub(crate) struct Corrections {
    lags: RwLock<Lags>,
    /// Most systems never have a lag, and need not share the lock between their cores.
    has_lags: AtomicBool,
}

impl Corrections {
    fn set(&self, lags: Lags) {
        let has_lags = !lags.is_empty();
        *self.lags.write() = lags;
        self.has_lags.store(has_lags, Ordering::Release);
    }

    /// Corrects a stored time.
    pub(crate) fn of_time(&self, stored: Timestamp) -> Timestamp {
        self.lags.read().correct(stored)
    }

    /// Corrects the times in a stored state.
    pub(super) fn of_state(&self, mut state: Option<StreamState>) -> Option<StreamState> {
        if let Some(state) = state.as_mut().filter(|_| self.has_lags.load(Ordering::Acquire)) {
            self.lags.read().correct_state(state);
        }
        state
    }

    pub(crate) fn count(&self) -> usize {
        self.lags.read().len()
    }

    pub(crate) fn doubts(&self, now: Timestamp) -> Vec<ClockDoubt> {
        self.lags.read().doubts(now).collect()
    }
}

/// This process's view of the note.
#[derive(Default)]
pub(crate) struct ClockHistory {
    options: ClockOptions,
    /// `None` before the first start.
    note: Mutex<Option<Note>>,
    /// The start of this process, once the note contains all that is known about earlier ones.
    settled: RwLock<Option<Timestamp>>,
}

struct Note {
    began: Timestamp,
    /// Whether the storage has answered the read of the note. Until then, it must not be replaced.
    is_read: bool,
    stored: Lags,
    /// The lags that should be stored.
    wanted: Lags,
}

impl ClockHistory {
    pub(crate) fn new(options: ClockOptions) -> Self {
        Self { options, ..Self::default() }
    }

    pub(crate) fn settled(&self) -> Option<Timestamp> {
        *self.settled.read()
    }
}

impl Runtime {
    /// Whether a stream must remain although its expiry has passed: a rule keeps it, or its date
    /// has passed only by a clock that may be wrong.
    pub(crate) fn keeps_expired(&self, name: &StreamName, expiry: Expiry, now: Timestamp) -> bool {
        let is_doubtful = |date: Timestamp| {
            let lead = self.clock.lag_millis().saturating_neg();
            let is_ahead = lead >= MIN_LAG && date.as_millis() > now.as_millis() - lead;
            let skips = |doubt: &ClockDoubt| doubt.from < date && date <= doubt.to;
            is_ahead || self.attached.corrections.doubts(now).iter().any(skips)
        };
        self.rules.suspend_expiry(name) || matches!(expiry, Expiry::At(date) if is_doubtful(date))
    }

    /// Reads the lags of earlier processes. Call it before any stream is loaded.
    pub(crate) async fn load_clock_history(&self) {
        let mut note = self.clock_history.note.lock().await;
        // A restart of the tree continues with the same clock.
        if note.is_some() {
            return;
        }
        let began = self.clock.now();
        let first =
            Note { began, is_read: false, stored: Lags::default(), wanted: Lags::default() };
        if let Err(error) = within_limit(self.inherit(note.insert(first))).await {
            tracing::error!(%error, "cannot read the note about earlier steps of the clock; ages count from now until it is read");
            self.attached.corrections.set(Lags::unknown(began));
            return;
        }
        drop(note);
        self.store_clock_lag().await;
    }

    /// Reads the note, and corrects stored times by its lags.
    async fn inherit(&self, note: &mut Note) -> Result<(), StorageError> {
        let ClockOptions { shared, previous } = &self.clock_history.options;
        let began = note.began;
        match self.notes().load(NOTE).await {
            Err(error @ StorageError::Corrupt(_)) => {
                tracing::error!(%error, "the note about earlier steps of the clock is unreadable; all ages count from now");
                note.wanted = Lags::unknown(began);
            }
            stored => {
                note.stored = stored?;
                note.wanted = note.stored.clone().seen_at(began, shared.is_some());
            }
        }
        if let Some((process, time)) = *previous {
            let lag = began.as_millis().saturating_sub(time.as_millis());
            note.wanted.replace_previous(process, lag, began);
        }
        self.attached.corrections.set(note.wanted.clone());
        note.is_read = true;
        Ok(())
    }

    /// Keeps the note up to date until the future is dropped.
    pub(crate) async fn keep_clock_history(&self) {
        loop {
            sleep(INTERVAL).await;
            self.store_clock_lag().await;
        }
    }

    /// Stores a step that the clock has made just before the end of the system.
    pub(crate) async fn store_last_clock_lag(&self) {
        // The clock notices a step only when it is read.
        self.clock.now();
        if self.clock.lag_millis() >= MIN_LAG {
            self.store_clock_lag().await;
        }
    }

    /// Stores the lag of this process, if it has changed. In a cluster, also reads those of others.
    async fn store_clock_lag(&self) {
        let mut note = self.clock_history.note.lock().await;
        let Some(note) = note.as_mut() else { return };
        match within_limit(self.update(note)).await {
            Ok(()) => *self.clock_history.settled.write() = Some(note.began),
            Err(error) => tracing::debug!(%error, "lag of the clock not saved; retrying"),
        }
    }

    async fn update(&self, note: &mut Note) -> Result<(), StorageError> {
        if !note.is_read {
            self.inherit(note).await?;
        }
        let notes = self.notes();
        let is_shared = self.clock_history.options.shared.is_some();
        if is_shared && self.clock_history.settled().is_some() {
            note.stored = notes.load(NOTE).await?;
            note.wanted = note.stored.clone();
            let others = note.stored.clone().without(note.began);
            self.attached.corrections.set(others.seen_at(self.clock.now(), true));
        }
        let now = self.clock.now();
        note.wanted.note(note.began, self.clock.lag_millis(), now, is_shared);
        if note.wanted != note.stored {
            notes.store(NOTE, &note.wanted, now).await?;
            note.stored = note.wanted.clone();
        }
        Ok(())
    }

    fn notes(&self) -> Arc<dyn Notes> {
        let shared = self.clock_history.options.shared.clone();
        shared.unwrap_or_else(|| Arc::new(StoredNotes(self.storage.clone())))
    }
}

async fn within_limit<T>(
    call: impl Future<Output = Result<T, StorageError>>,
) -> Result<T, StorageError> {
    let timed_out = |_| Err(StorageError::NotReady(format!("no answer within {TIME_LIMIT:?}")));
    timeout(TIME_LIMIT, call).await.unwrap_or_else(timed_out)
}
