//! The limits in effect for a stream: its own settings, combined with the rule of its name.

use super::{Compaction, Expiry, Retention, RetentionRule, StreamConfig, StreamState, rule};
use crate::{MaxAge, Timestamp};

/// The limits in effect for a stream, by their source. No limit is in both `from_stream` and
/// `from_rule`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The retention limits that the stream was created with, unless its rule replaces them.
    pub from_stream: Retention,
    /// The retention limits that come from the rule.
    pub from_rule: Retention,
    /// The expiry that the stream was created with, unless its rule replaces it.
    pub expiry: Expiry,
    /// The time without an append after which the rule deletes the stream.
    pub delete_after: Option<MaxAge>,
    /// Whether the rule replaces the stream's own limits.
    pub replaces_own_limits: bool,
}

/// The removal that is due for a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum RetentionPlan {
    /// Drop the oldest messages.
    Trim(Compaction),
    /// Delete the stream.
    Delete,
}

impl Limits {
    /// Combines the settings of a stream with its rule.
    pub fn of(config: &StreamConfig, rule: Option<&RetentionRule>) -> Self {
        let replaces_own_limits = rule.is_some_and(|rule| rule.replaces_own_limits);
        let from_stream = if replaces_own_limits { Retention::default() } else { config.retention };
        let expiry = if replaces_own_limits { Expiry::Never } else { config.expiry };
        // The settings of the stream that take precedence over those of the rule.
        let (preferred, preferred_expiry) = match rule {
            Some(rule) if rule.only_supplies => (config.retention, config.expiry),
            _ => (from_stream, expiry),
        };
        // A folded table would lose rows.
        let offered = rule.filter(|_| !config.folded).map(|rule| rule.retention);
        let offered = offered.unwrap_or_default();
        let from_rule = Retention {
            max_age: offered.max_age.filter(|_| preferred.max_age.is_none()),
            max_messages: offered.max_messages.filter(|_| preferred.max_messages.is_none()),
            max_bytes: offered.max_bytes.filter(|_| preferred.max_bytes.is_none()),
        };
        let delete_after = rule.and_then(|rule| rule.delete_after);
        let delete_after = delete_after.filter(|_| preferred_expiry == Expiry::Never);
        Self { from_stream, from_rule, expiry, delete_after, replaces_own_limits }
    }

    /// The retention limits from both sources.
    pub fn retention(&self) -> Retention {
        self.from_stream.and(self.from_rule)
    }

    /// The settings of the rule that are in effect, such as `max-age=30d,max-bytes=1GiB`. `None` if
    /// no rule changes anything for the stream.
    pub fn rule_settings(&self) -> Option<String> {
        rule::settings(self.from_rule, self.delete_after, self.replaces_own_limits)
    }

    /// Whether retention can remove data of the stream. Expiry does not count.
    #[doc(hidden)]
    pub fn removes_data(&self) -> bool {
        !self.retention().is_unlimited() || self.delete_after.is_some()
    }

    /// Time at which retention next has data to remove; `None` if none is foreseeable.
    #[doc(hidden)]
    pub fn due(&self, state: &StreamState) -> Option<Timestamp> {
        let trim = state.compaction_due_under(self.retention());
        trim.into_iter().chain(self.deletion_due(state)).min()
    }

    /// Plans the removal that is due now, if any.
    #[doc(hidden)]
    pub fn plan(&self, state: &StreamState, now: Timestamp) -> Option<RetentionPlan> {
        if self.deletion_due(state).is_some_and(|due| due <= now) {
            return Some(RetentionPlan::Delete);
        }
        state.plan_compaction_under(self.retention(), now).map(RetentionPlan::Trim)
    }

    fn deletion_due(&self, state: &StreamState) -> Option<Timestamp> {
        let time = self.delete_after.filter(|_| !state.soft_deleted)?;
        Some(state.appended_at.plus(time.duration()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::Ttl;

    const HOUR: Duration = Duration::from_secs(3600);

    fn rule() -> RetentionRule {
        let retention = Retention::max_messages(9).and(Retention::max_bytes(2048));
        RetentionRule::for_all_streams().retention(retention).delete_after(HOUR)
    }

    fn with_own_limits() -> StreamConfig {
        StreamConfig {
            retention: Retention::max_messages(1).and(Retention::max_age(HOUR)),
            expiry: Expiry::Ttl(Ttl::saturating(HOUR)),
            ..StreamConfig::default()
        }
    }

    #[test]
    fn a_rule_supplies_only_what_a_stream_lacks() {
        let config = with_own_limits();
        let limits = Limits::of(&config, Some(&rule()));
        assert_eq!((limits.from_stream, limits.expiry), (config.retention, config.expiry));
        assert_eq!(limits.rule_settings().as_deref(), Some("max-bytes=2KiB"));
    }

    #[test]
    fn a_replacing_rule_leaves_none_of_the_streams_own_limits() {
        let limits = Limits::of(&with_own_limits(), Some(&rule().replace_own_limits()));
        assert_eq!((limits.retention(), limits.expiry), (rule().retention, Expiry::Never));
        assert_eq!(limits.delete_after, rule().delete_after);
    }

    #[test]
    fn no_rule_trims_a_folded_table() {
        let table = StreamConfig { folded: true, ..StreamConfig::default() };
        for rule in [rule(), rule().replace_own_limits()] {
            assert!(Limits::of(&table, Some(&rule)).retention().is_unlimited());
        }
    }
}
