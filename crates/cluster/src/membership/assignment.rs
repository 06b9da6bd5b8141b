//! Assigns shards to nodes: a pure function of the nodes that live, and of what they have now.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Spreads shards over nodes. `owners` is the current owner of each shard; the result is the
/// intended one.
///
/// All nodes get the same number of shards, or one more. No shard moves needlessly: a node keeps
/// its shards up to its quota. A hash of both names (rendezvous hashing) decides which shards it
/// gives up and who gets those without an owner, so nodes with the same information get the same
/// result.
pub(crate) fn assign<'a>(nodes: &[&'a str], owners: &[Option<&str>]) -> Vec<Option<&'a str>> {
    let mut assigned = vec![None; owners.len()];
    if nodes.is_empty() {
        return assigned;
    }
    let mut room = parts(nodes, owners);
    let mut kept: Vec<(usize, &'a str)> = Vec::new();
    for (shard, owner) in owners.iter().enumerate() {
        let owner = owner.and_then(|owner| nodes.iter().find(|node| **node == owner));
        kept.extend(owner.map(|node| (shard, *node)));
    }
    kept.sort_by_key(|(shard, node)| Reverse(score(*shard, node)));
    for (shard, node) in kept {
        if let Some(left) = room.get_mut(node).filter(|left| **left > 0) {
            *left -= 1;
            assigned[shard] = Some(node);
        }
    }
    for (shard, node) in assigned.iter_mut().enumerate().filter(|(_, node)| node.is_none()) {
        let free = room.iter_mut().filter(|(_, left)| **left > 0);
        if let Some((best, left)) = free.max_by_key(|(node, _)| score(shard, node)) {
            *left -= 1;
            *node = Some(*best);
        }
    }
    assigned
}

/// The quota of each node. If quotas cannot be equal, nodes that own more shards now keep more.
fn parts<'a>(nodes: &[&'a str], owners: &[Option<&str>]) -> BTreeMap<&'a str, usize> {
    let each = owners.len() / nodes.len();
    let more = owners.len() % nodes.len();
    let count = |node: &str| owners.iter().filter(|owner| **owner == Some(node)).count();
    let mut sorted = nodes.to_vec();
    sorted.sort_by_key(|node| (Reverse(count(node)), *node));
    sorted.into_iter().enumerate().map(|(i, node)| (node, each + usize::from(i < more))).collect()
}

/// The preference of a node for a shard: FNV-1a with a final mix, which no update of Rust or a
/// dependency changes.
fn score(shard: usize, node: &str) -> u64 {
    let bytes = (shard as u64).to_le_bytes();
    let all = node.bytes().chain(bytes);
    let hash = all.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let mixed = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    mixed ^ (mixed >> 33)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NAMES: [&str; 7] = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"];

    fn moved(before: &[Option<&str>], after: &[Option<&str>]) -> usize {
        before.iter().zip(after).filter(|(before, after)| before != after).count()
    }

    proptest! {
        #[test]
        fn everybody_has_as_many_as_the_others_and_nothing_moves_twice(
            nodes in 1..=7_usize,
            owners in prop::collection::vec(prop::option::of(0..7_usize), 1..100),
        ) {
            let nodes = &NAMES[..nodes];
            let owners: Vec<_> = owners.into_iter().map(|at| at.map(|at| NAMES[at])).collect();
            let assigned = assign(nodes, &owners);
            let counts = nodes.iter().map(|node| assigned.iter().filter(|a| **a == Some(node)).count());
            let counts: Vec<_> = counts.collect();
            prop_assert_eq!(counts.iter().sum::<usize>(), owners.len());
            prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1);
            prop_assert_eq!(assign(nodes, &assigned), assigned.clone(), "it is settled");
            let mut backwards = nodes.to_vec();
            backwards.reverse();
            prop_assert_eq!(assign(&backwards, &owners), assigned);
        }

        #[test]
        fn a_node_that_joins_or_leaves_moves_no_other_shard(nodes in 1..7_usize, shards in 1..100_usize) {
            let few = assign(&NAMES[..nodes], &vec![None; shards]);
            let more = assign(&NAMES[..=nodes], &few);
            let newcomer = more.iter().filter(|owner| **owner == Some(NAMES[nodes])).count();
            prop_assert_eq!(moved(&few, &more), newcomer);
            prop_assert_eq!(newcomer, shards / (nodes + 1));
            let fewer = assign(&NAMES[..nodes], &more);
            prop_assert_eq!(moved(&more, &fewer), newcomer);
        }
    }

    #[test]
    fn without_nodes_no_shard_has_an_owner() {
        assert_eq!(assign(&[], &[Some("n1"), None]), [None, None]);
    }
}
