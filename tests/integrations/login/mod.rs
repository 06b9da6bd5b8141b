//! The real binary behind identity providers: the recipe of `docs/operations/login.md`, a change of
//! user in a browser, and the usual mistakes of a first set-up.

use std::process::Command;

use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{binary, browser};

const FOLDER: &str = "tests/integrations/login";

#[test]
fn the_recipe_works_with_real_providers() {
    if rig::require(Tool::Npm(FOLDER)) {
        run(Command::new("node"), "providers.test.mjs");
    }
}

#[test]
fn a_browser_caches_pages_for_each_credential() {
    if let Some(node) = browser::node_with_chromium() {
        run(node, "caches.test.mjs");
    }
}

#[test]
fn the_page_outlasts_its_token_while_it_is_offline() {
    if rig::require(Tool::Npm(FOLDER))
        && let Some(node) = browser::node_with_chromium()
    {
        run(node, "offline.test.mjs");
    }
}

#[test]
fn mistakes_are_explained() {
    if rig::require(Tool::Npm(FOLDER)) {
        run(Command::new("node"), "mistakes.test.mjs");
    }
}

#[test]
fn the_provider_may_have_a_private_address() {
    let in_own_network = |command: &str| {
        let script = format!("ip link set lo up && ip address add 10.9.0.2/32 dev lo && {command}");
        let mut shell = Command::new("unshare");
        shell.args(["--net", "--user", "--map-root-user", "sh", "-c", &script, "sh"]);
        shell
    };
    if !in_own_network("true").output().is_ok_and(|output| output.status.success()) {
        rig::skip("creating a network namespace is not permitted");
    } else if rig::require(Tool::Npm(FOLDER)) {
        run(in_own_network(r#"exec node "$@""#), "private_network.mjs");
    }
}

/// Runs one file of tests with a command that starts Node.js.
fn run(mut node: Command, file: &str) {
    node.current_dir(rig::repository().join(FOLDER)).args(["--test", "--test-reporter=spec", file]);
    let output = node.env("STREAMKEEPER_BIN", binary::path().unwrap()).output().unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{file}:\n{out}\n{err}");
}
