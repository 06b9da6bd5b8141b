//! The rules that a server remembers, and the decision which of them a new configuration has lost.
//! Pure.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::{Prefix, RetentionRule};

/// Running time of the server for which a lost rule continues to keep its data. Downtime does not
/// count, because it shows no warning.
const PROTECTION_TIME: Duration = Duration::from_secs(24 * HOUR);

const HOUR: u64 = 60 * 60;

/// The configured rules, and those that were lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
// The stored format has this member, which is written and never read.
#[serde(tag = "source", rename = "variable")]
pub(super) struct Memory {
    rules: Vec<Written>,
    pub(super) lost: Vec<Lost>,
}

/// A rule that has vanished from the configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredLost", from = "StoredLost")]
pub struct Lost {
    rule: Written,
    /// The running time until the protection ends.
    pub(super) left: Duration,
    /// Whether this is a placeholder that keeps all data, because the stored rules are unreadable.
    pub(super) is_assumed: bool,
}

/// The stored form of [`Lost`]. The oldest memos have only the rule and the hours.
#[derive(Serialize, Deserialize)]
struct StoredLost {
    rule: Written,
    hours_left: u8,
    millis_left: Option<u32>,
    #[serde(default)]
    is_assumed: bool,
}

impl From<Lost> for StoredLost {
    fn from(Lost { rule, left, is_assumed }: Lost) -> Self {
        let hours_left = left.as_secs().max(1).div_ceil(HOUR).try_into().unwrap_or(u8::MAX);
        Self { rule, hours_left, millis_left: left.as_millis().try_into().ok(), is_assumed }
    }
}

impl From<StoredLost> for Lost {
    fn from(StoredLost { rule, hours_left, millis_left, is_assumed }: StoredLost) -> Self {
        let millis = millis_left.map_or(u64::from(hours_left) * HOUR * 1000, u64::from);
        Self { rule, left: Duration::from_millis(millis), is_assumed }
    }
}

impl Lost {
    fn new(rule: RetentionRule) -> Self {
        Self { rule: Written(rule), left: PROTECTION_TIME, is_assumed: false }
    }

    /// The rule as it was configured.
    pub fn rule(&self) -> &RetentionRule {
        &self.rule.0
    }
}

/// A rule in stored form. Unlike its text as a flag, this can hold any prefix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "(String, String)", try_from = "(String, String)")]
struct Written(RetentionRule);

impl From<Written> for (String, String) {
    fn from(Written(rule): Written) -> Self {
        let text = rule.to_string();
        let settings = text.split(':').next().unwrap_or_default();
        (settings.to_owned(), rule.prefix().to_owned())
    }
}

impl TryFrom<(String, String)> for Written {
    type Error = Box<dyn std::error::Error>;

    fn try_from((settings, prefix): (String, String)) -> Result<Self, Self::Error> {
        let given = crate::config::retention_rule::parse(&format!("{settings}:*"))?;
        let mut rule = RetentionRule::new(Prefix::from_plain(prefix)).retention(given.retention);
        rule.delete_after = given.delete_after;
        rule.replaces_own_limits = given.replaces_own_limits;
        Ok(Self(rule))
    }
}

impl Memory {
    /// The memory to assume if the stored one cannot be read.
    pub(super) fn unknown() -> Self {
        let hold = Lost::new(RetentionRule::for_all_streams().replace_own_limits());
        Self { lost: vec![Lost { is_assumed: true, ..hold }], ..Self::default() }
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.lost.iter().any(|lost| lost.is_assumed)
    }

    pub(super) fn configured(&self) -> RetentionRules {
        self.rules.iter().map(|rule| rule.0.clone()).collect()
    }

    /// The configured rules, with a protection for each lost one.
    pub(super) fn in_effect(&self) -> RetentionRules {
        if let Some(assumed) = self.lost.iter().find(|lost| lost.is_assumed) {
            return RetentionRules::from_iter([assumed.rule().clone()]);
        }
        let configured = self.configured();
        let holds = self.protecting().map(Lost::rule).filter(|rule| rule.replaces_own_limits);
        let holds: RetentionRules = holds.cloned().collect();
        // A hold is a rule that suspends the streams' own limits. If one is lost, a rule with a
        // longer prefix keeps its limits, but also continues the hold for its streams.
        let continue_hold = |rule: &RetentionRule| match holds.covering(rule.prefix()) {
            Some(_) => rule.clone().suspend_own_limits(),
            None => rule.clone(),
        };
        let protections = self.lost.iter().filter_map(|lost| configured.protection(lost.rule()));
        configured.iter().map(continue_hold).chain(protections).collect()
    }

