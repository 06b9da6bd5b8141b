//! The members of the cluster as this node sees them. Pure: callers pass the time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::membership::assignment::assign;

/// The version of the requests that this node understands, which its heartbeats have beside the
/// fields of [`Member`]. Heartbeats without one have version 1. From 3 on, it is also the latest
/// stored format that the node reads.
pub(crate) const VERSION: u64 = 5;
/// The oldest version that can share a cluster with this one.
pub(crate) const LEAST_VERSION: u64 = 4;
/// A release of [`LEAST_VERSION`] that can also share a cluster with the version before it.
pub(crate) const BRIDGE_RELEASE: &str = "0.2.0";

/// A heartbeat: the state that a node reports to the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// The URL at which the others reach it, as in `http://10.0.0.1:4437`.
    pub url: String,
    /// The shards that it serves, each with the term in which it owns it.
    pub shards: BTreeMap<u32, u64>,
    /// Whether it hands its shards over because it is about to stop.
    pub leaving: bool,
    /// Distinguishes the starts of a node.
    pub start: u64,
    /// The number of the heartbeat since the start.
    pub beat: u64,
    /// Whether it applies `Idempotency-Key`. Releases up to 0.3.0 ignore that header.
    #[serde(default)]
    pub idempotency_keys: bool,
}

/// The members, each with the time of its last new heartbeat.
#[derive(Debug)]
pub(crate) struct Roster {
    lease: Duration,
    members: BTreeMap<String, (Member, Instant)>,
    drained: BTreeSet<String>,
    /// The digest of each member's retention rules.
    pub(crate) rules: BTreeMap<String, String>,
    /// The digest of each member's quotas, if it announces them.
    pub(crate) quotas: BTreeMap<String, String>,
    /// The digest of each member's API keys, if it announces them.
    pub(crate) keys: BTreeMap<String, String>,
    /// The milliseconds by which each member's clock is ahead of JetStream's, if that is known.
    pub(crate) clocks: BTreeMap<String, i64>,
    /// The time at which this node last read the heartbeats of the others. Silence after that time
    /// is not counted.
    last_read: Option<Instant>,
}

/// The node that serves a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) node: String,
    pub(crate) url: String,
    pub(crate) term: u64,
}

impl Roster {
    /// Creates a roster without members. A member that is silent for `lease` is considered dead.
    pub(crate) fn new(lease: Duration) -> Self {
        let (members, drained, rules, quotas, keys, clocks) = Default::default();
        Self { lease, members, drained, rules, quotas, keys, clocks, last_read: None }
    }

    /// Records a heartbeat, which may be a repeated one; `None`: the member has left.
    pub(crate) fn record(&mut self, node: &str, member: Option<Member>, now: Instant) {
        let Some(member) = member else { return drop(self.members.remove(node)) };
        let beat = (member.start, member.beat);
        let known = self.members.get(node).filter(|(known, _)| (known.start, known.beat) == beat);
        let last_heard = known.map_or(now, |(_, last_heard)| *last_heard);
        self.members.insert(node.to_owned(), (member, last_heard));
    }

    /// Records that all heartbeats written until now have been read.
    pub(crate) fn mark_read(&mut self, now: Instant) {
        self.last_read = Some(now);
    }

    /// Gives every live member at least half a lease, in which it sends two heartbeats: this node
    /// could not receive any for a while. A member that was dead before remains dead.
    pub(crate) fn extend_leases(&mut self, now: Instant) {
        let least = now.checked_sub(self.lease / 2).unwrap_or(now);
        let last_read = self.last_read.unwrap_or(now);
        for (_, last_heard) in self.members.values_mut() {
            if last_read.saturating_duration_since(*last_heard) < self.lease {
                *last_heard = least.max(*last_heard);
            }
        }
    }

    /// Replaces the list of nodes that an operator has drained.
    pub(crate) fn drain(&mut self, drained: BTreeSet<String>) {
        self.drained = drained;
    }

    /// The live members, by name, as of the last time when this node read the heartbeats.
    pub(crate) fn live(&self, now: Instant) -> impl Iterator<Item = (&str, &Member)> {
        let now = self.last_read.map_or(now, |last_read| last_read.min(now));
        let lives =
            move |last_heard: &Instant| now.saturating_duration_since(*last_heard) < self.lease;
        let live = self.members.iter().filter(move |(_, (_, last_heard))| lives(last_heard));
        live.map(|(node, (member, _))| (node.as_str(), member))
    }

