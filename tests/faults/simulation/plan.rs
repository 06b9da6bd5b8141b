//! The choices of a seed: the length of a run, its clients, its faults and the server's settings.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper::SystemConfig;
use streamkeeper_storage_log::LogOptions;
use streamkeeper_testkit::rig;

/// The length of the longest runs, in days.
pub(super) const YEAR: u32 = 365;

/// The length of the shortest runs that look for leaks, in days.
pub(super) const SEASON: u32 = 90;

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
    /// Starts and reloads with a configuration file that is empty, missing or overridden.
    Accidents,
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
    /// The machine's clock steps in both directions.
    ClockSteps,
}

impl Feature {
    /// The features that can be combined freely.
    const ALL: [Self; 18] = [
        Self::Answers,
        Self::Watched,
        Self::Rings,
        Self::Journals,
        Self::Forks,
        Self::Cron,
        Self::Webhooks,
        Self::Rules,
        Self::Accidents,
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

    /// The faults after which another process starts.
    const RESTARTING: [Self; 3] = [Self::PowerLoss, Self::Restarts, Self::BrokenDisk];

    /// The features whose checks compare the server's time with the real one.
    const NEED_TRUE_CLOCK: [Self; 4] = [Self::Cron, Self::Webhooks, Self::Crashes, Self::Storm];

    fn named(name: &str) -> Self {
        let mut known = Self::ALL.into_iter().chain([Self::ClockSteps]);
        let found = known.find(|feature| format!("{feature:?}") == name);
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
    /// growth of smaller things. Ten seeds after each of those comes a year without a restart. In
    /// every fourth seed, the clock steps.
    pub(super) fn draw(seed: u64) -> Self {
        if seed % 20 == 11 {
            return Self::uninterrupted(seed, YEAR);
        }
        let mut rng = SmallRng::seed_from_u64(seed);
        let days = if seed % 20 == 1 { YEAR } else { pick(&mut rng, &[3, 7, 14, 30]) };
        let features = match rig::setting::<String>("STREAMKEEPER_SIMULATE") {
            Some(names) => names.split(',').map(Feature::named).collect(),
            None if seed % 80 == 1 => Feature::ALL.into(),
            None if seed % 80 == 41 => {
                Feature::ALL.into_iter().filter(|feature| *feature != Feature::Cron).collect()
            }
            None if seed.is_multiple_of(4) => {
                let others =
                    Feature::ALL.into_iter().filter(|it| !Feature::NEED_TRUE_CLOCK.contains(it));
                others.filter(|_| rng.random_ratio(4, 5)).chain([Feature::ClockSteps]).collect()
            }
            None => Feature::ALL.into_iter().filter(|_| rng.random_ratio(2, 3)).collect(),
        };
        Self::with(seed, days, features)
    }

    /// A plan with all features.
    pub(super) fn complete(seed: u64, days: u32) -> Self {
        Self::with(seed, days, Feature::ALL.into())
    }

    /// A plan for one process, in which a leak has the time to show. It lacks `Cron`, which takes
    /// months to reach its steady size.
    pub(super) fn uninterrupted(seed: u64, days: u32) -> Self {
        let is_wanted = |it: &Feature| !Feature::RESTARTING.contains(it) && *it != Feature::Cron;
        let mut plan = Self::with(seed, days, Feature::ALL.into_iter().filter(is_wanted).collect());
        // The default cache would need years to fill.
        plan.log.cache_bytes = plan.log.cache_bytes.min(64 << 10);
        plan
    }

    /// Whether one process runs for long enough to show a leak.
    pub(super) fn is_uninterrupted(&self) -> bool {
        self.days >= SEASON && !Feature::RESTARTING.iter().any(|fault| self.has(*fault))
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
