//! Retention rules: the limits that an operator sets for the streams below a prefix.
//!
//! Rules are configuration. They never change a stream's own settings.
//! [`Limits`](super::Limits) combines both.

use std::fmt;
use std::time::Duration;

use super::Retention;
use crate::{InvalidName, InvalidPrefix, MaxAge, Prefix, PrefixMap, StreamName};

/// Limits for all streams whose names begin with a prefix, including existing ones.
///
/// By default a rule supplies only the limits that a stream lacks. It never trims a folded table.
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_protocol::stream::{Retention, RetentionRule};
///
/// let month = Duration::from_secs(30 * 24 * 60 * 60);
/// let rule = RetentionRule::for_prefix("logs/")?.retention(Retention::max_age(month));
/// assert_eq!(rule.to_string(), "max-age=30d:logs/");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionRule {
    prefix: Prefix,
    /// The limits above which the oldest messages are dropped.
    pub retention: Retention,
    /// The time after its newest message, or after its creation, at which a stream is deleted.
    pub delete_after: Option<MaxAge>,
    /// Whether the streams' own retention limits and their expiry are ignored.
    pub replaces_own_limits: bool,
    /// Whether the rule supplies only the limits that a stream lacks, even if it ignores the rest.
    pub(super) only_supplies: bool,
}

/// Error for a prefix that a [`RetentionRule`] cannot have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidRulePrefix {
    /// The prefix does not end with `/` or `*`.
    #[error(transparent)]
    Form(#[from] InvalidPrefix),
    /// No name of a stream begins with the prefix.
    #[error("no stream can have this prefix: {0}")]
    Name(#[from] InvalidName),
}

impl RetentionRule {
    /// Creates a rule without limits for the streams with this [`Prefix`], such as `logs/`.
    ///
    /// # Errors
    ///
    /// The prefix does not end with `/` or `*`, or is not the beginning of a valid name.
    pub fn for_prefix(prefix: &str) -> Result<Self, InvalidRulePrefix> {
        let prefix = Prefix::new(prefix)?;
        if !prefix.as_str().is_empty() {
            StreamName::new(prefix.as_str())?;
        }
        Ok(Self::new(prefix))
    }

    /// Creates a rule without limits for all streams.
    pub fn for_all_streams() -> Self {
        Self::new(Prefix::from_plain(""))
    }

    /// Creates a rule without limits for a prefix that is already checked.
    pub fn new(prefix: Prefix) -> Self {
        Self {
            prefix,
            retention: Retention::default(),
            delete_after: None,
            replaces_own_limits: false,
            only_supplies: false,
        }
    }

    /// Sets the limits above which the oldest messages are dropped.
    #[must_use]
    pub fn retention(self, retention: Retention) -> Self {
        Self { retention, ..self }
    }

    /// Deletes a stream once no message has been appended to it for this time, from one millisecond
    /// to a hundred years. Reads do not postpone that. A stream with an expiry of its own is
    /// exempt, unless the rule [replaces](Self::replace_own_limits) it.
    #[must_use]
    pub fn delete_after(self, time: Duration) -> Self {
        Self { delete_after: Some(MaxAge::saturating(time)), ..self }
    }

    /// Ignores the streams' own retention limits and their expiry, so that only this rule removes
    /// data. When the rule is removed, they apply again.
    #[must_use]
    pub fn replace_own_limits(self) -> Self {
        Self { replaces_own_limits: true, ..self }
    }

    /// Ignores the streams' own retention limits and their expiry, but leaves the effect of the
    /// rule's limits on each stream unchanged. So it only keeps more data.
    #[doc(hidden)]
    #[must_use]
    pub fn suspend_own_limits(self) -> Self {
        let only_supplies = self.only_supplies || !self.replaces_own_limits;
        Self { replaces_own_limits: true, only_supplies, ..self }
    }

    /// The text that the names begin with; empty for all streams.
    pub fn prefix(&self) -> &str {
        self.prefix.as_str()
    }

    /// Whether the rule can remove data.
    pub fn has_limits(&self) -> bool {
        !self.retention.is_unlimited() || self.delete_after.is_some()
    }
}

impl fmt::Display for RetentionRule {
    /// Writes the rule as a value of the server's flag `--retention-rule`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = settings(self.retention, self.delete_after, self.replaces_own_limits);
        let settings = settings.as_deref().unwrap_or("own-limits=keep");
        write!(f, "{settings}:{}", self.prefix)
    }
}

