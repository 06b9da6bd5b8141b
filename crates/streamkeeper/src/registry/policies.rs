//! Restart policies of streams. The longest matching prefix of the name applies, else the system's
//! policy.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::{PrefixMap, StreamName};
use streamkeeper_supervisor::{
    FittedDelays, Intensity, LONGEST_WAIT, RestartPolicy, StandardPolicy,
};

use super::Registry;
use crate::runtime::SystemConfig;

/// The system's policy and the policies of name prefixes.
pub(crate) struct Policies {
    default: Arc<dyn RestartPolicy>,
    by_prefix: PrefixMap<Arc<dyn RestartPolicy>>,
    /// The quarantine times that differ from the system's.
    quarantine_times: PrefixMap<Duration>,
    /// The restart limit of the top supervisor, which receives the escalations of streams.
    pub(crate) system_intensity: Intensity,
}

impl Default for Policies {
    fn default() -> Self {
        Self {
            default: for_streams("", StandardPolicy::transient()),
            by_prefix: PrefixMap::default(),
            quarantine_times: PrefixMap::default(),
            system_intensity: Intensity::new(3, Duration::from_secs(60)),
        }
    }
}

impl Policies {
    pub(crate) fn set_default(&mut self, policy: impl RestartPolicy) {
        self.default = for_streams("", policy);
    }

    /// Sets the policy of a prefix. A later call replaces an earlier one.
    pub(crate) fn set(&mut self, prefix: &str, policy: impl RestartPolicy) {
        self.by_prefix.insert(prefix, for_streams(prefix, policy));
    }

    /// Sets the quarantine time of a prefix. A later call replaces an earlier one.
    pub(crate) fn set_quarantine_time(&mut self, prefix: &str, time: Duration) {
        self.quarantine_times.insert(prefix, time);
    }

    /// The quarantine time of the longest prefix of a name that has one.
    pub(crate) fn quarantine_time(&self, name: &StreamName) -> Option<Duration> {
        self.quarantine_times.longest(name.as_str()).copied()
    }

    /// The policy of a stream.
    pub(crate) fn of(&self, name: &StreamName) -> Arc<dyn RestartPolicy> {
        self.by_prefix.longest(name.as_str()).unwrap_or(&self.default).clone()
    }
}

/// Requests wait for the restart of their stream, so its default delays are short.
fn for_streams(prefix: &str, policy: impl RestartPolicy) -> Arc<dyn RestartPolicy> {
    if let Some(warning) = policy.warning() {
        tracing::warn!(prefix, "restart policy: {warning}");
    }
    Arc::new(FittedDelays::new(policy))
}

impl Registry {
    /// Replaces the policies and the quarantine times of all prefixes.
    pub(crate) fn set_prefix_policies(
        &self,
        by_prefix: Vec<(String, impl RestartPolicy, Duration)>,
    ) {
        let mut policies = self.policies.write();
        policies.by_prefix = PrefixMap::default();
        policies.quarantine_times = PrefixMap::default();
        for (prefix, policy, quarantine_time) in by_prefix {
            policies.set(&prefix, policy);
            policies.set_quarantine_time(&prefix, quarantine_time.min(LONGEST_WAIT));
        }
    }

    /// Describes the policy of a stream in one line. Names the length of a quarantine only if it
    /// differs from the default.
    pub(crate) fn describe_policy(&self, name: &StreamName) -> String {
        let policy = self.policies.read().of(name);
        let policy = policy.describe();
        let time = self.quarantine_time(name);
        if !policy.ends_with("then quarantine") || time == SystemConfig::default().quarantine_time {
            policy
        } else if time.is_zero() {
            format!("{policy} until released")
        } else {
            format!("{policy} for {time:?}")
        }
    }

    /// The length of a stream's first quarantine; zero if it lasts until it is lifted.
    pub(super) fn quarantine_time(&self, name: &StreamName) -> Duration {
        self.policies.read().quarantine_time(name).unwrap_or(self.runtime.config.quarantine_time)
    }
}

impl fmt::Debug for Policies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_prefix.prefixes()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restarts(policies: &Policies, name: &str) -> u32 {
        let description = policies.of(&StreamName::new(name).unwrap()).describe();
        description.split(' ').next().unwrap().parse().unwrap()
    }

    #[test]
    fn the_longest_prefix_wins_and_the_last_policy_of_a_prefix() {
        let policy = |max| StandardPolicy::transient().intensity(max, Duration::from_secs(60));
        let mut policies = Policies::default();
        policies.set_default(policy(1));
        policies.set("a/", policy(99));
        policies.set("a/b", policy(3));
        policies.set("a/", policy(2));
        let of = |name| restarts(&policies, name);
        assert_eq!((of("b"), of("a/x"), of("a/b"), of("a/bc"), of("a")), (1, 2, 3, 3, 1));
    }

    #[test]
    fn the_empty_prefix_is_everybodys() {
        let mut policies = Policies::default();
        policies.set("", StandardPolicy::transient().intensity(7, Duration::from_secs(1)));
        assert_eq!(restarts(&policies, "x"), 7);
    }
}