    /// The lost rules without which the configured ones would remove more.
    pub(super) fn protecting(&self) -> impl Iterator<Item = &Lost> {
        let configured = self.configured();
        let protects = move |lost: &Lost| configured.protection(lost.rule()).is_some();
        self.lost.iter().filter(move |lost| lost.is_assumed || protects(lost))
    }

    /// Shortens the protections by a running time.
    pub(super) fn pass(&mut self, time: Duration) {
        self.lost.iter_mut().for_each(|lost| lost.left = lost.left.saturating_sub(time));
    }

    /// The memory without the remaining times, which change by themselves.
    pub(super) fn timeless(&self) -> Self {
        let mut memory = self.clone();
        memory.pass(Duration::MAX);
        memory
    }

    /// Whether this has all the rules of another node's memory.
    pub(super) fn includes(&self, other: &Self) -> bool {
        other.rules.iter().all(|rule| self.has_rule(&rule.0))
            && other.lost.iter().all(|lost| self.knows(lost))
    }

    /// Adds the rules that other nodes have put into the `shared` memo. The rules that this node
    /// has had `before` are left out, because it has removed them.
    pub(super) fn adopt(&mut self, shared: &Self, before: &Self) {
        for rule in shared.rules.iter().filter(|rule| !before.has_rule(&rule.0)) {
            if !self.has_rule(&rule.0) {
                let prefix = rule.0.prefix();
                self.rules.retain(|own| own.0.prefix() != prefix);
                self.rules.push(rule.clone());
            }
        }
        for lost in shared.lost.iter().filter(|lost| !before.knows(lost)) {
            if !self.knows(lost) {
                self.lost.push(lost.clone());
            }
        }
    }

    fn has_rule(&self, rule: &RetentionRule) -> bool {
        self.rules.iter().any(|own| stands_for(&own.0, rule))
    }

    fn knows(&self, lost: &Lost) -> bool {
        self.has_rule(lost.rule())
            || self.lost.iter().any(|own| stands_for(own.rule(), lost.rule()))
    }

    /// Returns the memory after a start or a reload with these rules.
    pub(super) fn next(&self, rules: &RetentionRules) -> Self {
        let before = self.configured();
        // A lost rule remains lost until it is restored, or the operator gives its prefix a new rule.
        let is_undecided = |lost: &RetentionRule| {
            let successor = rules.get(lost.prefix());
            let is_new = successor.is_some() && successor != before.get(lost.prefix());
            successor != Some(lost) && !is_new
        };
        let lost = self.lost.iter().filter(|lost| lost.is_assumed || is_undecided(lost.rule()));
        let written = rules.iter().cloned().map(Written).collect();
        let mut next = Self { rules: written, lost: lost.cloned().collect() };
        for rule in before.iter().filter(|rule| has_vanished(rule, rules)) {
            // Also remember an exemption whose general rule is lost too. It is needed again if only
            // the general rule returns.
            if rules.protection(rule).is_some() || is_exemption(rule, &before) {
                next.add(Lost::new(rule.clone()));
            }
        }
        next
    }

    /// Returns the memory once the `stored` one has become readable, in place of the placeholder of
    /// an [unknown](Self::unknown) memory.
    pub(super) fn knowing(&self, stored: &Self) -> Self {
        let mut next = stored.next(&self.configured());
        self.lost.iter().filter(|lost| !lost.is_assumed).for_each(|lost| next.add(lost.clone()));
        next
    }

    /// Adds a lost rule, unless its prefix has one already.
    fn add(&mut self, lost: Lost) {
        let prefix = lost.rule().prefix();
        if self.lost.iter().all(|known| known.is_assumed || known.rule().prefix() != prefix) {
            self.lost.push(lost);
        }
    }
}

