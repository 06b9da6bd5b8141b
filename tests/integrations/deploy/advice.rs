//! The files that we ship follow the advice of the manual.

use std::fs;

use streamkeeper_testkit::rig::{self, Tool};

use super::helm::template;
use super::root;

fn read(name: &str) -> String {
    fs::read_to_string(root().join("deploy").join(name)).unwrap()
}

/// The first key of a configuration, which may be commented out.
fn first_key(config: &str) -> Option<&str> {
    let keys = config.lines().filter_map(|line| line.split_once(" = "));
    keys.map(|(key, _)| key.trim_start_matches([' ', '#'])).next()
}

#[test]
fn retention_rules_are_the_first_setting_of_a_file() {
    assert_eq!(first_key(&read("streamkeeper.toml")), Some("retention-rule"));
    assert!(read("compose.yaml").contains("--config=/etc/streamkeeper/streamkeeper.toml"));
    if rig::require(Tool::Program("helm")) {
        let manifests = template("config.retention_rule={max-age=1d:logs/}").unwrap();
        assert_eq!(first_key(&manifests), Some("retention-rule"), "{manifests}");
    }
}

#[test]
fn the_unit_waits_for_the_clock_and_for_a_long_start() {
    let unit = read("streamkeeper.service");
    let mut after = unit.lines().filter(|line| line.starts_with("After="));
    assert!(after.any(|line| line.contains("time-sync.target")), "{unit}");
    assert!(unit.contains("\nTimeoutStartSec=infinity\n"), "{unit}");
}
