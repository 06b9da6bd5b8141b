//! Applies the rules of a configuration, remembers them, and ends protections.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::server::{Memos, log_ended_protections};
use streamkeeper::storage::{RULES_MEMO, StorageError};
use streamkeeper::{RetentionRule, Streamkeeper, Timestamp};
use tokio::time::{Instant, timeout};

use super::RuleOrigin;
use super::memory::{Lost, Memory};

/// Time limit for reading or storing the memo. It is tried again at the next check.
const MEMO_TIMEOUT: Duration = Duration::from_secs(5);

/// Bounds of the interval at which the remaining times of protections are stored. Within them, the
/// interval is an eighth of the uptime, so a kill forgets only a small part of a short run.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The warning while the memo cannot be stored.
const UNSTORED: &str = "the retention rules are not stored yet, so a restart may lose the \
    protection of rules that are new or missing; the server keeps trying. Free some space if the \
    disk is full, and check the rules in your configuration before you restart";

/// The owner of a server's retention rules.
pub struct RuleGuard {
    /// `None` if the streams end with the process.
    memos: Option<Arc<dyn Memos>>,
    state: Mutex<GuardState>,
    stored: tokio::sync::Mutex<Stored>,
    began: Instant,
    /// Whether the memo is outdated because the last attempt to store it has failed.
    is_unstored: AtomicBool,
}

/// The last read or write of the memo.
struct Stored {
    /// The memory that this process has read or written, or the reason why it could not read one.
    memory: Result<Memory, StorageError>,
    at: Instant,
}

struct GuardState {
    memory: Memory,
    origin: RuleOrigin,
    /// The last time at which elapsed time was subtracted from the protections.
    counted: Instant,
}

