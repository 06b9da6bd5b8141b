//! Queries of operators about retention rules. In a cluster, each node answers for its own streams.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streamkeeper::storage::StorageError;
use streamkeeper::{
    Expiry, Limits, MaxAge, ReadError, RetentionRule, RulePreview, StreamName, Streamkeeper,
    Unavailable,
};

use crate::cluster::ClusterNode;
use crate::config::retention_rule;

/// Number of streams that a node examines for one page of a preview.
const PAGE_STREAMS: usize = 1000;

/// A question to the other nodes of a cluster.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RuleQuestion {
    /// Answered with a [`RulePreview`], or with `null` after a failure.
    Preview { rule: String, after: Option<String> },
    /// Answered with the limits by the owner of the stream, and with `null` by all other nodes.
    Limits(StreamName),
}

impl RuleQuestion {
    /// Answers for the streams of this node.
    pub(crate) async fn answer(self, keeper: &Streamkeeper) -> Option<Value> {
        match self {
            Self::Preview { rule, after } => {
                let rule = retention_rule::parse(&rule).ok()?;
                let page = keeper.retention().preview(&rule, after.as_deref(), PAGE_STREAMS).await;
                Some(json!(page.ok()?))
            }
            Self::Limits(name) => own_limits(keeper, &name).await.ok(),
        }
    }
}

/// Returns one page of a rule's preview, for all nodes.
pub(crate) async fn preview(
    keeper: &Streamkeeper,
    node: Option<&dyn ClusterNode>,
    rule: &RetentionRule,
    after: Option<&str>,
) -> Result<RulePreview, ReadError> {
    let mut page = keeper.retention().preview(rule, after, PAGE_STREAMS).await?;
    let Some(node) = node else { return Ok(page) };
    let question = RuleQuestion::Preview { rule: rule.to_string(), after: after.map(Into::into) };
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
    let why = "a node of the cluster does not answer, or runs a version without retention rules";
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
