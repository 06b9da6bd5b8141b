//! Checks what crates.io and docs.rs show of the published crates.

use crate::dependencies::packages;
use crate::tree::{read, report};

/// Features that only our own tests use.
const INTERNAL_FEATURES: [&str; 2] = ["simulation", "testing"];

#[test]
fn every_published_crate_has_its_licence_and_its_metadata() {
    let mut wrong = Vec::new();
    let mut published = 0;
    for package in packages() {
        if !package["source"].is_null() || !package["publish"].is_null() {
            continue;
        }
        published += 1;
        let manifest = package["manifest_path"].as_str().expect("a path");
        if std::fs::read_to_string(manifest.replace("Cargo.toml", "LICENSE")).ok()
            != Some(read("LICENSE"))
        {
            wrong.push(format!("beside {manifest}, run `ln -s ../../LICENSE`"));
        }
        for key in ["keywords", "categories"] {
            if package[key].as_array().is_none_or(Vec::is_empty) {
                wrong.push(format!("{manifest} has no {key}"));
            }
        }
        let mut features = package["features"].as_object().expect("features").keys();
        let has_features = features.any(|name| !INTERNAL_FEATURES.contains(&name.as_str()));
        let is_library = package["targets"][0]["kind"][0] == "lib";
        if is_library && has_features && package["metadata"]["docs"]["rs"].is_null() {
            wrong.push(format!("{manifest} needs [package.metadata.docs.rs] for its features"));
        }
    }
    assert!(published > 10, "only {published} crates were found");
    report(wrong);
}

/// Our crates share hidden items, which may change in any release.
#[test]
fn our_crates_require_the_exact_version_of_each_other() {
    let exact = format!("={}", env!("CARGO_PKG_VERSION"));
    let mut wrong = Vec::new();
    let mut seen = 0;
    for package in packages().iter().filter(|package| package["publish"].is_null()) {
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            if dependency["path"].is_null() || dependency["kind"] == "dev" {
                continue;
            }
            seen += 1;
            if dependency["req"] != exact.as_str() {
                wrong.push(format!(
                    "{} must require {} {exact}",
                    package["name"], dependency["name"]
                ));
            }
        }
    }
    assert!(seen > 20, "only {seen} requirements were found");
    report(wrong);
}

/// A packed crate loses the profiles of its workspace.
#[test]
fn the_install_command_restores_the_release_profile() {
    let manifest = read("Cargo.toml");
    let profile = manifest.lines().skip_while(|line| *line != "[profile.release]");
    let settings =
        profile.take_while(|line| !line.is_empty()).filter_map(|it| it.split_once(" = "));
    // Cargo's default.
    let settings = settings.filter(|setting| *setting != ("panic", "\"unwind\""));
    let variable = |(key, value): (&str, &str)| {
        let key = key.to_uppercase().replace('-', "_");
        format!("CARGO_PROFILE_RELEASE_{key}={}", value.trim_matches('"'))
    };
    let variables: Vec<String> = settings.map(variable).collect();
    let command = format!("\n{} cargo install", variables.join(" "));
    assert!(
        read("crates/cli/README.md").contains(&command),
        "crates/cli/README.md lacks {command}"
    );
}
