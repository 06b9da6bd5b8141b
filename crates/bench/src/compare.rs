//! The comparison: each scenario runs in rounds, in which the targets alternate.
//!
//! Each measurement has its own server process and its own runtime, so that no state is left over
//! from the previous one. The order of the targets alternates between rounds, so that a machine
//! that becomes slower or faster affects all targets alike.

use std::io;
use std::time::Duration;

use tokio::time::timeout;

use crate::cli::Compare;
use crate::load::{Sample, Window, together};
use crate::pinning::Pinning;
use crate::process::{self, Machine};
use crate::report::{self, Comparison, Measured, Unmeasured};
use crate::scenario::{Scenario, Settings};
use crate::target::{self, Target};

/// Runs the comparison and prints it. Returns an error at the end if any measurement failed.
pub(crate) fn run(options: &Compare) -> io::Result<()> {
    process::raise_open_files()?;
    let targets = target::all(&options.servers)?;
    let pinning = Pinning::new(&options.servers);
    pinning.pin_self()?;
    let settings = settings(options);
    let mut comparisons = Vec::new();
    for scenario in options.scenarios() {
        let comparison = compare(scenario, &targets, options.rounds, &settings, &pinning);
        report::table::print(&comparison);
        comparisons.push(comparison);
    }
    report::table::print_note(&pinning, options.quick);
    if let Some(file) = &options.json {
        report::json::write(file, &Machine::read(), options.rounds, &settings, &comparisons)?;
    }
    match comparisons.iter().map(Comparison::failures).sum::<usize>() {
        0 => Ok(()),
        failures => Err(io::Error::other(format!("{failures} measurements failed"))),
    }
}

pub(crate) fn settings(options: &Compare) -> Settings {
    Settings {
        window: Window {
            warm_up: Duration::from_secs_f64(options.warm_up),
            measured: Duration::from_secs_f64(options.seconds),
        },
        replay_bytes: options.replay_mib << 20,
        history_bytes: options.history_mib << 20,
        memory_streams: options.memory_streams,
        dormant_wait: Duration::from_secs(options.dormant_wait),
        rate: options.rate,
        answers: options.answers,
        tokens: options.tokens,
        subscriptions: options.subscriptions,
        patience: Duration::from_secs(options.patience),
    }
}

pub(crate) fn compare(
    scenario: &'static Scenario,
    targets: &[Target],
    rounds: u32,
    settings: &Settings,
    pinning: &Pinning,
) -> Comparison {
    let taking_part = || targets.iter().filter(|target| scenario.runs_on(target.serves));
    let mut measured: Vec<Measured> =
        taking_part().map(|target| Measured::new(target.name.clone())).collect();
    for round in 0..rounds {
        let mut turns: Vec<_> = taking_part().zip(&mut measured).collect();
        if round % 2 == 1 {
            turns.reverse();
        }
        for (target, measured) in turns {
            // Skip a target after its first failure, so that it does not delay the others.
            if measured.unmeasured.is_some() {
                continue;
            }
            let outcome = measure(scenario, target, settings, pinning);
            record(measured, scenario, target, rounds, outcome);
        }
    }
    Comparison { scenario, measured }
}

/// Compares two targets that run at the same time and share their cores.
pub(crate) fn compare_together(
    scenario: &'static Scenario,
    targets: &[Target; 2],
    rounds: u32,
    settings: &Settings,
    pinning: &Pinning,
) -> Comparison {
    let mut measured = targets.each_ref().map(|target| Measured::new(target.name.clone()));
    for round in 0..rounds {
        let order = if round % 2 == 0 { [0, 1] } else { [1, 0] };
        let outcomes =
            together::run(order, |side| measure(scenario, &targets[side], settings, pinning));
        for (side, outcome) in order.into_iter().zip(outcomes) {
            record(&mut measured[side], scenario, &targets[side], rounds, outcome);
        }
        if measured.iter().any(|measured| measured.unmeasured.is_some()) {
            break;
        }
    }
    Comparison { scenario, measured: measured.into() }
}

/// Adds the outcome of a round, and prints it.
fn record(
    measured: &mut Measured,
    scenario: &Scenario,
    target: &Target,
    rounds: u32,
    outcome: io::Result<Sample>,
) {
    let round = measured.samples.len() + 1;
    let begun = format!("{} round {round}/{rounds}: {}", scenario.name, target.name);
    match outcome {
        Ok(sample) => {
            eprintln!("{begun} {:.1} {}", sample.value, scenario.unit);
            measured.samples.push(sample);
        }
        Err(error) => {
            eprintln!("{begun}: {error}");
            measured.unmeasured = Some(Unmeasured::from(&error));
        }
    }
}

fn measure(
    scenario: &Scenario,
    target: &Target,
    settings: &Settings,
    pinning: &Pinning,
) -> io::Result<Sample> {
    let running = target.start(pinning)?;
    let runtime = pinning.load_runtime()?;
    let outcome = runtime.block_on(async {
        let over = |_| io::Error::new(io::ErrorKind::TimedOut, "measurement exceeded --patience");
        timeout(settings.patience, scenario.run(&running, settings)).await.map_err(over)?
    });
    // Do not wait for threads of the scenario that are still reading.
    runtime.shutdown_background();
    outcome.map_err(|error| match error.kind() {
        io::ErrorKind::Unsupported => error,
        kind => io::Error::new(kind, format!("{error}\n{}", running.log())),
    })
}
