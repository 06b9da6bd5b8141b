//! The restarts that a policy counts belong to the stream. Generated policies and crashes are
//! compared with a plain list of times.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper::storage::StorageError;
use streamkeeper::supervisor::{
    Backoff, ExitKind, Incident, OnExhausted, RestartPolicy, StandardPolicy, Verdict,
};
use streamkeeper::{Streamkeeper, SystemConfig};
use streamkeeper_testkit::rig::seeds;
use tokio::time::{Instant, sleep};

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const AT_ONCE: Verdict = Verdict::Restart { after: Duration::ZERO };
const KINDS: [ExitKind; 3] = [ExitKind::Killed, ExitKind::Panicked, ExitKind::Failed];

struct Crash {
    at: Instant,
    kind: ExitKind,
    /// The time for which the stream had accepted requests.
    uptime: Duration,
    is_restarted: bool,
}

#[derive(Default)]
struct Stream {
    crashes: Vec<Crash>,
    up_since: Option<Instant>,
}

/// A policy with random questions and verdicts, which checks each answer.
struct Model {
    rng: StdRng,
    streams: BTreeMap<String, Stream>,
    /// The kind of crash that the test has caused.
    kind: ExitKind,
    incidents: usize,
    mistakes: Vec<String>,
}

fn restarts<'a>(crashes: impl IntoIterator<Item = &'a Crash>) -> u32 {
    crashes.into_iter().filter(|crash| crash.is_restarted).count().try_into().unwrap()
}

impl Model {
    fn decide(&mut self, incident: &Incident<'_>) -> Verdict {
        let now = Instant::now();
        // Pauses are whole seconds, and all settling takes less than half of one.
        let seconds = *[0, 2, 10, 60, 600, 3600, 86_400].choose(&mut self.rng).unwrap();
        let period = seconds * SECOND + SECOND / 2;
        let kind = *KINDS.choose(&mut self.rng).unwrap();
        let stream = self.streams.entry(incident.child.to_owned()).or_default();
        let crashes = &stream.crashes;
        let uptime = stream.up_since.map_or(Duration::ZERO, |since| now - since);
        let is_recent = |crash: &&Crash| now - crash.at <= period;
        let recent = || crashes.iter().filter(is_recent);
        let row = crashes.iter().rposition(|crash| crash.uptime >= period).unwrap_or(0);
        let consecutive = if uptime >= period { 0 } else { restarts(&crashes[row..]) };
        let round = crashes.iter().rev().take_while(|crash| crash.is_restarted).filter(is_recent);
        let round = restarts(round);
        let allows = |limit| {
            let standard = StandardPolicy::transient().intensity(limit, period);
            standard.decide(incident) != Verdict::Quarantine
        };

        let expected = (
            (self.kind, u64::from(restarts(crashes))),
            (restarts(recent()), restarts(recent().filter(|crash| crash.kind == kind))),
            (consecutive, false, true),
        );
        let found = (
            (incident.kind(), incident.restarts),
            (incident.restarts_within(period), incident.restarts_of_kind(kind, period)),
            (incident.consecutive_restarts(period), allows(round), allows(round + 1)),
        );
        self.incidents += 1;
        if found != expected {
            let number = self.incidents;
            self.mistakes
                .push(format!("incident {number}, {period:?}: {found:?}, not {expected:?}"));
        }

        let (verdict, down) = match self.rng.random_range(0..60) {
            0 => (Verdict::Escalate, Duration::ZERO),
            1..8 => (Verdict::Stop, Duration::ZERO),
            // The test learns its length from the system.
            8..16 => (Verdict::Quarantine, Duration::ZERO),
            16..22 => (Verdict::Restart { after: 30 * SECOND }, 30 * SECOND),
            _ => (AT_ONCE, Duration::ZERO),
        };
        let is_restarted = matches!(verdict, Verdict::Restart { .. });
        stream.crashes.push(Crash { at: now, kind: self.kind, uptime, is_restarted });
        stream.up_since = Some(now + down);
        if verdict == Verdict::Escalate {
            self.streams.clear();
        }
        verdict
    }
}

/// Crashes a stream, unless it is suspended.
async fn crash(keeper: &Streamkeeper, storage: &Scripted, s: &str, kind: ExitKind) -> bool {
    if keeper.append(s, message("x")).await.is_err() {
        return false;
    }
    if kind == ExitKind::Killed {
        assert!(keeper.kill(s));
    } else {
        let corrupt = Fault::Refuse(StorageError::Corrupt("a bad sector".into()));
        storage.script(when(
            s,
            "append",
            if kind == ExitKind::Failed { corrupt } else { Fault::Panic },
        ));
        keeper.append(s, message("x")).await.unwrap_err();
        storage.calm();
    }
    settle().await;
    true
}

