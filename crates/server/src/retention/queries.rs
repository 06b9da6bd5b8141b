//! Queries of operators about retention rules. In a cluster, each node answers for its own streams.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::storage::StorageError;
use streamkeeper::{
    Expiry, Limits, MaxAge, ReadError, RulePreview, StreamName, Streamkeeper, Unavailable,
};

use crate::cluster::ClusterNode;
use crate::config::retention_rule::{self, InvalidRetentionRule};

/// Number of streams that a node examines for one page of a preview.
const PAGE_STREAMS: usize = 1000;

/// A question to the other nodes of a cluster.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RuleQuestion {
    /// Answered with a [`RulePreview`], or with `null` after a failure.
    Preview { rule: String, after: Option<String> },
    /// The same for rules that replace all present ones.
    PreviewReplacement { rule: String, after: Option<String> },
    /// Asks which of these prefixes match none of the node's streams.
    WithoutStreams(BTreeSet<String>),
    /// Asks for the limits of a stream. Its owner returns them, and all other nodes return `null`.
    Limits(StreamName),
}

impl RuleQuestion {
    /// Answers for the streams of this node.
    pub(crate) async fn answer(self, keeper: &Streamkeeper) -> Option<Value> {
        match self {
            Self::Preview { rule, after } => {
                let page =
                    RuleChange::parse(&rule, false).ok()?.page(keeper, after.as_deref()).await;
                Some(json!(page.ok()?))
            }
            Self::PreviewReplacement { rule, after } => {
                let page =
                    RuleChange::parse(&rule, true).ok()?.page(keeper, after.as_deref()).await;
                Some(json!(page.ok()?))
            }
            Self::WithoutStreams(prefixes) => Some(json!(without_streams(keeper, prefixes).await?)),
            Self::Limits(name) => own_limits(keeper, &name).await.ok(),
        }
    }
}

/// Returns the prefixes below which this server has no stream.
pub(crate) async fn without_streams(
    keeper: &Streamkeeper,
    prefixes: BTreeSet<String>,
) -> Option<BTreeSet<String>> {
    let mut empty = BTreeSet::new();
    for prefix in prefixes {
        if keeper.list(&prefix, None, 1).await.ok()?.names.is_empty() {
            empty.insert(prefix);
        }
    }
    Some(empty)
}

/// Rules that are added to the present ones, or that replace them.
pub(crate) struct RuleChange {
    rules: RetentionRules,
    replaces: bool,
}

impl RuleChange {
    /// Parses a value of `--retention-rule`. Only a replacement may be empty.
    pub(crate) fn parse(text: &str, replaces: bool) -> Result<Self, InvalidRetentionRule> {
        let mut rules: RetentionRules = retention_rule::all(&[text.parse()?]).collect();
        if !replaces && rules == RetentionRules::default() {
            rules.insert(retention_rule::parse(text)?);
        }
        Ok(Self { rules, replaces })
    }

    /// Previews one page of this node's streams.
    async fn page(
        &self,
        keeper: &Streamkeeper,
        after: Option<&str>,
    ) -> Result<RulePreview, ReadError> {
        let retention = keeper.retention();
        let replaced = if self.replaces { retention.rules() } else { Vec::new() };
        let prefixes = self.rules.iter().chain(&replaced).map(|rule| rule.prefix());
        let Some(prefix) = prefixes.reduce(shared_beginning) else {
            return Ok(RulePreview::default());
        };
        retention.preview_change(&self.rules, self.replaces, prefix, after, PAGE_STREAMS).await
    }

    fn question(&self, after: Option<&str>) -> RuleQuestion {
        let rule = self.rules.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let after = after.map(Into::into);
        if self.replaces {
            RuleQuestion::PreviewReplacement { rule, after }
        } else {
            RuleQuestion::Preview { rule, after }
        }
    }
}

fn shared_beginning<'a>(one: &'a str, other: &'a str) -> &'a str {
    let shared = one.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    &one[..shared.map(|(letter, _)| letter.len_utf8()).sum()]
}

