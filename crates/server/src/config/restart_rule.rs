//! A restart policy as it is written: `restarts=100,period=60s,then=escalate:orders/`. Pure.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;

use streamkeeper::SystemConfig;
use streamkeeper::supervisor::{OnExhausted, RestartPolicy, StandardPolicy};

use super::path::bare;
use super::prefix::{Mistake, Prefixed};
use super::value;

/// The keys of a rule.
const KEYS: [&str; 6] = ["restarts", "period", "delay", "max-delay", "then", "quarantine"];

/// Maximum of `restarts`. Each restart within the period takes 16 bytes for its stream.
const MAX_RESTARTS: usize = 1_000_000;

/// One value of `--restart-policy`: changes to the restart policy of the streams below a prefix.
///
/// A field that is `None` keeps the value of a rule with a shorter prefix, or else the default.
///
/// ```
/// use streamkeeper_server::ServerConfig;
///
/// let mut config = ServerConfig::default();
/// config.operation.restart_policy.push("restarts=100,then=escalate:orders/".parse()?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct RestartRule {
    /// The prefix; empty for all streams.
    pub prefix: String,
    /// The number of restarts that each stream is allowed within the period.
    pub restarts: Option<u32>,
    /// The period in which restarts are counted.
    pub period: Option<Duration>,
    /// The delay before the first restart. It doubles with each further one.
    pub delay: Option<Duration>,
    /// The longest delay. If neither delay is set, the delays are shortened to fit the limit.
    pub max_delay: Option<Duration>,
    /// The reaction to a crash beyond the allowed restarts.
    pub then: Option<OnExhausted>,
    /// The length of the first quarantine. Zero: until an operator releases the stream.
    pub quarantine: Option<Duration>,
}

/// The error for an invalid restart rule, with the accepted form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{mistake}. The form is SETTINGS:PREFIX, such as restarts=100,period=60s,then=escalate:orders/, or \
     SETTINGS alone for all streams. A space separates two policies"
)]
pub struct InvalidRestartRule {
    mistake: Mistake,
}

/// The complete policy of the streams below a prefix.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PrefixPolicy {
    pub(crate) prefix: String,
    pub(crate) policy: StandardPolicy,
    pub(crate) quarantine_time: Duration,
}

/// Returns the policy of each prefix that has a rule. Rules with longer prefixes override those
/// with shorter ones, and among rules with the same prefix the last one wins.
pub(crate) fn resolve(rules: &[RestartRule]) -> Vec<PrefixPolicy> {
    let mut rules: Vec<&RestartRule> = rules.iter().collect();
    rules.sort_by_key(|rule| rule.prefix.len());
    let prefixes: BTreeSet<&str> = rules.iter().map(|rule| rule.prefix.as_str()).collect();
    let policy_of = |prefix: &str| {
        let mut resolved = PrefixPolicy {
            prefix: prefix.to_owned(),
            policy: StandardPolicy::transient(),
            quarantine_time: SystemConfig::default().quarantine_time,
        };
        for rule in rules.iter().filter(|rule| prefix.starts_with(&rule.prefix)) {
            rule.apply(&mut resolved);
        }
        resolved
    };
    prefixes.into_iter().map(policy_of).collect()
}

impl RestartRule {
    /// Returns a sentence for each prefix whose delays keep its limit from being reached. A server
    /// accepts such rules, and logs a warning.
    pub fn warnings(rules: &[Self]) -> Vec<String> {
        let warning = |resolved: PrefixPolicy| {
            let warning = resolved.policy.warning()?;
            let prefix = if resolved.prefix.is_empty() { "all streams" } else { &resolved.prefix };
            Some(format!("--restart-policy for {}: {warning}", prefix.escape_debug()))
        };
        resolve(rules).into_iter().filter_map(warning).collect()
    }

    fn apply(&self, resolved: &mut PrefixPolicy) {
        let StandardPolicy { intensity, backoff, on_exhausted, .. } = &mut resolved.policy;
        intensity.max_restarts = self.restarts.unwrap_or(intensity.max_restarts);
        intensity.period = self.period.unwrap_or(intensity.period);
        // The limit that this rule sets moves the inherited one out of its way.
        // The default delay alone leaves the default backoff, which may be shortened.
        if let Some(delay) = self.delay.filter(|delay| backoff.is_some() || !delay.is_zero()) {
            let backoff = backoff.get_or_insert_default();
            backoff.initial = delay;
            backoff.max = backoff.max.max(delay);
        }
        if let Some(max_delay) = self.max_delay {
            let backoff = backoff.get_or_insert_default();
            backoff.max = max_delay;
            backoff.initial = backoff.initial.min(max_delay);
        }
        *on_exhausted = self.then.unwrap_or(*on_exhausted);
        resolved.quarantine_time = self.quarantine.unwrap_or(resolved.quarantine_time);
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        let time = value::duration(Duration::ZERO);
        match key {
            "restarts" => self.restarts = Some(restarts(text)?),
            "period" => self.period = Some(value::duration(Duration::from_millis(1))(text)?),
            "delay" => self.delay = Some(time(text)?),
            "max-delay" => self.max_delay = Some(time(text)?),
            "then" => self.then = Some(reaction(text)?),
            _ => self.quarantine = Some(time(text)?),
        }
        Ok(())
    }

