//! Checks the suites: that the gate runs each, and that they reuse the build of the server.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::dependencies::packages;
use crate::tree::{folders, read, report, root, sources};

/// The words that follow `word` in the commands of `.ci/run`.
fn after(word: &str) -> Vec<String> {
    let script = read(".ci/run");
    let commands = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words: Vec<&str> = commands.flat_map(|line| line.split([' ', '(', ')', ';'])).collect();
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

#[test]
fn the_gate_runs_the_unit_tests_that_cargo_test_leaves_out() {
    let script = read(".ci/run");
    let named = script.lines().find_map(|line| line.strip_prefix("slow_crates="));
    let named: Vec<&str> = named.expect("a list").trim_matches('\'').split('|').collect();
    let mut wrong = Vec::new();
    for name in folders("crates") {
        let manifest = read(&format!("crates/{name}/Cargo.toml"));
        let mut library = manifest.lines().skip_while(|line| *line != "[lib]");
        let is_left_out =
            library.find(|line| ["", "test = false"].contains(line)) == Some("test = false");
        let files = sources(&format!("crates/{name}/src"));
        let has_tests = files.iter().any(|file| read(file).contains("#[cfg(test)]"));
        if is_left_out && has_tests && !named.contains(&name.as_str()) {
            wrong.push(format!("nothing runs the unit tests of `{name}`: add it to .ci/run"));
        }
    }
    report(wrong);
}

#[test]
fn a_workflow_runs_every_area_and_stage() {
    let script = read(".ci/run");
    let lines = || script.lines().map(str::trim);
    let areas = lines().filter_map(|line| line.strip_prefix('[')?.split_once("]="));
    let (areas, of_areas): (Vec<&str>, String) = areas.unzip();
    assert!(script.contains(&format!("\nareas=({})", areas.join(" "))), "{areas:?}");
    assert!(read(".github/workflows/gate.yml").contains(&format!("[{}]", areas.join(", "))));

    let has = |text: &str, name: &str| text.split([' ', '\'', '\n']).any(|word| word == name);
    let stages = lines().filter_map(|line| Some(line.strip_prefix("stage_")?.split_once("()")?.0));
    let mut wrong = Vec::new();
    // This stage only does earlier what the stages with tests would do anyway.
    let stages = stages.filter(|stage| *stage != "build-tests");
    for name in stages.filter(|stage| !has(&of_areas, stage)).chain(areas) {
        for file in [".ci/long", ".github/workflows/weekly.yml"] {
            if !has(&read(file), name) {
                wrong.push(format!("{file} does not run `{name}`"));
            }
        }
    }
    report(wrong);
}

#[test]
fn every_folder_of_tests_is_a_suite() {
    let manifest = read("tests/Cargo.toml");
    let scripts = read(".ci/sdk") + &read(".ci/run");
    let is_named = |path: String| scripts.split([' ', ';']).any(|word| word == path);
    let mut wrong = Vec::new();
    for entry in fs::read_dir(root().join("tests")).expect("a folder").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        // Moving a folder can leave its installed packages behind.
        let has_tests = |file| entry.path().join(file).exists();
        if !["main.rs", "mod.rs", "package.json"].into_iter().any(has_tests) {
            continue;
        }
        let is_rust = manifest.contains(&format!("name = \"{name}\"\npath = \"{name}/main.rs\""));
        if !is_rust && !is_named(format!("tests/{name}")) {
            wrong.push(format!("tests/{name} is no suite: move it into the folder of its suite"));
        }
    }
    report(wrong);
}

/// A feature that only tests select would make `cargo test` compile the server a second time.
#[test]
fn cargo_test_reuses_what_cargo_run_has_built() {
    let built = features("normal,build");
    let tested = features("normal,build,dev");
    assert!(built.len() > 100, "only {built:?} were found");
    let advice = "tests select more features. Add those to `[dependencies]` in tests/Cargo.toml";
    report(built.difference(&tested).map(|package| format!("{package}: {advice}")).collect());
}

/// Each package with its features, in a build with these kinds of dependency.
fn features(kinds: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} [{f}]", "--edges", kinds]);
    let output = cargo.current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}
