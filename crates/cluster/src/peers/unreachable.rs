//! The nodes whose probes keep failing, and the warnings about them. Pure.

use std::collections::BTreeMap;

/// Number of consecutive failed probes that raise a warning. One failure is not enough: a probe
/// also fails when the other node crashes, or when this node is paused.
const FAILURES: u32 = 2;

/// A probed node. After a restart, it has another `start` and counts as a new node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Probed {
    pub(crate) node: String,
    pub(crate) start: u64,
    pub(crate) url: String,
}

/// The nodes whose last probe has failed.
#[derive(Debug, Default)]
pub(crate) struct UnreachableNodes(BTreeMap<Probed, Failures>);

#[derive(Debug)]
struct Failures {
    count: u32,
    last_reason: String,
}

impl UnreachableNodes {
    /// Records a round of probes, and forgets the nodes that were not probed. Returns the warnings
    /// that begin with this round.
    pub(crate) fn update(
        &mut self,
        outcomes: impl IntoIterator<Item = (Probed, Result<(), String>)>,
    ) -> Vec<String> {
        let before = std::mem::take(&mut self.0);
        for (probed, outcome) in outcomes {
            let Err(last_reason) = outcome else { continue };
            let count = before.get(&probed).map_or(1, |failures| failures.count.saturating_add(1));
            self.0.insert(probed, Failures { count, last_reason });
        }
        self.0.iter().filter(|(_, failures)| failures.count == FAILURES).map(warning).collect()
    }

    /// A sentence for each node that cannot be reached.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.0.iter().filter(|(_, failures)| failures.count >= FAILURES).map(warning).collect()
    }
}

fn warning((probed, failures): (&Probed, &Failures)) -> String {
    let Probed { node, url, .. } = probed;
    let reason = &failures.last_reason;
    format!(
        "cannot reach node {node} at {url}: {reason}. Requests for its shards fail; check its \
         --advertise, the firewall and the certificates"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_needs_consecutive_failures_of_one_start_and_ends_with_a_success() {
        let mut unreachable = UnreachableNodes::default();
        for (turn, (start, fails, begun, current)) in [
            (1, true, 0, 0),
            (1, false, 0, 0),
            (1, true, 0, 0),
            (2, true, 0, 0),
            (2, true, 1, 1),
            (2, true, 0, 1),
            (2, false, 0, 0),
            (2, true, 0, 0),
            (2, true, 1, 1),
        ]
        .into_iter()
        .enumerate()
        {
            let probed = Probed { node: "b".to_owned(), start, url: "http://b".to_owned() };
            let outcome = if fails { Err("refused".to_owned()) } else { Ok(()) };
            assert_eq!(unreachable.update([(probed, outcome)]).len(), begun, "turn {turn}");
            assert_eq!(unreachable.warnings().len(), current, "turn {turn}");
        }
        unreachable.update([]);
        assert!(unreachable.warnings().is_empty(), "the node has left");
    }
}
