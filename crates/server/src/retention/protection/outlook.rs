//! Reports which rules were lost, and what will be removed when their protections end.

use std::collections::BTreeMap;
use std::time::Duration;

use bytesize::ByteSize;
use parking_lot::Mutex;
use serde::Serialize;
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::server::{SETTING_EVENT, ServerExt};
use streamkeeper::{ReadError, RetentionRule, RuleEffect, Streamkeeper, Timestamp};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::{Lost, RuleGuard, RuleOrigin};

/// Number of streams that are counted in one step.
const PAGE_STREAMS: usize = 1000;

/// Interval at which protections are checked for their end.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which the data of each protection is counted, and the log repeats its warning.
const COUNT_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Maximum number of lost rules that a health check describes.
const MAX_WARNINGS: usize = 10;

/// The protections of a running server.
pub(crate) struct Protections {
    guard: RuleGuard,
    keeper: Streamkeeper,
    /// The last count for each prefix.
    counts: Mutex<BTreeMap<String, Removal>>,
    changed: Notify,
}

/// A lost rule that still keeps its data.
#[derive(Debug, Serialize)]
pub(crate) struct Protection {
    rule: String,
    /// The time at which the protection ends by the machine's clock, if the server keeps running.
    until: String,
    /// A warning that names the rule, that time, and the data that would be removed.
    pub(crate) detail: String,
    /// The warning without names, for visitors without a credential.
    #[serde(skip)]
    anonymous: String,
}

/// The data that the configured rules would remove from this server's streams.
#[derive(Debug, Clone, Copy, Default)]
struct Removal {
    deleted: u64,
    trimmed: u64,
    bytes: u64,
}

impl Protections {
    pub(crate) fn new(guard: RuleGuard, keeper: Streamkeeper) -> Self {
        Self { guard, keeper, counts: Mutex::default(), changed: Notify::new() }
    }

    /// Applies the rules of a reload. They are stored by the next [`check`](Self::check).
    pub(crate) fn reload(&self, rules: &RetentionRules, origin: &RuleOrigin) {
        self.guard.reload(&self.keeper, rules, origin);
        self.counts.lock().clear();
        self.changed.notify_one();
    }

    pub(crate) async fn check(&self) {
        self.guard.check(&self.keeper).await;
    }

    /// Makes a last attempt to store the rules, before the storage is closed.
    pub(crate) async fn finish(&self) {
        self.guard.finish(&self.keeper).await;
        if self.unstored().is_some() {
            tracing::error!(
                "stopping although the retention rules are not stored; before the next start, \
                 make sure that your configuration contains every rule that keeps data"
            );
        }
    }

