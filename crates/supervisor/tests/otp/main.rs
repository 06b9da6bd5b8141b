//! Plays generated scenarios on our supervisors and on Erlang/OTP's, and compares the traces.
//!
//! `STREAMKEEPER_OTP_SCENARIOS` sets their number, and `STREAMKEEPER_SEED` selects them. Our side
//! runs each in paused time, once with actors and once with tasks. `otp.escript` runs it on OTP's
//! unchanged `supervisor`, whose children imitate the differences that decision 008 names. The
//! traces must then be equal, except for the order in which a pool stops, which OTP leaves open.
//!
//! A trace is a list of words. Most consist of a sign and the path of a worker:
//!
//! | word | meaning |
//! |---|---|
//! | `+`, `!`, `?`, `~` | the start succeeds, fails, is ignored, or is held |
//! | `-`, `.`, `x` | the worker is asked to stop, has stopped, or was killed |
//! | `:` and a result | the answer to `terminate_child` or `restart_child` |
//! | `=` and paths | the end of a step, with the running tree |

mod generate;
mod ours;
mod scenario;
mod world;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::scenario::{Scenario, parent};
use crate::world::Workers;

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

fn setting(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |value| value.parse().expect("a number"))
}

/// The names in the last column of the table of differences.
fn documented_imitations() -> BTreeSet<String> {
    let decision = Path::new(CRATE).join("../../docs/development/decisions/008-otp.md");
    let text = fs::read_to_string(decision).expect("decision 008 exists");
    let (_, rest) = text.split_once("\n## Differences").expect("it lists the differences");
    let section = rest.lines().take_while(|line| !line.starts_with("## "));
    let names = section.filter_map(|row| row.strip_suffix("` |")?.rsplit_once("| `"));
    names.map(|(_, name)| name.to_owned()).collect()
}

fn play_on_otp(scenarios: &[Scenario], imitations: &BTreeSet<String>) -> Vec<String> {
    let mut erlang = Command::new("escript")
        .arg(Path::new(CRATE).join("tests/otp/otp.escript"))
        .args(imitations)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("Erlang is installed");
    let terms: String = scenarios.iter().map(|scenario| format!("{scenario}.\n")).collect();
    let input = erlang.stdin.as_mut().expect("it is piped");
    input.write_all(terms.as_bytes()).expect("Erlang reads the scenarios");
    let output = erlang.wait_with_output().expect("Erlang ends");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "Erlang failed: {text}");
    assert_eq!(text.lines().count(), scenarios.len());
    let traces = scenarios.iter().zip(text.lines());
    traces.map(|(scenario, trace)| sort_stops_of_pools(scenario, trace)).collect()
}

fn sort_stops_of_pools(scenario: &Scenario, trace: &str) -> String {
    let stopping_pool = |word: &str| {
        let above = parent(word.strip_prefix(['-', '.', 'x'])?);
        scenario.is_pool(above).then(|| above.to_owned())
    };
    let mut words: Vec<&str> = trace.split(' ').collect();
    let same_pool =
        |a: &&str, b: &&str| stopping_pool(a).is_some() && stopping_pool(a) == stopping_pool(b);
    for stops in words.chunk_by_mut(same_pool) {
        stops.sort_by_key(|word| &word[1..]);
    }
    words.join(" ")
}

#[test]
#[expect(clippy::print_stdout, reason = "the summary of the stage")]
fn the_supervisors_differ_from_otp_only_as_documented() {
    let count = setting("STREAMKEEPER_OTP_SCENARIOS", 500);
    let mut rng = StdRng::seed_from_u64(setting("STREAMKEEPER_SEED", 1));
    let scenarios: Vec<Scenario> = (0..count).map(|_| generate::scenario(&mut rng)).collect();
    let expected = play_on_otp(&scenarios, &documented_imitations());

    let mut differences = Vec::new();
    for (scenario, otp) in scenarios.iter().zip(&expected) {
        differences.extend([Workers::Actors, Workers::Tasks].into_iter().find_map(|workers| {
            let ours = sort_stops_of_pools(scenario, &ours::play(scenario, workers));
            (ours != *otp).then(|| format!("{scenario}\n OTP: {otp}\nours: {ours} ({workers:?})"))
        }));
    }
    differences.sort_by_key(String::len);
    let shortest = differences[..differences.len().min(5)].join("\n\n");
    assert!(differences.is_empty(), "{} of {count} differ:\n\n{shortest}", differences.len());

    let plain = play_on_otp(&scenarios, &BTreeSet::new());
    let equal = plain.iter().zip(&expected).filter(|(plain, imitated)| plain == imitated).count();
    println!("all {count} scenarios agree with OTP, {equal} of them without any imitation");
}
