//! The stored retention rules on a disk that another program has filled.

use std::path::Path;
use std::sync::Arc;

use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::server::StoredMemos;
use streamkeeper::{CreateRequest, RetentionRule, Streamkeeper};
use streamkeeper_server::protection::{RuleGuard, RuleOrigin};
use streamkeeper_storage_log::{LogOptions, LogStorage, SimEnv};

use super::server::DATA;

/// A server without rules on a full disk.
struct FullServer {
    disk: SimEnv,
    log: Arc<LogStorage>,
    keeper: Streamkeeper,
    guard: RuleGuard,
}

impl FullServer {
    async fn start() -> Self {
        let disk = SimEnv::new(1);
        let options =
            LogOptions { segment_bytes: 128 << 10, prepared_bytes: 0, ..LogOptions::default() };
        let log = LogStorage::simulate(disk.process(), Path::new(DATA), options);
        let log = Arc::new(log.expect("the log opens"));
        let guard = open_guard(&log).await;
        let keeper = Streamkeeper::builder().shared_storage(log.clone()).start().await;
        let keeper = keeper.expect("the system starts");
        keeper.create("old", CreateRequest::text()).await.expect("there is space");
        disk.set_capacity(Some(disk.used()));
        assert!(keeper.create("new", CreateRequest::text()).await.is_err(), "the disk is full");
        Self { disk, log, keeper, guard }
    }

    async fn reload(&self, rules: &RetentionRules) {
        self.guard.reload(&self.keeper, rules, &RuleOrigin::default());
        self.guard.check(&self.keeper).await;
    }

    /// The number of rules that the next server would protect if it had none.
    async fn lost_after_restart(&self) -> usize {
        open_guard(&self.log).await.lost().len()
    }
}

async fn open_guard(log: &Arc<LogStorage>) -> RuleGuard {
    let notes = Arc::new(StoredMemos(log.clone()));
    RuleGuard::open(Some(notes), &RetentionRules::default(), &RuleOrigin::default()).await
}

fn holds(count: usize) -> RetentionRules {
    let rule = |number| RetentionRule::for_prefix(&format!("cases/{number}/")).expect("a prefix");
    (0..count).map(|number| rule(number).replace_own_limits()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_new_hold_and_its_protection_are_stored_on_a_full_disk() {
    let server = FullServer::start().await;
    server.reload(&holds(1)).await;
    assert_eq!(server.lost_after_restart().await, 1);
    server.reload(&holds(0)).await;
    assert_eq!(server.lost_after_restart().await, 1);
    assert_eq!(server.guard.unstored(), None);
}

#[tokio::test(start_paused = true)]
async fn large_rules_leave_the_reserve_to_deletions_and_warn_until_they_are_stored() {
    let server = FullServer::start().await;
    server.reload(&holds(200)).await;
    assert!(server.guard.unstored().is_some());
    server.keeper.delete("old").await.expect("the reserve has room for a deletion");
    server.disk.set_capacity(None);
    server.guard.check(&server.keeper).await;
    assert_eq!(server.guard.unstored(), None);
    assert_eq!(server.lost_after_restart().await, 200);
}
