//! The retention rules of a system, which can change while it runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Limits, RetentionRule, RetentionRules, StreamConfig};
use tokio::sync::watch;

/// The current rules, and a version with which their users notice a change without a lock.
#[derive(Debug, Default)]
pub(crate) struct CurrentRules {
    rules: watch::Sender<Arc<RetentionRules>>,
    version: AtomicU64,
}

impl CurrentRules {
    /// Replaces the rules. Equal rules are no change.
    pub(crate) fn set(&self, new: RetentionRules) {
        self.rules.send_if_modified(|rules| {
            let differs = **rules != new;
            if differs {
                *rules = Arc::new(new);
                self.version.fetch_add(1, Ordering::SeqCst);
            }
            differs
        });
    }

    pub(crate) fn get(&self) -> Arc<RetentionRules> {
        self.rules.borrow().clone()
    }

    /// The number of changes so far. Rules that are read afterwards are at least as new.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    /// Waits until the rules are newer than a version.
    pub(crate) async fn changed_since(&self, version: u64) {
        // The sender is `self`, so the channel cannot close.
        _ = self.rules.subscribe().wait_for(|_| self.version() != version).await;
    }

    /// The rule of a stream.
    pub(crate) fn of(&self, name: &StreamName) -> Option<RetentionRule> {
        self.with_rule(name, |rule| rule.cloned())
    }

    /// The limits in effect for a stream.
    pub(crate) fn limits(&self, name: &StreamName, config: &StreamConfig) -> Limits {
        self.with_rule(name, |rule| Limits::of(config, rule))
    }

    /// Whether a rule keeps a stream from expiring.
    pub(crate) fn suspend_expiry(&self, name: &StreamName) -> bool {
        self.with_rule(name, |rule| rule.is_some_and(|rule| rule.replaces_own_limits))
    }

    fn with_rule<T>(&self, name: &StreamName, read: impl FnOnce(Option<&RetentionRule>) -> T) -> T {
        // Most systems never have a rule, and need not share the lock between their cores.
        if self.version() == 0 { read(None) } else { read(self.rules.borrow().of(name)) }
    }
}

/// The name of the log events about single rules and settings. The configuration bounds their
/// number, so a limit on repeated events must not drop them.
pub const SETTING_EVENT: &str = "setting";

/// Logs each of the `former` rules that kept data which the `new` rules may remove.
pub fn log_ended_protections(former: &RetentionRules, new: &RetentionRules) {
    for rule in former.iter().filter(|rule| new.protection(rule).is_some()) {
        tracing::warn!(name: SETTING_EVENT, rule = %rule, "a protection ends: data that this retention rule kept may now be removed");
    }
}