impl RuleGuard {
    /// Compares the rules of a server that starts with those that it had. Start its system with
    /// [`in_effect`](Self::in_effect), and then call [`check`](Self::check) regularly.
    pub async fn open(
        memos: Option<Arc<dyn Memos>>,
        rules: &RetentionRules,
        origin: &RuleOrigin,
    ) -> Self {
        let stored = match &memos {
            Some(memos) => within_limit(memos.load::<Memory>(RULES_MEMO)).await,
            None => Ok(Memory::default()),
        };
        let earlier = stored.clone().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read the previous retention rules; all data is kept for now");
            Memory::unknown()
        });
        let memory = earlier.next(rules);
        log_ended_protections(&earlier.in_effect(), &memory.in_effect());
        let began = Instant::now();
        let state = Mutex::new(GuardState { memory, origin: origin.clone(), counted: began });
        let stored = tokio::sync::Mutex::new(Stored { memory: stored, at: began });
        Self { memos, state, stored, began, is_unstored: AtomicBool::new(false) }
    }

    /// The configured rules, with a protection for each lost one.
    pub fn in_effect(&self) -> RetentionRules {
        self.state().memory.in_effect()
    }

    pub(super) fn configured(&self) -> RetentionRules {
        self.state().memory.configured()
    }

    /// The flag or variable that hides any rules of the configuration file, and its rules.
    pub(super) fn file_override(&self) -> Option<(String, RetentionRules)> {
        let state = self.state();
        Some((state.origin.overrides_file.clone()?, state.memory.configured()))
    }

    /// The lost rules that keep data.
    pub fn lost(&self) -> Vec<Lost> {
        self.state().memory.protecting().cloned().collect()
    }

    /// The rules that another source hides, and that would keep more than those in effect.
    pub(super) fn hidden(&self) -> Vec<RetentionRule> {
        let state = self.state();
        let in_effect = state.memory.in_effect();
        let hidden = state.origin.hidden.iter();
        hidden.filter(|rule| in_effect.protection(rule).is_some()).cloned().collect()
    }

    /// A warning if the rules could not be stored.
    pub fn unstored(&self) -> Option<&'static str> {
        self.is_unstored.load(Ordering::Relaxed).then_some(UNSTORED)
    }

    /// Applies the rules of a reload.
    pub fn reload(&self, keeper: &Streamkeeper, rules: &RetentionRules, origin: &RuleOrigin) {
        let mut state = self.state();
        let next = state.memory.next(rules);
        state.origin = origin.clone();
        state.apply(next, keeper);
    }

    /// Ends all protections, and returns their rules.
    pub async fn release(&self, keeper: &Streamkeeper) -> Vec<RetentionRule> {
        let released = self.end(keeper, |_| true);
        self.check(keeper).await;
        released
    }

    /// Ends the protections whose time has passed, and stores any change. If the memo is still
    /// unread, reads it instead.
    pub async fn check(&self, keeper: &Streamkeeper) {
        self.end(keeper, |lost| lost.left.is_zero());
        let interval = (self.began.elapsed() / 8).clamp(MIN_INTERVAL, MAX_INTERVAL);
        self.update_memo(keeper, interval).await;
    }

    /// Stores the rules and the remaining times for the last time.
    pub async fn finish(&self, keeper: &Streamkeeper) {
        self.update_memo(keeper, Duration::ZERO).await;
    }

    /// Stores any change of the rules, and remaining times that are older than `interval`.
    async fn update_memo(&self, keeper: &Streamkeeper, interval: Duration) {
        let Some(memos) = &self.memos else { return };
        let mut stored = self.stored.lock().await;
        let memory = self.state().memory.clone();
        let is_due = match &stored.memory {
            Ok(before) if stored.at.elapsed() < interval => before.timeless() != memory.timeless(),
            Ok(before) => *before != memory,
            // The memo was unreadable but is not damaged, so read it again instead of replacing it.
            Err(error) if memory.is_unknown() && !matches!(error, StorageError::Corrupt(_)) => {
                stored.memory = within_limit(memos.load(RULES_MEMO)).await;
                return stored.memory.iter().for_each(|stored| self.learn(stored, keeper));
            }
            Err(_) => true,
        };
        let before = stored.memory.clone().unwrap_or_default();
        let attempt = || write(memos, &memory, &before, is_due, keeper.now());
        let written = async {
            match attempt().await {
                // Another node may have stored the memo at the same moment.
                Err(_) if memos.is_shared() => attempt().await,
                written => written,
            }
        };
        match within_limit(written).await {
            Ok(()) if is_due => *stored = Stored { memory: Ok(memory), at: Instant::now() },
            Err(error) if is_due => {
                if !self.is_unstored.swap(true, Ordering::Relaxed) {
                    tracing::warn!(%error, "{UNSTORED}");
                }
                return;
            }
            // The next check tries again.
            Ok(()) | Err(_) => {}
        }
        if self.is_unstored.swap(false, Ordering::Relaxed) {
            tracing::info!("the retention rules are stored now");
        }
    }

    /// Continues from a memo that could not be read at the start.
    fn learn(&self, stored: &Memory, keeper: &Streamkeeper) {
        let mut state = self.state();
        // An operator may have ended the wait during the read.
        if state.memory.is_unknown() {
            let next = state.memory.knowing(stored);
            log_ended_protections(&stored.in_effect(), &next.in_effect());
            state.apply(next, keeper);
        }
    }

    fn end(&self, keeper: &Streamkeeper, is_over: impl Fn(&Lost) -> bool) -> Vec<RetentionRule> {
        let memory = &mut self.state().memory;
        if memory.lost.is_empty() {
            return Vec::new();
        }
        // If an embedding program has replaced the rules, no protection is in effect any more.
        let is_replaced = !memory.in_effect().iter().eq(&keeper.retention().rules());
        let ended = memory.lost.extract_if(.., |lost| is_replaced || is_over(lost));
        let ended: Vec<RetentionRule> = ended.map(|lost| lost.rule().clone()).collect();
        if !is_replaced && !ended.is_empty() {
            keeper.retention().set_rules(memory.in_effect().iter().cloned());
        }
        ended
    }

    /// Locks the state, and brings the remaining times up to date.
    fn state(&self) -> MutexGuard<'_, GuardState> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let counted = mem::replace(&mut state.counted, now);
        state.memory.pass(now.saturating_duration_since(counted));
        state
    }
}

impl GuardState {
    fn apply(&mut self, next: Memory, keeper: &Streamkeeper) {
        let memory = &self.memory;
        // A reload that changes nothing leaves the rules that an embedding program has set.
        if next.configured() != memory.configured() || next.in_effect() != memory.in_effect() {
            keeper.retention().set_rules(next.in_effect().iter().cloned());
        }
        self.memory = next;
    }
}

/// Writes the memo if `is_due`. In a cluster, the memo keeps the rules of other nodes. It is then
/// also written if it lacks one of this node's rules.
async fn write(
    memos: &Arc<dyn Memos>,
    memory: &Memory,
    before: &Memory,
    mut is_due: bool,
    now: Timestamp,
) -> Result<(), StorageError> {
    let mut wanted = memory.clone();
    if memos.is_shared() && (is_due || *memory != Memory::default()) {
        let shared = match memos.load(RULES_MEMO).await {
            Err(StorageError::Corrupt(_)) => Memory::default(),
            shared => shared?,
        };
        is_due |= !shared.includes(memory);
        wanted.adopt(&shared, before);
    }
    if is_due { memos.store(RULES_MEMO, &wanted, now).await } else { Ok(()) }
}

