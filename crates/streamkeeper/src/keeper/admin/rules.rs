//! Retention rules of a running system: change them, explain them, and preview them.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Limits, RetentionRule, RetentionRules, StreamConfig};

use super::retention::RetentionScheduler;
use crate::retention::preview;
use crate::{IntoStreamName, Metadata, ReadError, RulePreview, Unavailable};

impl RetentionScheduler {
    /// Replaces all retention rules, including those of the [builder]. Of several rules with the
    /// same prefix, the last one counts. Rules are not stored: set them at each start.
    ///
    /// When this returns, the old rules decide no further removal. The system then looks through
    /// the affected streams in the background, and the scheduler's next check removes the data that
    /// is due. [`check_now`](Self::check_now) waits for both.
    ///
    /// If you remove a rule that replaces the streams' own limits, those apply again. A stream
    /// whose expiry has passed meanwhile is deleted immediately.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::RetentionRule;
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("logs/1", CreateRequest::json().body("[1, 2, 3]")).await?;
    ///
    /// let rule = RetentionRule::for_prefix("logs/")?.retention(Retention::max_messages(1));
    /// let preview = keeper.retention().preview(&rule, None, 1000).await?;
    /// assert_eq!(preview.streams[0].removed_messages, 2);
    ///
    /// keeper.retention().set_rules([rule]);
    /// keeper.retention().check_now().await?;
    /// assert_eq!(keeper.read_all("logs/1").await?[0].data, "3");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// [builder]: crate::Builder::retention_rule
    pub fn set_rules(&self, rules: impl IntoIterator<Item = RetentionRule>) {
        self.retention.registry.set_rules(rules.into_iter().collect());
    }

    /// Returns the retention rules, sorted by prefix.
    pub fn rules(&self) -> Vec<RetentionRule> {
        self.retention.registry.runtime.rules.get().iter().cloned().collect()
    }

    /// Returns the rule with the longest prefix of a name, whether or not the stream exists.
    pub fn rule_of(&self, name: &StreamName) -> Option<RetentionRule> {
        self.retention.registry.runtime.rules.of(name)
    }

    /// Returns the limits that are in effect for a stream, and their sources. Neither starts the
    /// stream's actor nor renews its TTL. Cancel safe.
    ///
    /// # Errors
    ///
    /// The stream does not exist, or the storage fails.
    pub async fn limits(&self, name: impl IntoStreamName) -> Result<Limits, ReadError> {
        let name = &name.into_stream_name()?;
        let runtime = &self.retention.registry.runtime;
        runtime.check_running()?;
        match runtime.storage.load_without_producers(name).await? {
            None => Err(ReadError::NotFound),
            Some(state) if state.soft_deleted => Err(ReadError::Gone),
            Some(state) => Ok(runtime.rules.limits(name, &state.config)),
        }
    }

    /// Like [`limits`](Self::limits), for a stream whose metadata you have read.
    pub fn limits_of(&self, name: &StreamName, stream: &Metadata) -> Limits {
        let Metadata { expiry, retention, folded, .. } = *stream;
        let config = StreamConfig { expiry, retention, folded, ..StreamConfig::default() };
        self.retention.registry.runtime.rules.limits(name, &config)
    }

    /// Reports what would be removed now if a rule were added to the present ones, or replaced the
    /// one with its prefix. Changes nothing, and starts no actor. Cancel safe.
    ///
    /// Each call examines at most `limit` streams (at least one). Start with `None`, and continue
    /// with [`RulePreview::next`]. Streams that a rule with a longer prefix covers are left out.
    ///
    /// # Errors
    ///
    /// The storage fails, or the system ends.
    pub async fn preview(
        &self,
        rule: &RetentionRule,
        after: Option<&str>,
        limit: usize,
    ) -> Result<RulePreview, ReadError> {
        let added = RetentionRules::from_iter([rule.clone()]);
        self.preview_change(&added, false, rule.prefix(), after, limit).await
    }

    /// Like [`preview`](Self::preview), for the joint effect of several rules on the streams below
    /// a prefix. With `replaces`, they replace all present rules, and the streams that lose their
    /// rule are reported too.
    pub async fn preview_change(
        &self,
        given: &RetentionRules,
        replaces: bool,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<RulePreview, ReadError> {
        let runtime = &self.retention.registry.runtime;
        runtime.check_running()?;
        // A page may end at one of the server's own streams.
        let after = after.map(StreamName::stored).transpose()?;
        let present = runtime.rules.get();
        let remaining = present.iter().filter(|_| !replaces);
        let rules: RetentionRules = remaining.chain(given.iter()).cloned().collect();
        let wanted = |name: &StreamName| match rules.of(name) {
            Some(rule) => given.get(rule.prefix()).is_some(),
            None => present.of(name).is_some(),
        };
        let page = preview(runtime, &rules, prefix, &wanted, after.as_ref(), limit.max(1)).await;
        Ok(page.map_err(Unavailable::from)?)
    }
}
