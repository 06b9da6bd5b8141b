//! Checks that each dependency is used, and that the binary's dependencies have their licence
//! notices. `deny.toml` has the rules for licences, sources and bans.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use crate::tree::{read, report, root, sources};

#[test]
fn every_dependency_is_used() {
    let packages = packages();
    let ours = packages.iter().filter(|package| package["source"].is_null());
    let mut wrong = Vec::new();
    for package in ours {
        let manifest = package["manifest_path"].as_str().expect("a path");
        let folder = manifest.strip_suffix("/Cargo.toml").expect("a manifest");
        let code: String = sources(folder).iter().map(|file| read(file)).collect();
        let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
        let words: BTreeSet<&str> = code.split(|letter| !is_word(letter)).collect();
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let library = library(&packages, dependency);
            if library.is_some_and(|library| !words.contains(library.as_str())) {
                wrong.push(format!("{} does not use {}", name(package), name(dependency)));
            }
        }
    }
    report(wrong);
}

#[test]
fn the_licence_notices_cover_the_crates_of_the_binary() {
    let notices = read("crates/cli/LICENSE-THIRD-PARTY");
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--package", "streamkeeper-cli", "--edges", "normal"])
        .args(["--prefix", "none", "--format", "{p}"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let tree = String::from_utf8(tree.stdout).expect("text");
    let others = tree.lines().filter(|line| !line.starts_with("streamkeeper"));
    let crates: BTreeSet<_> = others.filter_map(|line| line.split(" (").next()).collect();
    assert!(crates.len() > 100, "only {crates:?} were found");
    let missing = crates.iter().filter(|name| !notices.contains(&format!("\n  {name}\n")));
    report(
        missing.map(|name| format!("{name} has no licence notice: run deploy/notices")).collect(),
    );
}

/// Returns the name of a dependency in code; `None` if it is not built on this platform.
fn library(packages: &[Value], dependency: &Value) -> Option<String> {
    let package = packages.iter().find(|package| package["name"] == dependency["name"])?;
    let is_library = |target: &&Value| {
        let kind = target["kind"][0].as_str().unwrap_or_default();
        kind.ends_with("lib") || kind == "proc-macro"
    };
    let target = package["targets"].as_array()?.iter().find(is_library)?["name"].as_str()?;
    Some(dependency["rename"].as_str().unwrap_or(target).replace('-', "_"))
}

fn name(package: &Value) -> String {
    package["name"].as_str().unwrap_or_default().to_owned()
}

/// Returns all packages that are built on this platform.
pub(super) fn packages() -> Vec<Value> {
    let version = Command::new("rustc").arg("-vV").output().expect("rustc runs").stdout;
    let version = String::from_utf8(version).expect("text");
    let host = version.lines().find_map(|line| line.strip_prefix("host: ")).expect("a host");
    let metadata = Command::new(env!("CARGO"))
        .args(["metadata", "--locked", "--format-version", "1", "--filter-platform", host])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let text = String::from_utf8_lossy(&metadata.stderr);
    assert!(metadata.status.success(), "cargo metadata: {text}");
    let metadata: Value = serde_json::from_slice(&metadata.stdout).expect("JSON");
    let packages = metadata["packages"].as_array().expect("packages").clone();
    assert!(packages.len() > 100, "only {} packages", packages.len());
    packages
}