/// The units of times in milliseconds, largest first.
const TIME_UNITS: [(u64, &str); 5] =
    [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s"), (1, "ms")];

/// The units of sizes in bytes, largest first.
const SIZE_UNITS: [(u64, &str); 5] =
    [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "")];

/// Writes the settings of a rule, such as `max-age=30d,max-bytes=1GiB`; `None` if it has none.
pub(super) fn settings(
    retention: Retention,
    delete_after: Option<MaxAge>,
    replaces_own_limits: bool,
) -> Option<String> {
    let values = [
        ("max-age", retention.max_age.map(MaxAge::with_unit)),
        ("max-messages", retention.max_messages.map(|count| count.to_string())),
        ("max-bytes", retention.max_bytes.map(|bytes| with_unit(bytes.get(), &SIZE_UNITS))),
        ("delete-after", delete_after.map(MaxAge::with_unit)),
        ("own-limits", replaces_own_limits.then(|| "replace".to_owned())),
    ];
    let given = values.into_iter().filter_map(|(key, value)| Some(format!("{key}={}", value?)));
    let given: Vec<String> = given.collect();
    (!given.is_empty()).then(|| given.join(","))
}

impl MaxAge {
    /// Writes the time as in a rule, such as `30d` or `90s`.
    #[doc(hidden)]
    pub fn with_unit(self) -> String {
        with_unit(self.as_millis(), &TIME_UNITS)
    }
}

/// Writes a number in the largest unit that divides it.
fn with_unit(number: u64, units: &[(u64, &str)]) -> String {
    let exact = units.iter().find(|(size, _)| number.is_multiple_of(*size));
    exact.map_or_else(|| number.to_string(), |(size, unit)| format!("{}{unit}", number / size))
}

/// A set of rules, at most one for each prefix. A later rule replaces an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RetentionRules(PrefixMap<RetentionRule>);

impl RetentionRules {
    /// Adds a rule. Returns the rule with the same prefix that it replaces, if there was one.
    pub fn insert(&mut self, rule: RetentionRule) -> Option<RetentionRule> {
        self.0.insert(rule.prefix.clone().as_str(), rule)
    }

    /// The rules, sorted by prefix.
    pub fn iter(&self) -> impl Iterator<Item = &RetentionRule> {
        self.0.values()
    }

    /// The rule of a stream: the one with the longest prefix of its name. It inherits nothing from
    /// rules with shorter prefixes. The server's own streams have no rule.
    pub fn of(&self, name: &StreamName) -> Option<&RetentionRule> {
        if name.is_reserved() { None } else { self.covering(name.as_str()) }
    }

    /// The rule with exactly this prefix.
    #[doc(hidden)]
    pub fn get(&self, prefix: &str) -> Option<&RetentionRule> {
        self.0.get(prefix)
    }

    /// The rule with the longest prefix of a prefix.
    #[doc(hidden)]
    pub fn covering(&self, prefix: &str) -> Option<&RetentionRule> {
        self.0.longest(prefix)
    }

    /// Returns a rule for the prefix of `former` that keeps all that it kept, and all that these
    /// rules keep. `None` if these rules remove nothing that it kept.
    #[doc(hidden)]
    pub fn protection(&self, former: &RetentionRule) -> Option<RetentionRule> {
        fn laxer<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
            Some(one?.max(other?))
        }
        let prefix = former.prefix.clone();
        let unlimited = RetentionRule::new(prefix.clone());
        let successor = RetentionRule {
            prefix,
            ..self.covering(former.prefix()).unwrap_or(&unlimited).clone()
        };
        let protection = if former.replaces_own_limits == successor.replaces_own_limits {
            let [old, new] = [former.retention, successor.retention];
            let retention = Retention {
                max_age: laxer(old.max_age, new.max_age),
                max_messages: laxer(old.max_messages, new.max_messages),
                max_bytes: laxer(old.max_bytes, new.max_bytes),
            };
            let delete_after = laxer(former.delete_after, successor.delete_after);
            RetentionRule { retention, delete_after, ..successor.clone() }
        } else {
            // The limits of a rule cannot be compared with those of unknown streams.
            unlimited.replace_own_limits()
        };
        (protection != successor).then_some(protection)
    }
}