    fn parse(text: &str) -> Result<Self, Mistake> {
        let complete = if text.contains(':') { text.to_owned() } else { format!("{text}:*") };
        let given = Prefixed::parse(&complete, &KEYS)?;
        let mut rule = Self { prefix: given.prefix.clone(), ..Self::default() };
        given.apply(|key, value| rule.set(key, value))?;
        if rule.max_delay.is_some_and(|max_delay| rule.delay > Some(max_delay)) {
            return Err(Mistake::new(text, "delay is longer than max-delay"));
        }
        Ok(rule)
    }
}

fn restarts(text: &str) -> Result<u32, String> {
    let count = value::count(0, MAX_RESTARTS)(text)?;
    u32::try_from(count).map_err(|error| error.to_string())
}

fn reaction(text: &str) -> Result<OnExhausted, String> {
    match text {
        "quarantine" => Ok(OnExhausted::Quarantine),
        "escalate" => Ok(OnExhausted::Escalate),
        "stop" => Ok(OnExhausted::Stop),
        _ => Err("expected quarantine, escalate or stop".to_owned()),
    }
}

impl FromStr for RestartRule {
    type Err = InvalidRestartRule;

    /// An empty text, as between two spaces of a list, is a rule that changes nothing.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match bare(text) {
            "" => Ok(Self::default()),
            text => Self::parse(text).map_err(|mistake| InvalidRestartRule { mistake }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The policies of a list of rules, each as `prefix: policy; quarantine time`.
    fn policies(list: &str) -> Vec<String> {
        let rules: Vec<RestartRule> =
            list.split(' ').map(|rule| rule.parse().expect(rule)).collect();
        let describe = |it: PrefixPolicy| {
            format!("{}: {}; {:?}", it.prefix, it.policy.describe(), it.quarantine_time)
        };
        resolve(&rules).into_iter().map(describe).collect()
    }

    #[test]
    fn every_setting_reaches_the_policy() {
        assert_eq!(
            policies("restarts=9,period=2m,delay=1s,max-delay=5s,then=stop,quarantine=0s:a/"),
            ["a/: 9 restarts in 120s with delays of 1s to 5s, then stop; 0ns"]
        );
        assert_eq!(policies(""), [": 5 restarts in 60s, then quarantine; 60s"]);
        for all in ["restarts=0", "restarts=0:*", "restarts=0:/", "\"restarts=0\"\r\n"] {
            assert_eq!(policies(all), [": 0 restarts in 60s, then quarantine; 60s"], "{all:?}");
        }
    }

    #[test]
    fn a_rule_inherits_from_shorter_prefixes_in_any_order() {
        let expected = [
            ": 5 restarts in 60s, then quarantine; 600s",
            "a/: 7 restarts in 60s, then escalate; 600s",
            "a/b/: 1 restart in 60s, then escalate; 600s",
        ];
        assert_eq!(
            policies("quarantine=10m restarts=7,then=escalate:a/ restarts=1:a/b/"),
            expected
        );
        let list = "restarts=1:a/b/ restarts=2,then=escalate:a/ restarts=7:a/* quarantine=10m";
        assert_eq!(policies(list), expected);
    }

    #[test]
    fn a_delay_is_not_cut_by_a_maximum_that_it_inherits() {
        assert_eq!(
            policies("delay=2m max-delay=0s:a"),
            [
                ": 5 restarts in 60s with delays of 120s to 120s, then quarantine; 60s",
                "a: 5 restarts in 60s without delay, then quarantine; 60s"
            ]
        );
    }

    #[test]
    fn a_given_maximum_applies_whatever_its_value_and_is_inherited() {
        assert_eq!(
            policies("max-delay=30s:a/ restarts=7:a/b/ delay=0s:c/"),
            [
                "a/: 5 restarts in 60s with delays of 0ns to 30s, then quarantine; 60s",
                "a/b/: 7 restarts in 60s with delays of 0ns to 30s, then quarantine; 60s",
                "c/: 5 restarts in 60s, then quarantine; 60s",
            ]
        );
    }

    #[test]
    fn an_error_names_the_wrong_part_and_the_accepted_form() {
        for (text, reason) in [
            ("orders/", "`orders/`: expected NAME=VALUE"),
            (":orders/", "``: expected NAME=VALUE"),
            ("restart=1", "`restart=1`: expected one of restarts, period"),
            ("restarts=-1", "expected a number from 0 to 1000000"),
            ("restarts=1,restarts=2", "`restarts=2`: it is given twice"),
            ("period=0s", "expected a time from 1ms"),
            ("quarantine=60", "expected a time"),
            ("then=restart", "expected quarantine, escalate or stop"),
            ("delay=2s,max-delay=1s", "delay is longer than max-delay"),
            ("restarts=1:", "expected the beginning of stream names"),
            ("restarts=1:a/*/b", "expected the beginning of stream names"),
            ("restarts=1:a/,then=stop", "expected the beginning of stream names"),
        ] {
            let message = text.parse::<RestartRule>().expect_err(text).to_string();
            assert!(message.contains(reason) && message.contains("SETTINGS:PREFIX"), "{message}");
        }
    }
}
