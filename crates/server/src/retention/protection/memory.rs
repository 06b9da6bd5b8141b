//! The rules that a server remembers, and the decision which of them a new configuration has lost
//! by accident. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::{Prefix, RetentionRule};

use super::{RuleOrigin, RuleSource};

/// Running time of the server for which a lost rule continues to keep its data. Downtime does not
/// count, because it shows no warning.
const PROTECTION_TIME: Duration = Duration::from_secs(24 * HOUR);

const HOUR: u64 = 60 * 60;

/// The configured rules, and those that were lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Memory {
    source: RuleSource,
    rules: Vec<Written>,
    /// For the prefix of a rule, the overridden source that also has a rule for it. If a flag
    /// repeats a rule of the file, the rule must remain protected against the loss of that file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    also_in: BTreeMap<String, RuleSource>,
    pub(super) lost: Vec<Lost>,
}

/// A rule that was lost by accident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredLost", from = "StoredLost")]
pub struct Lost {
    rule: Written,
    /// The running time until the protection ends.
    pub(super) left: Duration,
    /// Whether this is a placeholder that keeps all data, because the stored rules are unreadable.
    pub(super) is_assumed: bool,
}

/// The stored form of [`Lost`]. 0.1.6 knows only the rule and the hours.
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

    /// Adds the rules that other nodes have put into the `shared` note. The rules that this node
    /// has had `before` are left out, because it has removed them.
    pub(super) fn adopt(&mut self, shared: &Self, before: &Self) {
        for rule in shared.rules.iter().filter(|rule| !before.has_rule(&rule.0)) {
            if !self.has_rule(&rule.0) {
                let prefix = rule.0.prefix();
                let source = shared.also_in.get(prefix).unwrap_or(&shared.source);
                self.also_in.insert(prefix.to_owned(), source.clone());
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
    pub(super) fn next(&self, rules: &RetentionRules, origin: &RuleOrigin) -> Self {
        let before = self.configured();
        // A lost rule remains lost until it is restored, or the operator gives its prefix a new
        // rule. A new rule that only overrides another source's rule does not count.
        let is_undecided = |lost: &RetentionRule| {
            let prefix = lost.prefix();
            let successor = rules.get(prefix);
            let is_new = successor.is_some() && successor != before.get(prefix);
            successor != Some(lost) && (!is_new || origin.hidden.get(prefix).is_some())
        };
        let lost = self.lost.iter().filter(|lost| lost.is_assumed || is_undecided(lost.rule()));
        let written: Vec<Written> = rules.iter().cloned().map(Written).collect();
        let source = if written.is_empty() { RuleSource::default() } else { origin.source.clone() };
        let also_in = self.next_also_in(rules, origin);
        let mut next = Self { source, rules: written, also_in, lost: lost.cloned().collect() };
        for rule in before.iter().filter(|rule| self.is_accident(rule, rules, origin)) {
            // Also remember an exemption whose general rule is lost too. It is needed again if only
            // the general rule returns.
            if rules.protection(rule).is_some() || is_exemption(rule, &before) {
                next.add(Lost::new(rule.clone()));
            }
        }
        next
    }

    /// Computes `also_in` for the new rules. An overridden source that has disappeared remains
    /// listed, for as long as the rules come from the same source as before.
    fn next_also_in(
        &self,
        rules: &RetentionRules,
        origin: &RuleOrigin,
    ) -> BTreeMap<String, RuleSource> {
        let is_same_source = origin.source == self.source;
        let gone = self.also_in.iter().filter(|(_, source)| is_same_source && origin.lacks(source));
        gone.chain(&origin.hidden_sources)
            .filter(|(prefix, _)| rules.get(prefix).is_some())
            .map(|(prefix, source)| (prefix.clone(), source.clone()))
            .collect()
    }

    /// Returns the memory once the `stored` one has become readable, in place of the placeholder of
    /// an [unknown](Self::unknown) memory.
    pub(super) fn knowing(&self, stored: &Self, origin: &RuleOrigin) -> Self {
        let mut next = stored.next(&self.configured(), origin);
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

    /// Whether it looks like an accident if the new rules lack a remembered one.
    fn is_accident(
        &self,
        rule: &RetentionRule,
        rules: &RetentionRules,
        origin: &RuleOrigin,
    ) -> bool {
        let is_source_gone = origin.lacks(&self.source)
            || self.also_in.get(rule.prefix()).is_some_and(|source| origin.lacks(source));
        let is_other_file = matches!(
            (&self.source, &origin.source),
            (RuleSource::File(old), RuleSource::File(new)) if old != new
        );
        // A new rule for the same prefix is deliberate, for example to free a full disk. Two cases
        // still count as accidents: the rule ends a hold, which is easily overlooked, or another
        // file limits an exempt prefix, and so may be the wrong file.
        let is_deliberate = rules.get(rule.prefix()).is_some_and(|new| {
            let ends_hold = rule.replaces_own_limits && !new.replaces_own_limits;
            let ends_exemption = is_other_file && !rule.has_limits() && new.has_limits();
            !(ends_hold || ends_exemption)
        });
        (is_source_gone || origin.hidden.get(rule.prefix()).is_some()) && !is_deliberate
    }
}

/// Whether the `stored` rule makes it unnecessary to store `other`. A note has only one rule for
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

    /// Applies these rules in the file and in the flags. `None`: no file, or an empty one.
    fn after(memory: &Memory, file: Option<&str>, flags: &str) -> Memory {
        let path = file.map(|_| "/rules.toml".to_owned());
        let in_file = rules(file.unwrap_or_default());
        let origin = RuleOrigin { file: path.clone(), ..RuleOrigin::default() };
        match path.filter(|_| flags.is_empty()) {
            Some(path) => {
                memory.next(&in_file, &RuleOrigin { source: RuleSource::File(path), ..origin })
            }
            None => memory.next(&rules(flags), &RuleOrigin { hidden: in_file, ..origin }),
        }
    }

    #[test]
    fn only_a_rule_that_kept_data_and_is_lost_by_accident_continues() {
        let audit = "max-age=1d:logs/ own-limits=keep:logs/audit/";
        for (before, file, flags, expected) in [
            (HOLD, None, "", HOLD),
            (HOLD, Some(HOLD), "max-age=1d:tmp/", "own-limits=replace:cases/ max-age=1d:tmp/"),
            (HOLD, Some(HOLD), "max-age=1d:cases/", HOLD),
            (HOLD, Some(""), "", ""),
            (HOLD, Some("max-age=1d:cases/"), "", "max-age=1d:cases/"),
            ("delete-after=1s,own-limits=replace:cases/", None, "", HOLD),
            (audit, None, "", ""),
            (
                audit,
                Some(audit),
                "max-age=1h:logs/",
                "max-age=1h:logs/ own-limits=keep:logs/audit/",
            ),
            ("max-age=9d:a/b/", None, "max-age=1d:a/", "max-age=1d:a/ max-age=9d:a/b/"),
        ] {
            let memory = after(&after(&Memory::default(), Some(before), ""), file, flags);
            assert_eq!(memory.in_effect(), rules(expected), "{before}, then {file:?} and {flags}");
            assert_eq!(after(&memory, file, flags), memory, "a repeat changes nothing");
            assert_eq!(after(&memory, Some(before), "").in_effect(), rules(before), "a repair");
        }
    }

    #[test]
    fn an_exemption_that_was_lost_with_its_rule_applies_when_that_rule_returns() {
        let both = "max-age=1d:logs/ own-limits=keep:logs/audit/";
        let emptied = after(&after(&Memory::default(), Some(both), ""), None, "");
        assert_eq!(emptied.protecting().count(), 0);
        assert_eq!(after(&emptied, Some("max-age=1d:logs/"), "").in_effect(), rules(both));
    }

    #[test]
    fn a_rule_that_leaves_the_flags_continues_while_the_file_contains_it() {
        let repeated = after(&Memory::default(), Some(HOLD), HOLD);
        let hidden = after(&repeated, Some(HOLD), "max-age=1d:tmp/");
        assert_eq!(hidden.in_effect(), rules("own-limits=replace:cases/ max-age=1d:tmp/"));
    }

    #[test]
    fn a_rule_that_is_removed_from_the_flags_ends_at_once() {
        let memory = after(&Memory::default(), None, HOLD);
        assert_eq!(after(&memory, None, ""), Memory::default());
    }

    #[test]
    fn the_stored_form_remains_readable() {
        let stored = r#"{"source":{"file":"/rules.toml"},"rules":[["max-age=1d",""]],
            "lost":[{"rule":["own-limits=replace","cases/"],"hours_left":7}]}"#;
        let memory: Memory = serde_json::from_str(stored).expect("a memory");
        assert_eq!(memory.in_effect(), rules("max-age=1d:* own-limits=replace:cases/"));
        assert_eq!(serde_json::from_value(serde_json::json!(memory)).ok(), Some(memory));
    }
}
