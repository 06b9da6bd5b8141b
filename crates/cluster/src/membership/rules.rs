//! Compares what all nodes should have in common: retention rules, quotas, API keys and the time.
//! Each node applies its own to the shards that it owns. Heartbeats contain digests of the first
//! three.

use std::collections::BTreeMap;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use tokio::time::Instant;

/// Maximum difference between the clocks of two nodes, in milliseconds.
const MINUTE: i64 = 60_000;
/// Time for which a disagreement must last to be logged. The heartbeat of a node that was paused
/// has an outdated time.
const DOUBT: Duration = Duration::from_secs(2);

/// Number of bytes of the hash that a digest contains.
const DIGEST_BYTES: usize = 4;

/// The digest of an empty list.
pub(crate) const NO_RULES: &str = "none";

/// Returns the digest of sorted rules, quotas or keys.
pub(crate) fn digest_of(rules: &[impl ToString]) -> String {
    if rules.is_empty() {
        return NO_RULES.to_owned();
    }
    let lines: Vec<String> = rules.iter().map(ToString::to_string).collect();
    let hash = digest(&SHA256, lines.join("\n").as_bytes());
    let digits: Vec<String> =
        hash.as_ref().iter().take(DIGEST_BYTES).map(|byte| format!("{byte:02x}")).collect();
    digits.concat()
}

/// Returns a warning for operators if these nodes have different retention rules.
pub(crate) fn difference<'a>(
    digests: &BTreeMap<String, String>,
    nodes: impl Iterator<Item = &'a str>,
) -> Option<String> {
    Some(format!(
        "the nodes have different retention rules ({}), so a stream's limits depend on its owner; \
         `streamkeeper retention rules` lists those of one node",
        differing(digests, nodes)?
    ))
}

/// Returns a warning for operators if these nodes have different quotas.
pub(crate) fn quota_difference<'a>(
    digests: &BTreeMap<String, String>,
    nodes: impl Iterator<Item = &'a str>,
) -> Option<String> {
    Some(format!(
        "the nodes have different quotas ({}), so writes can exceed them; give all nodes the same \
         --quota, and reload each",
        differing(digests, nodes)?
    ))
}

/// Returns a warning for operators if these nodes accept different API keys.
pub(crate) fn key_difference<'a>(
    digests: &BTreeMap<String, String>,
    nodes: impl Iterator<Item = &'a str>,
) -> Option<String> {
    Some(format!(
        "the nodes have different API keys ({}), so access to a stream depends on its owner; give \
         all nodes the same file of --keys",
        differing(digests, nodes)?
    ))
}

/// Returns a warning for operators if the clocks of these nodes are more than a minute apart.
fn clock_difference(clocks: &BTreeMap<String, i64>, nodes: &[&str]) -> Option<String> {
    let known = || nodes.iter().filter_map(|node| clocks.get_key_value(*node));
    let earliest = known().map(|(_, ahead)| *ahead).min()?;
    let latest = known().map(|(_, ahead)| *ahead).max()?;
    if latest.saturating_sub(earliest) <= MINUTE {
        return None;
    }
    let minutes = |ahead: i64| ahead.saturating_add(MINUTE / 2).div_euclid(MINUTE);
    let nodes: Vec<String> =
        known().map(|(node, ahead)| format!("{node}: {:+} min", minutes(*ahead))).collect();
    Some(format!(
        "the nodes have different clocks ({}, compared with NATS), so streams can expire or lose \
         messages early after a takeover; synchronize the clocks",
        nodes.join(", ")
    ))
}

/// Returns a warning for each difference between these nodes that can remove or expose data.
pub(crate) fn disagreements(
    rules: &BTreeMap<String, String>,
    keys: &BTreeMap<String, String>,
    clocks: &BTreeMap<String, i64>,
    nodes: &[&str],
) -> Vec<String> {
    let rules = difference(rules, nodes.iter().copied());
    let keys = key_difference(keys, nodes.iter().copied());
    rules.into_iter().chain(keys).chain(clock_difference(clocks, nodes)).collect()
}

/// The current disagreements, each with the time at which it is logged; `None` after that.
#[derive(Debug, Default)]
pub(crate) struct Disagreements(BTreeMap<String, Option<Instant>>);

impl Disagreements {
    /// Records the current warnings, and returns those that are to be logged now.
    pub(crate) fn update(&mut self, warnings: Vec<String>, now: Instant) -> Vec<String> {
        self.0.retain(|known, _| warnings.contains(known));
        let is_due = |warning: &String| {
            let due = self.0.entry(warning.clone()).or_insert(Some(now + DOUBT));
            due.take_if(|due| *due <= now).is_some()
        };
        warnings.into_iter().filter(is_due).collect()
    }
}

/// Lists the known digests of these nodes, unless all are equal.
fn differing<'a>(
    digests: &BTreeMap<String, String>,
    nodes: impl Iterator<Item = &'a str>,
) -> Option<String> {
    let nodes: Vec<_> = nodes.filter_map(|node| digests.get_key_value(node)).collect();
    let (_, first) = nodes.first()?;
    if nodes.iter().all(|(_, digest)| digest == first) {
        return None;
    }
    let nodes: Vec<String> =
        nodes.iter().map(|(node, digest)| format!("{node}: {digest}")).collect();
    Some(nodes.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clocks_of_live_nodes_that_are_over_a_minute_apart_differ() {
        let ahead = [("a", 3_600_000), ("b", 3_540_000), ("c", 3_539_999)];
        let clocks = BTreeMap::from(ahead.map(|(node, ahead)| (node.to_owned(), ahead)));
        assert_eq!(clock_difference(&clocks, &["a", "b", "unknown"]), None);
        let warning = clock_difference(&clocks, &["a", "c"]).unwrap();
        assert!(warning.contains("(a: +60 min, c: +59 min, "), "{warning}");
    }

    #[test]
    fn a_disagreement_that_lasts_is_logged_once() {
        let mut disagreements = Disagreements::default();
        let begun = Instant::now();
        for (turn, (exists, logged)) in (0..).zip([(1, 0), (0, 0), (1, 0), (1, 1), (1, 0)]) {
            let warnings = vec!["differ".to_owned(); exists];
            assert_eq!(disagreements.update(warnings, begun + turn * DOUBT).len(), logged);
        }
    }
}