async fn compare(seed: u64) {
    let model = Arc::new(Mutex::new(Model {
        rng: StdRng::seed_from_u64(!seed),
        streams: BTreeMap::new(),
        kind: ExitKind::Killed,
        incidents: 0,
        mistakes: Vec::new(),
    }));
    let shared = model.clone();
    let storage = Scripted::new();
    let config = SystemConfig::default().dormant_after(40 * SECOND).restart_patience(SECOND / 10);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(config);
    let builder = builder.policy(move |incident: &Incident<'_>| shared.lock().decide(incident));
    let keeper = builder.system_intensity(1000, SECOND).start().await.unwrap();
    let names = ["a", "b"];
    for s in names {
        keeper.create(s, stream()).await.unwrap();
    }
    let mut rng = StdRng::seed_from_u64(seed);
    for _ in 0..200 {
        let s = *names.choose(&mut rng).unwrap();
        match rng.random_range(0..40) {
            0 => {
                // One actor may do both.
                let (deleted, created) = tokio::join!(keeper.delete(s), keeper.create(s, stream()));
                deleted.unwrap();
                created.unwrap();
                model.lock().streams.remove(s);
            }
            1..4 => {
                if keeper.lift_quarantine(s).await.unwrap() {
                    model.lock().streams.remove(s);
                }
            }
            4..18 => sleep(*[1, 5, 40, 61, 300].choose(&mut rng).unwrap() * SECOND).await,
            _ => {
                let kind = *KINDS.choose(&mut rng).unwrap();
                model.lock().kind = kind;
                if crash(&keeper, &storage, s, kind).await
                    && let Some(down) = keeper.quarantined().iter().find(|it| it.name.as_str() == s)
                {
                    let end = Instant::now() + down.until.unwrap().since(keeper.now());
                    model.lock().streams.get_mut(s).unwrap().up_since = Some(end);
                }
            }
        }
    }
    let model = model.lock();
    assert!(model.incidents > 20, "seed {seed}: only {} incidents", model.incidents);
    assert!(model.mistakes.is_empty(), "seed {seed}: {:#?}", model.mistakes);
}

#[tokio::test(start_paused = true)]
async fn the_counts_agree_with_a_list_of_times() {
    for seed in seeds("STREAMKEEPER_HISTORY_SEEDS", 8) {
        compare(seed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_hourly_limit_is_reached_across_quarantines_and_stops() {
    for on_exhausted in [OnExhausted::Quarantine, OnExhausted::Stop] {
        let standard = StandardPolicy::transient().intensity(3, MINUTE).backoff(Backoff::NONE);
        let standard = standard.on_exhausted(on_exhausted);
        let counts = Arc::new(Mutex::new(Vec::new()));
        let seen = counts.clone();
        let policy = move |incident: &Incident<'_>| {
            seen.lock().push(incident.restarts_within(HOUR));
            standard.decide(incident)
        };
        let storage = Scripted::new();
        let builder = Streamkeeper::builder().shared_storage(storage.clone()).policy(policy);
        let keeper = builder.start().await.unwrap();
        keeper.create("s", stream()).await.unwrap();
        while counts.lock().len() < 14 {
            crash(&keeper, &storage, "s", ExitKind::Failed).await;
            sleep(5 * SECOND).await;
        }
        assert_eq!(*counts.lock(), [0, 1, 2, 3, 3, 4, 5, 6, 6, 7, 8, 9, 9, 10]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crashed_stream_becomes_dormant_and_its_quarantines_still_double() {
    let config = SystemConfig::default().dormant_after(10 * SECOND);
    let policy = StandardPolicy::transient().intensity(0, HOUR);
    let storage = Scripted::new();
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(config);
    let keeper = builder.policy(policy).start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    for (healthy, length) in [(1, 1), (30, 2), (59, 4), (61, 1)] {
        sleep(healthy * MINUTE).await;
        assert_eq!(keeper.process(&name("s")), None, "it is dormant");
        assert!(crash(&keeper, &storage, "s", ExitKind::Killed).await);
        let left = keeper.quarantined()[0].until.unwrap().since(keeper.now());
        assert!(left.abs_diff(length * MINUTE) < SECOND, "{left:?} after {healthy} minutes");
        sleep(left).await;
    }
}