/// Returns one page of a preview, for all nodes.
pub(crate) async fn preview(
    keeper: &Streamkeeper,
    node: Option<&dyn ClusterNode>,
    change: &RuleChange,
    after: Option<&str>,
) -> Result<RulePreview, ReadError> {
    let mut page = change.page(keeper, after).await?;
    let Some(node) = node else { return Ok(page) };
    let question = change.question(after);
    for answer in node.usage_of_others(json!(question)).await.ok_or_else(unanswered)? {
        merge(&mut page, serde_json::from_value(answer).map_err(|_| unanswered())?);
    }
    Ok(page)
}

/// Adds the page of another node. The result ends where the shorter of both pages ends.
fn merge(page: &mut RulePreview, other: RulePreview) {
    page.next = page.next.take().into_iter().chain(other.next).min();
    page.streams.extend(other.streams);
    if let Some(end) = &page.next {
        page.streams.retain(|stream| stream.name.as_str() <= end.as_str());
    }
    page.streams.sort_by(|a, b| a.name.cmp(&b.name));
    // A stream may have moved between two nodes while they were asked.
    page.streams.dedup_by(|a, b| a.name == b.name);
}

/// Describes the limits that are in effect for a stream on the node that owns it.
pub(crate) async fn limits(
    keeper: &Streamkeeper,
    node: Option<&dyn ClusterNode>,
    name: &StreamName,
) -> Result<Value, ReadError> {
    let own = own_limits(keeper, name).await;
    let is_elsewhere = own.as_ref().is_err_and(|error| *error == StorageError::Fenced.into());
    let Some(node) = node.filter(|_| is_elsewhere) else { return own };
    let answers = node.usage_of_others(json!(RuleQuestion::Limits(name.clone()))).await;
    let mut answers = answers.ok_or_else(unanswered)?.into_iter();
    answers.find(|answer| !answer.is_null()).ok_or(ReadError::NotFound)
}

async fn own_limits(keeper: &Streamkeeper, name: &StreamName) -> Result<Value, ReadError> {
    let retention = keeper.retention();
    let limits = retention.limits(name).await?;
    let rule = retention.rule_of(name).map(|rule| rule.to_string());
    Ok(json!({ "stream": name, "rule": rule, "limits": rows(&limits) }))
}

/// Lists each limit with its value and its source. Times are in seconds.
fn rows(limits: &Limits) -> Vec<Value> {
    let seconds = |time: MaxAge| json!(time.duration().as_secs_f64());
    let mut found = Vec::new();
    for (source, retention) in [("stream", limits.from_stream), ("rule", limits.from_rule)] {
        found.extend(retention.max_age.map(|age| ("max-age", seconds(age), source)));
        found.extend(retention.max_messages.map(|count| ("max-messages", json!(count), source)));
        found.extend(retention.max_bytes.map(|bytes| ("max-bytes", json!(bytes), source)));
    }
    match limits.expiry {
        Expiry::Never => {}
        Expiry::Ttl(ttl) => found.push(("ttl", json!(ttl.seconds()), "stream")),
        Expiry::At(at) => found.push(("expires-at", json!(at.to_rfc3339()), "stream")),
    }
    found.extend(limits.delete_after.map(|time| ("delete-after", seconds(time), "rule")));
    let row = |(limit, value, source)| json!({ "limit": limit, "value": value, "source": source });
    found.into_iter().map(row).collect()
}

fn unanswered() -> ReadError {
    let why = "a node of the cluster does not answer, or runs a version that lacks this query";
    Unavailable::from(StorageError::NotReady(why.to_owned())).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(names: &[&str], next: Option<&str>) -> RulePreview {
        let stream = |name| json!({ "name": name, "effect": "keep", "removed_messages": 0, "removed_bytes": 0, "bytes": 1 });
        let streams: Vec<Value> = names.iter().map(stream).collect();
        serde_json::from_value(json!({ "streams": streams, "next": next })).expect("a page")
    }

    #[test]
    fn the_pages_of_nodes_are_merged_without_a_gap() {
        let mut merged = page(&["a", "d", "e"], None);
        merge(&mut merged, page(&["b", "f"], Some("f")));
        merge(&mut merged, page(&["c", "d"], Some("d")));
        assert_eq!(merged, page(&["a", "b", "c", "d"], Some("d")));
    }
}
