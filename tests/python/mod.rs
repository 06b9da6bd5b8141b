//! The Python package, the example `chat-fastapi` and `docs/answers-python.md`: each file of tests
//! here is run by pytest or Node.js against the real binary.
//!
//! Skipped, with a message, without Python 3.11; some also without Node.js or Chromium. To run one
//! file directly:
//! `STREAMKEEPER_BIN=$PWD/target/debug/streamkeeper target/python/bin/pytest tests/python/FILE`
//!
//! `STREAMKEEPER_LONG` selects the default timeouts, real pauses and longer answers.
//! `STREAMKEEPER_ANSWER_KILLS` is the number of random kills.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use streamkeeper_conformance::{binary, is_ci, node, python};

#[test]
fn behaviours_of_answers() {
    pytest(&["test_behaviours.py"]);
}

#[test]
fn handlers_of_frameworks() {
    pytest(&["test_frameworks.py", "test_middleware.py"]);
}

#[test]
fn writers_and_parts() {
    pytest(&["test_writers.py", "test_units.py"]);
}

#[test]
fn proxies() {
    pytest(&["test_proxies.py"]);
}

#[test]
fn random_kills() {
    pytest(&["test_kills.py"]);
}

#[test]
fn many_answers() {
    pytest(&["test_load.py"]);
}

#[test]
fn guide() {
    pytest(&["test_guide.py"]);
}

#[test]
fn answers_of_both_packages() {
    node_test("both.test.mjs");
}

#[test]
fn chat_in_a_browser() {
    if Path::new(CHROMIUM).exists() {
        node_test("browser.test.mjs");
    } else {
        eprintln!("SKIPPED: there is no {CHROMIUM}");
    }
}

const CHROMIUM: &str = "/usr/bin/chromium";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Whether a tool is missing, so that a test is skipped. In CI the test fails instead.
fn skips(missing: Option<String>) -> bool {
    if let Some(why) = &missing {
        assert!(!is_ci(), "{why}");
        eprintln!("SKIPPED: {why}");
    }
    missing.is_some()
}

fn pytest(files: &[&str]) {
    if !skips(python::missing()) {
        let mut command = Command::new(python::install().expect("the packages are installed"));
        // The frameworks bring plugins that are slow to import.
        command.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
        run(command.args(["-m", "pytest", "-p", "pytest_timeout", "-q", "-rfsP"]).args(files));
    }
}

fn node_test(file: &str) {
    if !skips(python::missing().or_else(node::missing)) {
        for folder in ["tests/browser", "tests/frameworks", "examples/chat-aisdk"] {
            node::install_in(&root().join(folder)).expect("the packages are installed");
        }
        run(Command::new("node")
            .args(["--test", "--test-reporter=spec", "--test-timeout=300000", "--test-force-exit"])
            .arg(file)
            .env("STREAMKEEPER_PYTHON", python::install().expect("the packages are installed"))
            .env_remove("MODEL"));
    }
}

/// Runs a test program in this folder. `--nocapture` shows its output, with the measured figures.
fn run(command: &mut Command) {
    let output = command
        .current_dir(root().join("tests/python"))
        .env("STREAMKEEPER_BIN", binary::path().expect("the binary is built"))
        .stdin(Stdio::null())
        .output()
        .expect("the test program runs");
    eprintln!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
