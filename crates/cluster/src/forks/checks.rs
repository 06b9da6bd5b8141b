//! The process that repeats the check of deleted sources.
//!
//! A node that crashes, stops or loses a shard may have ended a fork without releasing its source.
//! Each check costs a request to every node for each deleted source. So the checks are frequent
//! only after such a change, and the pauses then double up to about an hour.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper_supervisor::ChildFailure;
use tokio::time::sleep;

use crate::node::Node;
use crate::peers::terms::Terms;

/// Interval at which the process looks for changes.
const TICK: Duration = Duration::from_secs(2);
/// Maximum number of ticks between two checks.
const MAX_TICKS: u64 = 2048;

impl Node {
    /// Runs until the node stops.
    pub(crate) async fn check_deleted_sources(self: Arc<Self>) -> Result<(), ChildFailure> {
        let mut known = BTreeMap::new();
        let mut quiet_ticks = 0;
        loop {
            sleep(TICK).await;
            let starts = self.live_starts();
            quiet_ticks = if starts == known { quiet_ticks + 1 } else { 0 };
            known = starts;
            if is_due(quiet_ticks) {
                self.keeper.check_deleted_sources().await;
            }
        }
    }

    /// The shards of each live node, keyed by `Member::start`, so that a restart is a change too.
    fn live_starts(&self) -> BTreeMap<u64, Terms> {
        self.state(|state, now| {
            let live = state.roster.live(now);
            live.map(|(_, member)| (member.start, member.shards.clone())).collect()
        })
    }
}

/// Whether a check is due after this number of ticks without a change.
fn is_due(quiet_ticks: u64) -> bool {
    quiet_ticks.is_power_of_two() || (quiet_ticks > 0 && quiet_ticks.is_multiple_of(MAX_TICKS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_become_rare_but_never_end() {
        let due = |ticks: std::ops::Range<u64>| Vec::from_iter(ticks.filter(|tick| is_due(*tick)));
        assert_eq!(due(0..20), [1, 2, 4, 8, 16]);
        assert_eq!(due(2000..9000), [2048, 4096, 6144, 8192]);
    }
}
