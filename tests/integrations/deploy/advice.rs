//! The files that we ship follow the advice of the manual.

use std::fs;

use super::root;

fn read(name: &str) -> String {
    fs::read_to_string(root().join("deploy").join(name)).unwrap()
}

#[test]
fn compose_reads_the_configuration_file() {
    assert!(read("compose.yaml").contains("--config=/etc/streamkeeper/streamkeeper.toml"));
}

#[test]
fn the_unit_waits_for_the_clock_and_for_a_long_start() {
    let unit = read("streamkeeper.service");
    let mut after = unit.lines().filter(|line| line.starts_with("After="));
    assert!(after.any(|line| line.contains("time-sync.target")), "{unit}");
    assert!(unit.contains("\nTimeoutStartSec=infinity\n"), "{unit}");
}