    /// The live members that ignore `Idempotency-Key`.
    pub(crate) fn ignoring_keys(&self, now: Instant) -> impl Iterator<Item = &str> {
        self.live(now).filter(|(_, member)| !member.idempotency_keys).map(|(node, _)| node)
    }

    /// The names of all members, even of silent ones.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &str> {
        self.members.keys().map(String::as_str)
    }

    /// The shards that a member claims, each with its term.
    pub(crate) fn terms_of(&self, node: &str) -> BTreeMap<u32, u64> {
        self.members.get(node).map_or_default(|(member, _)| member.shards.clone())
    }

    /// The node that serves a shard. If several claim it, the one with the latest term.
    pub(crate) fn owner(&self, shard: u32, now: Instant) -> Option<Owner> {
        let claims = self.live(now).filter_map(|(node, member)| {
            let term = *member.shards.get(&shard)?;
            Some(Owner { node: node.to_owned(), url: member.url.clone(), term })
        });
        claims.max_by_key(|owner| owner.term)
    }

    /// For each of `count` shards, the node that should own it, and the current owner.
    pub(crate) fn plan(&self, count: u32, now: Instant) -> Vec<(Option<String>, Option<Owner>)> {
        let takes =
            |(node, member): &(&str, &Member)| !member.leaving && !self.drained.contains(*node);
        let nodes: Vec<&str> = self.live(now).filter(takes).map(|(node, _)| node).collect();
        let owners: Vec<Option<Owner>> = (0..count).map(|shard| self.owner(shard, now)).collect();
        let names: Vec<Option<&str>> =
            owners.iter().map(|owner| owner.as_ref().map(|owner| owner.node.as_str())).collect();
        let wanted: Vec<Option<String>> =
            assign(&nodes, &names).into_iter().map(|node| node.map(str::to_owned)).collect();
        debug_assert!(nodes.is_empty() || !wanted.contains(&None), "a shard is left: {wanted:?}");
        wanted.into_iter().zip(owners).collect()
    }

    /// Whether an operator has drained the node: it should have no shards.
    pub(crate) fn is_drained(&self, node: &str) -> bool {
        self.drained.contains(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(4);

    fn member(shards: &[(u32, u64)]) -> Member {
        let shards = shards.iter().copied().collect();
        Member {
            url: "http://x".to_owned(),
            shards,
            leaving: false,
            start: 1,
            beat: 1,
            idempotency_keys: true,
        }
    }

    #[test]
    fn the_latest_term_wins_until_its_owner_is_silent() {
        let mut roster = Roster::new(LEASE);
        let now = Instant::now();
        roster.record("a", Some(member(&[(0, 7)])), now);
        roster.record("b", Some(member(&[(0, 9)])), now + LEASE / 2);
        let owner = |roster: &Roster, at| roster.owner(0, at).map(|owner| owner.node);
        assert_eq!(owner(&roster, now + LEASE / 2).as_deref(), Some("b"));
        assert_eq!(owner(&roster, now + LEASE).as_deref(), Some("b"));
        assert_eq!(owner(&roster, now + 2 * LEASE), None);
        roster.record("b", None, now);
        assert_eq!(owner(&roster, now).as_deref(), Some("a"));
    }

    #[test]
    fn a_repeated_heartbeat_does_not_extend_the_lease() {
        let mut roster = Roster::new(LEASE);
        let now = Instant::now();
        roster.record("a", Some(member(&[])), now);
        roster.record("a", Some(member(&[(0, 7)])), now + LEASE / 2);
        assert!(roster.owner(0, now + LEASE / 2).is_some());
        assert!(roster.owner(0, now + LEASE).is_none());
        roster.record("a", Some(Member { beat: 2, ..member(&[(0, 7)]) }), now + LEASE);
        assert!(roster.owner(0, now + LEASE).is_some());
    }

    #[test]
    fn leaving_and_drained_nodes_get_no_shards() {
        let mut roster = Roster::new(LEASE);
        let now = Instant::now();
        for node in ["a", "b", "c"] {
            roster.record(node, Some(member(&[])), now);
        }
        roster.record("a", Some(Member { leaving: true, ..member(&[(1, 1)]) }), now);
        roster.drain(BTreeSet::from(["b".to_owned()]));
        let plan = roster.plan(4, now);
        assert!(plan.iter().all(|(wanted, _)| wanted.as_deref() == Some("c")));
        assert_eq!(plan[1].1.as_ref().map(|owner| owner.node.as_str()), Some("a"));
        roster.drain(BTreeSet::new());
        let plan = roster.plan(4, now);
        assert_eq!(plan.iter().filter(|(wanted, _)| wanted.as_deref() == Some("b")).count(), 2);
    }
}