/// Whether the new rules lack a remembered one.
///
/// Other limits for the same prefix apply at once, so that an operator can free a full disk. But a
/// rule that suspends the streams' own limits, or has no limits, vanishes with that property.
fn has_vanished(rule: &RetentionRule, rules: &RetentionRules) -> bool {
    rules.get(rule.prefix()).is_none_or(|new| {
        let ends_hold = rule.replaces_own_limits && !new.replaces_own_limits;
        let ends_exemption = !rule.has_limits() && new.has_limits();
        ends_hold || ends_exemption
    })
}

/// Whether the `stored` rule makes it unnecessary to store `other`. A memo has only one rule for
/// each prefix, and prefers one that suspends the streams' own limits.
fn stands_for(stored: &RetentionRule, other: &RetentionRule) -> bool {
    stored.prefix() == other.prefix() && (stored.replaces_own_limits || !other.replaces_own_limits)
}

/// Whether a rule keeps data that the rule with the next shorter prefix would remove.
fn is_exemption(rule: &RetentionRule, rules: &RetentionRules) -> bool {
    let mut shorter = rule.prefix().to_owned();
    let general = shorter.pop().and_then(|_| rules.covering(&shorter));
    RetentionRules::from_iter(general.cloned()).protection(rule).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::retention_rule::all;

    const HOLD: &str = "own-limits=replace:cases/";

    fn rules(text: &str) -> RetentionRules {
        all(&[text.parse().expect(text)]).collect()
    }

    /// Applies these configurations in turn.
    fn after(configurations: &[&str]) -> Memory {
        configurations.iter().fold(Memory::default(), |memory, text| memory.next(&rules(text)))
    }

    #[test]
    fn only_a_rule_that_kept_data_and_has_vanished_continues() {
        let audit = "max-age=1d:logs/ own-limits=keep:logs/audit/";
        for (before, now, expected) in [
            (HOLD, "", HOLD),
            (HOLD, "max-age=1d:tmp/", "own-limits=replace:cases/ max-age=1d:tmp/"),
            (HOLD, "max-age=1d:cases/", HOLD),
            ("delete-after=1s,own-limits=replace:cases/", "", HOLD),
            (audit, "", ""),
            (audit, "max-age=1h:logs/", "max-age=1h:logs/ own-limits=keep:logs/audit/"),
            (audit, "max-age=1d:logs/ max-age=1d:logs/audit/", audit),
            ("max-age=9d:a/b/", "max-age=1d:a/", "max-age=1d:a/ max-age=9d:a/b/"),
            ("max-age=9d:a/", "max-age=1d:a/", "max-age=1d:a/"),
        ] {
            let memory = after(&[before, now]);
            assert_eq!(memory.in_effect(), rules(expected), "{before}, then {now}");
            assert_eq!(after(&[before, now, now]), memory, "a repeat changes nothing");
            assert_eq!(after(&[before, now, before]).in_effect(), rules(before), "a repair");
        }
    }

    #[test]
    fn an_exemption_that_was_lost_with_its_rule_applies_when_that_rule_returns() {
        let both = "max-age=1d:logs/ own-limits=keep:logs/audit/";
        assert_eq!(after(&[both, ""]).protecting().count(), 0);
        assert_eq!(after(&[both, "", "max-age=1d:logs/"]).in_effect(), rules(both));
    }

    #[test]
    fn a_new_rule_for_the_prefix_of_a_lost_one_ends_its_protection() {
        let new = "own-limits=keep:cases/";
        for between in ["", "max-age=1d:cases/"] {
            assert_eq!(after(&[HOLD, between, new]).in_effect(), rules(new), "{between}");
        }
    }

    #[test]
    fn the_stored_form_remains_readable() {
        let stored = r#"{"source":{"file":"/rules.toml"},"also_in":{"":"variable"},
            "rules":[["max-age=1d",""],["max-age=2d","log"]],
            "lost":[{"rule":["own-limits=replace","cases/"],"hours_left":7}]}"#;
        let memory: Memory = serde_json::from_str(stored).expect("a memory");
        assert_eq!(
            memory.in_effect(),
            rules("max-age=1d:* max-age=2d:log* own-limits=replace:cases/")
        );
        assert_eq!(serde_json::json!(memory)["source"], "variable");
        assert_eq!(serde_json::from_value(serde_json::json!(memory)).ok(), Some(memory));
    }
}
