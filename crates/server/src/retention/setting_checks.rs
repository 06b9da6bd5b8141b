//! Finds settings that are valid, but do not fit the streams that exist.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use streamkeeper::Streamkeeper;
use tokio::time::timeout;

use super::queries::{RuleQuestion, without_streams};
use crate::cluster::ClusterNode;
use crate::config::{ServerConfig, retention_rule};

/// Time limit for the search. A reload must not wait for a storage that hangs.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// Maximum number of subscriptions whose wake streams are checked.
const MAX_SUBSCRIPTIONS: usize = 1000;

/// The settings with a prefix.
#[derive(Debug, Clone)]
pub(crate) struct PrefixSettings(Vec<PrefixSetting>);

#[derive(Debug, Clone)]
struct PrefixSetting {
    /// The flag and its value, for a warning.
    text: String,
    prefix: String,
    /// Whether a wrong prefix can delete data.
    can_delete: bool,
}

impl PrefixSetting {
    /// Whether it is worth a warning on a server without streams, where no prefix can match. A star
    /// inside a prefix needs none, because the flags refuse it.
    fn is_suspect(&self) -> bool {
        self.can_delete || self.looks_encoded()
    }

    fn looks_encoded(&self) -> bool {
        let is_escape =
            |text: &[u8]| text[0] == b'%' && text[1..].iter().all(u8::is_ascii_hexdigit);
        self.prefix.as_bytes().windows(3).any(is_escape)
    }

    /// The warning for a prefix that matches no stream.
    fn warning(&self) -> String {
        let rule = if self.looks_encoded() { "without percent-encoding" } else { "not a pattern" };
        format!("{} matches no existing stream; a prefix is literal text, {rule}", self.text)
    }
}

impl PrefixSettings {
    pub(crate) fn of(config: &ServerConfig) -> Self {
        let rules =
            retention_rule::all(&config.operation.retention_rule).map(|rule| PrefixSetting {
                text: format!("--retention-rule {rule}"),
                prefix: rule.prefix().to_owned(),
                can_delete: true,
            });
        let quotas = config.limits.quota.iter().map(|quota| PrefixSetting {
            // A quota displays a star after its prefix, even if none was typed.
            text: format!("--quota {}", quota.to_string().trim_end_matches('*')),
            prefix: quota.prefix.clone(),
            can_delete: false,
        });
        let policies = config.operation.restart_policy.iter().map(|rule| PrefixSetting {
            text: format!("--restart-policy for {}", rule.prefix),
            prefix: rule.prefix.clone(),
            can_delete: false,
        });
        Self(rules.chain(quotas).chain(policies).filter(|it| !it.prefix.is_empty()).collect())
    }

    /// Returns a warning for each setting that matches no stream, and for each wake stream that a
    /// rule would delete.
    pub(crate) async fn warnings(
        &self,
        keeper: &Streamkeeper,
        node: Option<&dyn ClusterNode>,
    ) -> Vec<String> {
        let search = async {
            let mut warnings = self.unmatched(keeper, node).await.unwrap_or_default();
            warnings.extend(endangered_wake_streams(keeper).await);
            warnings
        };
        timeout(TIME_LIMIT, search).await.unwrap_or_default()
    }

    /// `None` if that cannot be known now.
    async fn unmatched(
        &self,
        keeper: &Streamkeeper,
        node: Option<&dyn ClusterNode>,
    ) -> Option<Vec<String>> {
        if self.0.is_empty() {
            return Some(Vec::new());
        }
        // The empty prefix shows whether there is any stream.
        let prefixes = self.0.iter().map(|it| it.prefix.clone()).chain([String::new()]).collect();
        let mut empty = without_streams(keeper, prefixes).await?;
        if let Some(node) = node.filter(|_| !empty.is_empty()) {
            if !node.status().without_owner.is_empty() {
                return None;
            }
            let question = json!(RuleQuestion::WithoutStreams(empty.clone()));
            for answer in node.usage_of_others(question).await? {
                let elsewhere: BTreeSet<String> = serde_json::from_value(answer).ok()?;
                empty.retain(|prefix| elsewhere.contains(prefix));
            }
        }
        let has_streams = !empty.contains("");
        let checked = self.0.iter().filter(|it| has_streams || it.is_suspect());
        let unmatched = checked.filter(|it| empty.contains(&it.prefix));
        Some(unmatched.map(PrefixSetting::warning).collect())
    }
}

async fn endangered_wake_streams(keeper: &Streamkeeper) -> BTreeSet<String> {
    let retention = keeper.retention();
    let mut warnings = BTreeSet::new();
    if retention.rules().iter().all(|rule| rule.delete_after.is_none()) {
        return warnings;
    }
    let subscriptions = keeper.subscriptions();
    for id in subscriptions.list(None, MAX_SUBSCRIPTIONS).await.unwrap_or_default() {
        if let Ok(subscription) = subscriptions.get(&id).await
            && let Some(wake_stream) = subscription.config.wake_stream()
            && let Some(rule) =
                retention.rule_of(wake_stream).filter(|it| it.delete_after.is_some())
        {
            warnings.insert(format!(
                "--retention-rule {rule} deletes the wake stream {wake_stream} when it is idle, and \
                 its workers then stop; exempt it with own-limits=keep:{wake_stream}*"
            ));
        }
    }
    warnings
}
