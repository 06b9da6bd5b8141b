//! The subject `group()`, which follows all streams below a prefix.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use rand::RngExt;
use streamkeeper::server::{GroupUpdate, ServerExt};
use streamkeeper::{Offset, ReadFrom, StreamName};
use tokio::time::sleep;

use super::environment::{DOWNTIME, Environment, Feed};
use super::faults::{Faults, Step};
use super::listener::{numbers, temporary_faults};
use super::network::Link;
use super::{Case, Subject, Sweep};

const STREAMS: [&str; 2] = ["orders/1", "orders/2"];

#[test]
fn a_group_recovers_from_a_fault_at_each_step() {
    let subject: Subject = |case, faults| projected(case, faults).boxed_local();
    Sweep::new(subject, &[Link::Embedded], temporary_faults()).check();
}

async fn projected(case: Case, faults: Arc<Faults>) {
    let feed = if case.random().random_ratio(1, 4) { Feed::Late } else { Feed::Existing };
    let env = Environment::start(&case, faults, &STREAMS, feed).await;
    env.count_reads_as_requests();
    env.expect_all_messages(&case);
    let mut offsets = BTreeMap::new();
    let restarting = async {
        loop {
            tokio::select! {
                () = project(&env, &mut offsets) => return,
                () = env.until_kill() => sleep(DOWNTIME).await,
            }
        }
    };
    tokio::select! {
        () = restarting => env.faults.report("a temporary failure ends no loop", "`None`"),
        _ = futures::future::join_all(STREAMS.map(|name| env.until_handled(name))) => {}
    }
}

/// Follows the streams from their stored offsets, until the group ends.
async fn project(env: &Environment, offsets: &mut BTreeMap<StreamName, Offset>) {
    let mut group = env.keeper.group();
    group.watch_all("orders/");
    while let Some((name, update)) = group.next().await {
        let ledger = env.ledger(name.as_str());
        match update {
            GroupUpdate::Appeared => {
                let from = offsets.get(&name).copied().map_or(ReadFrom::Start, ReadFrom::At);
                group.add([name], |_| from).await;
            }
            GroupUpdate::Page(page) => {
                let messages = numbers(&page.messages().collect::<Vec<_>>());
                // After a kill, `Start` would lead elsewhere if the stream is trimmed meanwhile.
                offsets.entry(name.clone()).or_insert(page.start);
                let _running = ledger.begin(&messages);
                let commit = async {
                    ledger.finish(&messages);
                    offsets.insert(name.clone(), page.next_offset);
                };
                let result = env.faults.step(Step::Handler, commit).await;
                if page.closed {
                    ledger.due_from_now();
                }
                if result.is_err() && offsets.get(&name) != Some(&page.next_offset) {
                    group.unread(&name, &page);
                    sleep(DOWNTIME).await;
                }
            }
            GroupUpdate::Trimmed(_) => ledger.entries().is_gap_reported = true,
            GroupUpdate::Unavailable(_) => {}
            update => env.faults.report("a stream remains in its group", format!("{update:?}")),
        }
    }
}