async fn within_limit<T>(
    call: impl Future<Output = Result<T, StorageError>>,
) -> Result<T, StorageError> {
    let timed_out = |_| Err(StorageError::NotReady(format!("no answer within {MEMO_TIMEOUT:?}")));
    timeout(MEMO_TIMEOUT, call).await.unwrap_or_else(timed_out)
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use bytes::Bytes;
    use streamkeeper::Builder;
    use tokio::time::advance;

    use super::*;
    use crate::config::retention_rule::all;

    const HOUR: Duration = Duration::from_secs(3600);
    const HOLD: &str = "own-limits=replace:cases/";
    const EVERYTHING: &str = "own-limits=replace:*";

    /// A single memo, and the error with which reads fail.
    #[derive(Default)]
    struct Memo {
        content: Mutex<Option<Bytes>>,
        failure: Mutex<Option<StorageError>>,
        is_shared: bool,
    }

    #[async_trait]
    impl Memos for Memo {
        fn is_shared(&self) -> bool {
            self.is_shared
        }

        async fn read(&self, _: &str) -> Result<Option<Bytes>, StorageError> {
            self.failure.lock().clone().map_or_else(|| Ok(self.content.lock().clone()), Err)
        }

        async fn write(&self, _: &str, memo: Bytes, _: Timestamp) -> Result<(), StorageError> {
            *self.content.lock() = Some(memo);
            Ok(())
        }
    }

    struct Process {
        guard: RuleGuard,
        keeper: Streamkeeper,
    }

    impl Process {
        /// Starts with these rules.
        async fn start(memo: &Arc<Memo>, rules: &str) -> Self {
            let rules = all(&[rules.parse().expect("rules")]).collect();
            let origin = RuleOrigin::default();
            let guard = RuleGuard::open(Some(memo.clone()), &rules, &origin).await;
            let rules = guard.in_effect();
            let builder = rules
                .iter()
                .cloned()
                .fold(Streamkeeper::builder().memory(), Builder::retention_rule);
            let process = Self { guard, keeper: builder.start().await.expect("a system") };
            process.guard.check(&process.keeper).await;
            process
        }

        async fn rules_after(&self, time: Duration) -> String {
            advance(time).await;
            self.guard.check(&self.keeper).await;
            let rules = self.keeper.retention().rules();
            rules.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        }
    }

    #[tokio::test(start_paused = true)]
    async fn all_running_time_counts_and_no_downtime() {
        for (runs, is_killed) in [(2, false), (30, true), (200, false), (200, true)] {
            let memo = Arc::default();
            Process::start(&memo, HOLD).await;
            for run in 1..=runs {
                let process = Process::start(&memo, "").await;
                let uptime = (HOUR * 24).div_f64(f64::from(runs) - 0.5);
                if is_killed {
                    process.rules_after(uptime).await;
                } else {
                    advance(uptime).await;
                    process.guard.finish(&process.keeper).await;
                }
                let rules = Process::start(&memo, "").await.rules_after(Duration::ZERO).await;
                assert_eq!(rules, if run < runs { HOLD } else { "" }, "run {run} of {runs}");
                advance(HOUR * 100).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_node_erases_the_memory_of_another() {
        let other = "own-limits=replace:other/";
        let memo = Arc::new(Memo { is_shared: true, ..Memo::default() });
        let first = Process::start(&memo, HOLD).await;
        let second = Process::start(&memo, other).await;
        assert_eq!(
            second.guard.release(&second.keeper).await.len(),
            1,
            "it lacks the first's rule"
        );
        first.rules_after(HOUR).await;
        let agreed = memo.content.lock().clone();
        second.rules_after(HOUR).await;
        assert_eq!(*memo.content.lock(), agreed, "the nodes do not take turns");

        // The second node removes its rule on purpose, while the first one is down.
        let limit = "max-age=1d:logs/";
        let rules = all(&[limit.parse().expect("rules")]).collect();
        second.guard.reload(&second.keeper, &rules, &RuleOrigin::default());
        second.guard.release(&second.keeper).await;
        assert_eq!(second.rules_after(HOUR).await, limit);
        assert_eq!(Process::start(&memo, "").await.rules_after(HOUR).await, HOLD);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_removed_until_the_memo_is_read() {
        let memo: Arc<Memo> = Arc::default();
        Process::start(&memo, HOLD).await;
        *memo.failure.lock() = Some(StorageError::NotReady("an outage".into()));
        let process = Process::start(&memo, "").await;
        assert_eq!(process.rules_after(HOUR).await, EVERYTHING);
        *memo.failure.lock() = None;
        assert_eq!(process.rules_after(HOUR).await, HOLD);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreadable_memo_keeps_everything_for_a_day_and_is_then_replaced() {
        let rule = "max-age=1d:logs/";
        for content in ["not JSON", r#"{"version":2}"#, r#"{"version":1,"content":7}"#] {
            let memo: Arc<Memo> = Arc::default();
            *memo.content.lock() = Some(content.into());
            assert_eq!(Process::start(&memo, rule).await.rules_after(HOUR * 23).await, EVERYTHING);
            assert_eq!(Process::start(&memo, rule).await.rules_after(HOUR).await, rule);
            assert_eq!(Process::start(&memo, rule).await.guard.lost(), []);
        }
    }
}