    /// A warning if the rules could not be stored.
    pub(crate) fn unstored(&self) -> Option<&'static str> {
        self.guard.unstored()
    }

    /// The warnings for a health check, each with its code. Their number is bounded.
    pub(crate) fn warnings(&self, hides_names: bool) -> Vec<(&'static str, String)> {
        let configured = self.guard.configured();
        let lost = self.guard.lost();
        let mut warnings = Vec::new();
        for lost in lost.iter().take(MAX_WARNINGS) {
            let Protection { detail, anonymous, .. } = self.describe(lost, &configured);
            warnings.push(("retention_rule_lost", if hides_names { anonymous } else { detail }));
        }
        if lost.len() > MAX_WARNINGS {
            let detail = format!(
                "{} retention rules are missing in all; `streamkeeper retention rules` lists them",
                lost.len()
            );
            warnings.push(("retention_rule_lost", detail));
        }
        let hidden = hidden_warning(&self.guard.hidden(), hides_names);
        warnings.extend(hidden.map(|detail| ("retention_rule_hidden", detail)));
        warnings.extend(self.unstored().map(|detail| ("retention_rules_unstored", detail.into())));
        warnings
    }

    /// Ends all protections, and returns their rules.
    pub(crate) async fn release(&self) -> Vec<RetentionRule> {
        self.guard.release(&self.keeper).await
    }

    pub(crate) fn list(&self) -> Vec<Protection> {
        let configured = self.guard.configured();
        self.guard.lost().iter().map(|lost| self.describe(lost, &configured)).collect()
    }

    pub(crate) fn lost_rules(&self) -> usize {
        self.guard.lost().len()
    }

    /// The flag or variable that hides any rules of the configuration file, and its rules.
    pub(crate) fn file_override(&self) -> Option<(String, RetentionRules)> {
        self.guard.file_override()
    }

    /// Ends and counts the protections. Never returns.
    pub(crate) async fn run(&self) {
        let checks = async {
            loop {
                sleep(CHECK_INTERVAL).await;
                self.check().await;
            }
        };
        let counts = async {
            loop {
                self.count_all().await;
                _ = timeout(COUNT_INTERVAL, self.changed.notified()).await;
            }
        };
        tokio::join!(checks, counts);
    }

    async fn count_all(&self) {
        let configured = self.guard.configured();
        for lost in self.guard.lost() {
            let prefix = lost.rule().prefix();
            // Without a count, the warning is less exact.
            if let Ok(removal) = self.count(prefix, &configured).await {
                self.counts.lock().insert(prefix.to_owned(), removal);
            }
            tracing::warn!(name: SETTING_EVENT, "{}", self.describe(&lost, &configured).detail);
        }
    }

    async fn count(&self, prefix: &str, rules: &RetentionRules) -> Result<Removal, ReadError> {
        let retention = self.keeper.retention();
        let mut removal = Removal::default();
        let mut after = None;
        loop {
            let page =
                retention.preview_change(rules, true, prefix, after.as_deref(), PAGE_STREAMS);
            let page = page.await?;
            for stream in &page.streams {
                removal.deleted += u64::from(stream.effect == RuleEffect::Delete);
                removal.trimmed += u64::from(stream.effect == RuleEffect::Trim);
                removal.bytes += stream.removed_bytes;
            }
            if page.next.is_none() {
                return Ok(removal);
            }
            after = page.next;
        }
    }

    fn describe(&self, lost: &Lost, configured: &RetentionRules) -> Protection {
        let rule = lost.rule();
        let end = self.keeper.now().plus(lost.left);
        let lag = self.keeper.clock_status().lag_millis;
        let until = Timestamp::from_millis(end.as_millis().saturating_add(lag) / 1000 * 1000);
        let until = until.to_rfc3339();
        let removal = match self.counts.lock().get(rule.prefix()) {
            Some(Removal { deleted, trimmed, bytes }) => format!(
                ", which at present would delete {deleted} and trim {trimmed} of them, and remove {}",
                ByteSize(*bytes)
            ),
            None => String::new(),
        };
        if lost.is_assumed {
            let detail = format!(
                "the retention rules of the previous server cannot be read, so one may be missing. \
                 All streams keep their data until {until}. They then follow the configured rules \
                 and their own limits{removal}. Check your rules, and end the wait with \
                 `streamkeeper retention release`"
            );
            return Protection { rule: rule.to_string(), until, anonymous: detail.clone(), detail };
        }
        let warning = |subject: &str, limits: &str| {
            format!(
                "{subject} is missing from the configuration, or is hidden by another source. It \
                 keeps its data until {until}. Its streams then follow {limits}{removal}. Restore \
                 the rule, or end the wait with `streamkeeper retention release`"
            )
        };
        let limits = match configured.covering(rule.prefix()) {
            Some(successor) => format!("`{successor}`"),
            None => "their own limits".to_owned(),
        };
        Protection {
            rule: rule.to_string(),
            detail: warning(&format!("the retention rule `{rule}`"), &limits),
            anonymous: warning(
                "a retention rule (see `streamkeeper retention rules`)",
                "other limits",
            ),
            until,
        }
    }
}

/// The warning about hidden rules that would keep data; `None` if there are none.
fn hidden_warning(hidden: &[RetentionRule], hides_names: bool) -> Option<String> {
    let first = hidden.first()?;
    let example = if hides_names { String::new() } else { format!(", such as `{first}`") };
    Some(format!(
        "another source hides retention rules that would keep data ({} in all{example}), so that \
         data may be removed. Give all rules in one place; the log names the sources",
        hidden.len()
    ))
}
