//! Every operation works on a bad day, while streams are created, deleted and expire. The nodes and
//! the commands have only the permissions that the manual lists.
//!
//! The gate runs one day, with conditions that the seed chooses. The long form runs a day for each
//! condition, and one for each binary in `STREAMKEEPER_OLDER_NODES`, which has the form of `PATH`.
//! `STREAMKEEPER_BAD_DAY` selects days by a part of their names.

mod conditions;
mod day;
mod operations;

use std::env;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::rig::{self, Tool};

use self::conditions::Condition::{self, *};
use self::day::Day;

fn days(seed: u64) -> Vec<Vec<Condition>> {
    if !rig::is_long() {
        // Nine consecutive seeds combine each failure with each restriction.
        let turn = (seed % 9) as usize;
        let failure = [Damaged, Paused, Stopped][turn % 3].clone();
        let restriction =
            [None, Some(DenyDelete), Some(NoPermission)][(turn + turn / 3) % 3].clone();
        return vec![[failure, StillFreeing].into_iter().chain(restriction).collect()];
    }
    let binaries = env::var_os("STREAMKEEPER_OLDER_NODES");
    let older = binaries.iter().flat_map(env::split_paths).map(OlderNode);
    let all = [Stopped, Paused, Damaged, StillFreeing, DenyDelete, NoPermission, LongDeadNode];
    all.into_iter().chain(older).map(|condition| vec![condition]).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_works_under_every_condition() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let seed = rig::seed();
    let selected = env::var("STREAMKEEPER_BAD_DAY").unwrap_or_default();
    let mut days = days(seed);
    days.retain(|conditions| format!("{conditions:?}").contains(&selected));
    assert!(!days.is_empty(), "no day of this run has the condition {selected}");
    for conditions in days {
        eprintln!("STREAMKEEPER_SEED={seed}: {conditions:?}");
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut day = Day::new(conditions, rng.random()).await;
        day.prepare().await;
        day.begin().await;
        day.operate(&mut rng).await;
        day.check().await;
        day.lose_a_message().await;
        day.end_conditions();
        day.delete_everything().await;
        day.check_denial();
    }
}
