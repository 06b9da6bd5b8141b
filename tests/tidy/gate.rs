//! Checks that `.ci/run` runs every test that `cargo test` leaves out.

use crate::dependencies::packages;
use crate::tree::{read, report};

/// The words that follow `word` in the commands of `.ci/run`.
fn after(word: &str) -> Vec<String> {
    let script = read(".ci/run");
    let commands = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words: Vec<&str> = commands.flat_map(|line| line.split([' ', '(', ')'])).collect();
    words.windows(2).filter(|pair| pair[0] == word).map(|pair| pair[1].to_owned()).collect()
}

#[test]
fn every_slow_suite_is_in_the_gate() {
    let packages = packages();
    let ours = packages.iter().filter(|package| package["source"].is_null());
    let targets = ours.flat_map(|package| package["targets"].as_array().expect("targets"));
    let slow: Vec<&str> = targets
        .filter(|target| target["kind"][0] == "test" && target["test"] == false)
        .map(|target| target["name"].as_str().expect("a name"))
        .collect();
    assert!(slow.contains(&"faults"), "only {slow:?} were found");
    let named = after("--test");
    let forgotten = slow.iter().filter(|name| !named.iter().any(|named| named == *name));
    report(forgotten.map(|name| format!("nothing runs `{name}`: add it to .ci/run")).collect());
}
