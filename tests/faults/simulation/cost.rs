//! The rule that cost follows what can be read: under steady churn, nothing keeps growing.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streamkeeper::storage::Storage;
use streamkeeper_storage_log::{LogStorage, SimEnv};
use tokio::time::sleep;

use super::clients::{CRON, OLD};
use super::hooks;
use super::plan::{Feature, YEAR};
use super::server::DATA;
use super::state::Simulation;
use crate::storm::kit::name;

/// The days of the first three months and of the last one.
const FIRST_MONTHS: u32 = 91;
const LAST_MONTH: u32 = YEAR - 30;

/// The disk holds at most this many times the readable data, beyond [`fixed_bytes`]. A file is
/// rewritten when half of it is garbage, and a fork's model counts its inherited messages again.
const DISK_FACTOR: u64 = 3;

const READ_AT_START: &str = "bytes read at a start";

/// The stored size of the producers that a stream always keeps. They accumulate for most of the
/// first months, so only later does a segment that waits for a merge have a second copy of all.
const KEPT_PRODUCERS_BYTES: u64 = 48 << 10;

/// The samples of each cost, with their days.
#[derive(Default)]
pub(super) struct Costs(BTreeMap<&'static str, Vec<(u32, u64)>>);

impl Costs {
    /// Measures the costs on the days that the rule compares, and checks the size of the disk.
    pub(super) async fn sample(&mut self, sim: &Rc<Simulation>, day: u32) {
        // The log looks for garbage every 10 s.
        sleep(Duration::from_secs(11)).await;
        // The old stream would hide the growth of everything else.
        let disk = sim.disk.used() - sim.stream(OLD).expect("it is never deleted").tail;
        let allowed = DISK_FACTOR * readable_bytes(sim) + fixed_bytes(sim);
        assert!(disk <= allowed, "the disk holds {disk} bytes, more than {allowed}");
        if sim.plan.days < YEAR || (FIRST_MONTHS..LAST_MONTH).contains(&day) {
            return;
        }
        let server = sim.server();
        let stored = server.log.stats().expect("the log has statistics").streams;
        // Their number follows the rules of the day, so only the ended ones show a leak.
        let mut watched_in_vain = 0;
        for name in server.keeper.retention().streams(None, 10_000).names {
            watched_in_vain += u64::from(server.log.load(&name).await.expect("it loads").is_none());
        }
        let actors = server.keeper.processes(None, 10_000).streams.len();
        let cron = server.log.load(&name(CRON)).await.expect("the log loads");
        let mut read_at_start = 0;
        // Other threads allocate a part of what this one frees.
        allocation_counter::opt_out(|| read_at_start = bytes_read_at_start(sim));
        let costs = [
            ("bytes on the disk", disk),
            (READ_AT_START, read_at_start),
            ("stored streams", stored),
            ("ended streams that retention watches", watched_in_vain),
            ("actors", actors as u64),
            ("producers", cron.map_or(0, |state| state.producers.len() as u64)),
            ("links of a subscription", hooks::links(sim).await),
        ];
        sim.note(format!("costs: {costs:?}"));
        allocation_counter::opt_out(|| {
            for (what, cost) in costs {
                self.0.entry(what).or_default().push((day, cost));
            }
        });
    }

    /// Checks that the costs of the last month are at most 1.25 times their peak in the first
    /// three. The median of the month counts, because a single day can have an outage behind it.
    pub(super) fn check_growth(&self, sim: &Simulation) {
        let mut grown = Vec::new();
        for (what, samples) in &self.0 {
            let (early, late): (Vec<(u32, u64)>, Vec<_>) =
                samples.iter().partition(|(day, _)| *day < FIRST_MONTHS);
            let peak = early.iter().map(|(_, cost)| *cost).max().expect("an early sample");
            let mut late: Vec<u64> = late.iter().map(|(_, cost)| *cost).collect();
            late.sort_unstable();
            let median = *late.get(late.len() / 2).expect("a late sample");
            let line = format!("{what}: at most {peak} at first, {median} after a year");
            eprintln!("seed {}: {line}", sim.plan.seed);
            let has_copy = *what == READ_AT_START && sim.plan.has(Feature::Cron);
            let fixed = if has_copy { KEPT_PRODUCERS_BYTES } else { 0 };
            if median > (peak * 5 / 4).max(peak + fixed) {
                grown.push(format!("{line}. By day: {samples:?}"));
            }
        }
        assert!(grown.is_empty(), "costs keep growing: {grown:#?}");
    }
}

/// Checks that a log without streams has returned its space, except for journal and reserve.
pub(super) fn check_empty_disk(sim: &Simulation) {
    let files = sim.disk.files().into_iter();
    let compacted = files.filter(|(path, _)| path.extension().is_some_and(|it| it == "filed"));
    let compacted: u64 = compacted.map(|(_, bytes)| bytes.len() as u64).sum();
    let segment_bytes = sim.plan.log.segment_bytes;
    assert!(compacted <= segment_bytes, "without streams, {compacted} compacted bytes remain");
    let disk = sim.disk.used();
    let allowed = 6 * segment_bytes + sim.plan.log.max_filed_bytes;
    assert!(disk <= allowed, "without streams, the disk holds {disk} bytes, more than {allowed}");
}

/// The space that does not depend on the readable data.
fn fixed_bytes(sim: &Simulation) -> u64 {
    let plan = &sim.plan;
    // With its spare file, and segments that are too small for a merge.
    let journal = 6 * plan.log.segment_bytes;
    let reserve = plan.log.max_filed_bytes;
    // A few segments that wait for a merge each have the producers that a stream always keeps.
    let producers = if plan.has(Feature::Cron) { 2 * plan.log.max_filed_bytes } else { 0 };
    // Two logs of up to 64 KiB, in segments that may be half garbage.
    let subscriptions = if plan.has(Feature::Webhooks) { 256 << 10 } else { 0 };
    journal + reserve + producers + subscriptions
}

fn readable_bytes(sim: &Simulation) -> u64 {
    let names = sim.names().into_iter().filter(|name| name != OLD);
    let streams = names.filter_map(|name| sim.stream(&name));
    streams.map(|stream| stream.tail - stream.earliest()).sum()
}

/// Opens a copy of the disk.
fn bytes_read_at_start(sim: &Simulation) -> u64 {
    let copy = SimEnv::new(0);
    for (path, bytes) in sim.disk.files() {
        copy.write_file(&path, &bytes).expect("the copy has space");
    }
    let _log =
        LogStorage::simulate(copy.clone(), Path::new(DATA), sim.plan.log).expect("the copy opens");
    copy.bytes_read()
}