impl FromIterator<RetentionRule> for RetentionRules {
    fn from_iter<I: IntoIterator<Item = RetentionRule>>(rules: I) -> Self {
        Self(rules.into_iter().map(|rule| (rule.prefix().to_owned(), rule)).collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Ttl;
    use crate::stream::{Expiry, Limits, StreamConfig};

    proptest! {
        #[test]
        fn the_rule_of_a_stream_has_the_longest_matching_prefix(
            prefixes in prop::collection::vec("[aäö]{0,3}", 0..8),
            name in "[aäö]{1,4}",
        ) {
            let rule = |prefix: &String| {
                RetentionRule::new(Prefix::from_plain(prefix))
            };
            let rules: RetentionRules = prefixes.iter().map(rule).collect();
            let matching = prefixes.iter().filter(|prefix| name.starts_with(*prefix));
            let longest = matching.max_by_key(|prefix| prefix.len()).map(String::as_str);
            let found = rules.of(&StreamName::new(&name).unwrap());
            prop_assert_eq!(found.map(RetentionRule::prefix), longest);
        }
    }

    fn any_rule(prefix: &'static str) -> impl Strategy<Value = RetentionRule> {
        (any_limit(), any::<bool>()).prop_map(move |(retention, replaces_own_limits)| {
            let rule = RetentionRule::for_prefix(prefix).unwrap();
            RetentionRule { retention, replaces_own_limits, ..rule }
        })
    }

    fn any_limit() -> impl Strategy<Value = Retention> {
        prop::option::of(1..4_u64).prop_map(|it| it.map_or_default(Retention::max_bytes))
    }

    proptest! {
        #[test]
        fn a_protection_keeps_what_the_former_rule_or_its_successor_keeps(
            former in any_rule("a/b/"),
            successor in prop::option::of(any_rule("a/")),
            own in any_limit(),
        ) {
            let config = StreamConfig { retention: own, ..StreamConfig::default() };
            let kept = |rule| Limits::of(&config, rule).retention().max_bytes.map_or(9, u64::from);
            let protection = RetentionRules::from_iter(successor.clone()).protection(&former);
            let in_effect = protection.as_ref().or(successor.as_ref());
            prop_assert!(kept(in_effect) >= kept(Some(&former)).max(kept(successor.as_ref())));
        }
    }

    proptest! {
        #[test]
        fn suspending_own_limits_leaves_only_what_the_rule_had_supplied(
            rule in any_rule("a/"),
            retention in any_limit(),
            has_ttl: bool,
        ) {
            let day = Duration::from_secs(86_400);
            let rule = rule.delete_after(day);
            let expiry = if has_ttl { Expiry::Ttl(Ttl::saturating(day)) } else { Expiry::Never };
            let config = StreamConfig { retention, expiry, ..StreamConfig::default() };
            let before = Limits::of(&config, Some(&rule));
            let after = Limits::of(&config, Some(&rule.suspend_own_limits()));
            prop_assert_eq!(after.retention(), before.from_rule);
            prop_assert_eq!(after.delete_after, before.delete_after);
            prop_assert_eq!(after.expiry, Expiry::Never);
        }
    }

    #[test]
    fn the_servers_own_streams_have_no_rule() {
        let rules = [RetentionRule::for_all_streams(), RetentionRule::for_prefix("_*").unwrap()];
        let rules = RetentionRules::from_iter(rules);
        assert_eq!(rules.of(&StreamName::stored("__ds/subscriptions/a").unwrap()), None);
        assert_eq!(RetentionRule::for_prefix("__ds/"), Err(InvalidName::Reserved.into()));
    }

    #[test]
    fn a_prefix_needs_its_slash_or_star() {
        for prefix in ["", "log"] {
            let refusal = InvalidPrefix::NoBoundary(prefix.to_owned());
            assert_eq!(RetentionRule::for_prefix(prefix), Err(refusal.into()));
        }
        let rule = RetentionRule::for_prefix("log*").unwrap();
        assert_eq!((rule.prefix(), rule.to_string().as_str()), ("log", "own-limits=keep:log*"));
        assert_eq!(RetentionRule::for_prefix("*"), Ok(RetentionRule::for_all_streams()));
    }
}
