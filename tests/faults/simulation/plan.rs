//! The choices of a seed: the length of a run, its clients, its faults and the server's settings.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use streamkeeper::SystemConfig;
use streamkeeper_storage_log::LogOptions;
use streamkeeper_testkit::rig;

/// The length of the longest runs, in days.
pub(super) const YEAR: u32 = 365;

/// A kind of client or fault. A run that leaves some out reaches states that the others would
/// disturb.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    /// Short-lived streams with a TTL or a date.
    Answers,
    /// Streams with a TTL that remain because they are read.
    Watched,
    /// Streams with a retention policy.
    Rings,
    /// Permanent streams, which their owner trims and erases.
    Journals,
    Forks,
    /// Producers that come once.
    Cron,
    Webhooks,
    /// Retention rules, which change during the run.
    Rules,
    /// Requests and responses get lost.
    LossyNetwork,
    /// Single kills of actors and supervisors.
    Kills,
    /// Repeated crashes of one stream.
    Crashes,
    PowerLoss,
    /// Orderly restarts.
    Restarts,
    FullDisk,
    BrokenDisk,
    /// Small streams fill the disk, and are deleted.
    Crowd,
    /// Clients race for the same streams, while commits fail and panic.
    Storm,
}

impl Feature {
    const ALL: [Self; 17] = [
        Self::Answers,
        Self::Watched,
        Self::Rings,
        Self::Journals,
        Self::Forks,
        Self::Cron,
        Self::Webhooks,
        Self::Rules,
        Self::LossyNetwork,
        Self::Kills,
        Self::Crashes,
        Self::PowerLoss,
        Self::Restarts,
        Self::FullDisk,
        Self::BrokenDisk,
        Self::Crowd,
        Self::Storm,
    ];

    fn named(name: &str) -> Self {
        let found = Self::ALL.into_iter().find(|feature| format!("{feature:?}") == name);
        found.unwrap_or_else(|| panic!("{name} is none of {:?}", Self::ALL))
    }
}

/// Everything that determines a run.
#[derive(Debug, Clone)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) days: u32,
    features: BTreeSet<Feature>,
    pub(super) system: SystemConfig,
    pub(super) log: LogOptions,
    pub(super) disk_bytes: u64,
    /// The longest time that a request or a response is on its way, in milliseconds.
    pub(super) latency: u64,
}

impl Plan {
    /// Draws the plan of a seed. Every twentieth lasts a year. A quarter of those, such as the
    /// gate's, have all features. Another quarter lack only `Cron`, whose large state can hide the
    /// growth of smaller things.
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let days = if seed % 20 == 1 { YEAR } else { pick(&mut rng, &[3, 7, 14, 30]) };
        let features = match rig::setting::<String>("STREAMKEEPER_SIMULATE") {
            Some(names) => names.split(',').map(Feature::named).collect(),
            None if seed % 80 == 1 => Feature::ALL.into(),
            None if seed % 80 == 41 => {
                Feature::ALL.into_iter().filter(|feature| *feature != Feature::Cron).collect()
            }
            None => Feature::ALL.into_iter().filter(|_| rng.random_ratio(2, 3)).collect(),
        };
        Self::with(seed, days, features)
    }

    /// A plan with all features.
    pub(super) fn complete(seed: u64, days: u32) -> Self {
        Self::with(seed, days, Feature::ALL.into())
    }

    fn with(seed: u64, days: u32, features: BTreeSet<Feature>) -> Self {
        let mut rng = SmallRng::seed_from_u64(!seed);
        let system = system(&mut rng, days);
        let mut log = log(&mut rng);
        let latency = pick(&mut rng, &[0, 2, 30]);
        let mut disk_bytes = pick(&mut rng, &[4 << 20, 1 << 30]);
        if features.contains(&Feature::Cron) {
            // The 1,000 producers that a stream always keeps cannot be scaled down. Two copies of
            // their state must fit into a merged segment, and that into a 64th of the disk.
            log.max_filed_bytes = log.max_filed_bytes.max(320 << 10);
            disk_bytes = disk_bytes.max(32 << 20);
        }
        Self { seed, days, features, system, log, disk_bytes, latency }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}

/// Returns one of the choices.
pub(super) fn pick<T: Copy>(rng: &mut SmallRng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there is a choice")
}

/// Half of all runs have the default settings.
fn system(rng: &mut SmallRng, days: u32) -> SystemConfig {
    let defaults = SystemConfig::default();
    if rng.random() {
        return defaults;
    }
    // Frequent sweeps would take most of a year's processor time.
    let shortest = if days < YEAR { 400 } else { 5_000 };
    defaults
        .dormant_after(Duration::from_millis(pick(rng, &[shortest, 10_000, 60_000])))
        .awake_streams(pick(rng, &[8, 10_000]))
        .recent_bytes_per_stream(pick(rng, &[0, 512, 64 << 10]))
        .retention_interval(Duration::from_secs(pick(rng, &[2, 30])))
}

/// The sizes are scaled down, so that a few kilobytes a day fill segments and cause merges.
fn log(rng: &mut SmallRng) -> LogOptions {
    let segment_bytes = pick(rng, &[16 << 10, 32 << 10]);
    LogOptions {
        segment_bytes,
        max_filed_bytes: segment_bytes * pick(rng, &[4, 20]),
        merge_width: pick(rng, &[2, 4, 4]),
        max_awake_streams: pick(rng, &[4, 1 << 16]),
        prepared_bytes: pick(rng, &[0, 4 << 10]),
        cache_bytes: pick(rng, &[0, 32 << 20]),
        ..LogOptions::default()
    }
}
