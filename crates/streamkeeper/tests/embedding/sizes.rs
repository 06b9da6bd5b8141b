//! All figures for the size of streams agree with what can be read, after random forks, trims and
//! deletions.
//!
//! `STREAMKEEPER_SIZE_SEEDS` sets the number of runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper::storage_log::{Repair, check};
use streamkeeper::{
    AppendRequest, CreateRequest, ReadFrom, Retention, RetentionRule, StreamName, Streamkeeper,
};
use streamkeeper_testkit::{DEADLINE, rig, until};

use crate::kit::eventually;

/// The size of each message. The storage does not drop smaller ranges between those of forks.
const BYTES: u64 = 1024;

/// The numbers of the messages that each stream can read. Each message has its own number.
type Readable = BTreeMap<String, Vec<u64>>;

async fn change_randomly(keeper: &Streamkeeper, rng: &mut SmallRng) -> Readable {
    let mut names = BTreeSet::new();
    for step in 0..50 {
        let new = format!("s/{step}");
        let Some(name): Option<String> = names.iter().choose(rng).cloned() else {
            keeper.create(&*new, CreateRequest::text()).await.unwrap();
            names.insert(new);
            continue;
        };
        match rng.random_range(0..10) {
            0 | 1 => {
                let fork = CreateRequest::fork_of(StreamName::new(&name).unwrap());
                keeper.create(&*new, fork).await.unwrap();
                names.insert(new);
            }
            2 | 3 => _ = keeper.trim(&*name, ReadFrom::Last(rng.random_range(1..3))).await.unwrap(),
            4 if names.len() > 1 => {
                keeper.delete(&*name).await.unwrap();
                names.remove(&name);
            }
            _ => drop(
                keeper.append(&*name, AppendRequest::text(format!("{step:01024}"))).await.unwrap(),
            ),
        }
    }
    let mut readable = Readable::new();
    for name in names {
        let messages = keeper.read_all(&*name).await.unwrap();
        let number = |data: &[u8]| std::str::from_utf8(data).unwrap().parse().unwrap();
        readable.insert(name, messages.iter().map(|message| number(&message.data)).collect());
    }
    readable
}

/// Checks the preview of a rule that keeps one message of each stream.
async fn is_preview_right(keeper: &Streamkeeper, readable: &Readable) -> bool {
    let rule = RetentionRule::for_all_streams().retention(Retention::max_bytes(BYTES));
    keeper.retention().preview(&rule, None, 100).await.unwrap().streams.iter().all(|stream| {
        let own = &readable[stream.name.as_str()];
        let removed = &own[..own.len().saturating_sub(1)];
        let readers = |number| readable.values().filter(|it| it.contains(number)).count();
        let only_own = removed.iter().filter(|number| readers(number) == 1).count() as u64;
        // Inherited data counts as shared, even if no other stream still reads it.
        let freed = stream.removed_bytes - stream.shared_bytes;
        let is_fork = stream.name.as_str() != "s/0";
        stream.removed_bytes == removed.len() as u64 * BYTES
            && (freed == only_own * BYTES || is_fork && freed < only_own * BYTES)
    })
}

#[tokio::test]
async fn disk_usage_previews_and_checks_count_what_can_be_read() {
    for seed in rig::seeds("STREAMKEEPER_SIZE_SEEDS", 12) {
        let dir = tempfile::tempdir().unwrap();
        let builder = Streamkeeper::builder();
        let is_log = seed % 2 == 0;
        let keeper =
            if is_log { builder.log(dir.path()) } else { builder.memory() }.start().await.unwrap();
        let readable = change_randomly(&keeper, &mut SmallRng::seed_from_u64(seed)).await;
        let distinct: BTreeSet<&u64> = readable.values().flatten().collect();
        let bytes = distinct.len() as u64 * BYTES;
        // A deleted fork releases the data of its source in the background.
        let usage = until(DEADLINE, &format!("seed {seed}: {bytes} bytes are used"), async || {
            let usage = keeper.disk_usage("", 1).await.unwrap().total;
            (usage.bytes == bytes).then_some(usage)
        })
        .await;
        eventually(&format!("seed {seed}: the preview is right"), async || {
            is_preview_right(&keeper, &readable).await
        })
        .await;

        keeper.shutdown(Duration::from_secs(60)).await;
        if is_log {
            let report = check(dir.path(), Repair::Nothing, &mut |_, _| ()).unwrap();
            let checked = (report.messages, report.message_bytes);
            assert_eq!(checked, (usage.messages, usage.bytes), "seed {seed}");
        }
    }
}
