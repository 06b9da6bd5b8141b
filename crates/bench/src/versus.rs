//! Compares two builds of our own server in one run, to detect regressions.

use std::io;

use crate::cli::{Compare, Versus};
use crate::compare::{compare, compare_together, settings};
use crate::pinning::Pinning;
use crate::process::{self, Machine};
use crate::report::{self, versus};
use crate::scenario::{ALL, Scenario};
use crate::target::{self, Target};

/// The default scenarios: the figures that must not get worse.
const SCENARIOS: &[&str] =
    &["append-64x64", "append-512x10k", "get-64", "replay-json-1", "sse-1000", "memory"];

/// Measures both builds with each storage, and prints the ratios.
pub(crate) fn run(options: &Versus) -> io::Result<()> {
    process::raise_open_files()?;
    let servers = &options.compare.servers;
    let pinning = Pinning::new(servers);
    pinning.pin_self()?;
    let settings = settings(&options.compare);
    let rounds = options.compare.rounds;
    let mut comparisons = Vec::new();
    versus::print_head();
    for storage in &options.storages {
        let build = |name: &str, binary| target::build(name, binary, storage, &servers.server_args);
        let targets: [Target; 2] = [build("old", &options.old), build("new", &options.new)];
        for scenario in scenarios(&options.compare) {
            let comparison = if options.together {
                compare_together(scenario, &targets, rounds, &settings, &pinning)
            } else {
                compare(scenario, &targets, rounds, &settings, &pinning)
            };
            versus::print(storage, &comparison);
            comparisons.push(comparison);
        }
    }
    versus::print_note(&pinning, options.together);
    if let Some(file) = &options.compare.json {
        report::json::write(file, &Machine::read(), rounds, &settings, &comparisons)?;
    }
    Ok(())
}

fn scenarios(options: &Compare) -> Vec<&'static Scenario> {
    if options.scenarios.is_empty() {
        ALL.iter().filter(|scenario| SCENARIOS.contains(&scenario.name)).collect()
    } else {
        options.scenarios()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scenario_of_the_list_exists() {
        for name in SCENARIOS {
            assert!(ALL.iter().any(|scenario| scenario.name == *name), "{name}");
        }
    }
}
