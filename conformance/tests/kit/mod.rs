//! Runs the official suite or the official client against one set-up of the binary.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use streamkeeper_conformance::{verdict, vitest};
use streamkeeper_testkit::Server;
use streamkeeper_testkit::rig::{self, Tool};

/// Time limit for the shutdown of an idle server.
const SHUTDOWN: Duration = Duration::from_secs(10);

/// Number of tests in the pinned suite.
const SUITE_TESTS: usize = 338;
/// Tests that give the server the address of another machine. They run only without a network.
const ISOLATED: &[&str] = &["Reserved subscription APIs rejects unsafe webhook URLs"];

pub(crate) const MEMORY: &[&str] = &["--storage", "memory"];
/// Journal segments so small that most data of the suite is compacted while it runs.
pub(crate) const LOG: &[&str] = &["--storage", "log", "--journal-segment-size", "64KiB"];
/// The suite waits for long-polls to time out, in tests that end after a few seconds. Its webhooks
/// are on this machine.
pub(crate) const COMMON: &[&str] = &["--long-poll-timeout", "500ms", "--webhook-allow-localhost"];

pub(crate) fn official_suite(title: &str, args: &[&str]) {
    run(title, Tests::Suite, args, directly);
}

pub(crate) fn official_client(title: &str, args: &[&str]) {
    run(title, Tests::Client, args, directly);
}

/// The tests to run against a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tests {
    Suite,
    Client,
}

fn directly(server: &Server) -> io::Result<(String, ())> {
    Ok((server.url().to_owned(), ()))
}

/// Runs tests against a server with `args`. Panics with a list of all problems.
///
/// `way` returns the URL for the tests, and the proxy behind it, which runs until it is dropped.
pub(crate) fn run<Proxy>(
    title: &str,
    tests: Tests,
    args: &[&str],
    way: impl Fn(&Server) -> io::Result<(String, Proxy)>,
) {
    if !rig::require(Tool::Npm("conformance")) {
        return;
    }

    let data = tempfile::tempdir().expect("a directory for the data");
    let data_dir = data.path().join("data").display().to_string();
    let args = [args, COMMON, &["--data-dir", &data_dir]].concat();
    // Not `expect`: these errors hold whole logs, which must stay readable.
    let fail = |error: io::Error| -> ! { panic!("{title}: {error}") };
    let server = Server::start(&args).unwrap_or_else(|error| fail(error));
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(title).with_extension("json");
    let (url, between) = way(&server).unwrap_or_else(|error| fail(error));
    let (filter, left_out) = match tests {
        Tests::Suite if rig::is_isolated() => ("suite.test.mjs", &[][..]),
        Tests::Suite => ("suite.test.mjs", ISOLATED),
        Tests::Client => ("client/", &[][..]),
    };
    let report = vitest::run(filter, left_out, &url, &file).unwrap_or_else(|error| fail(error));
    drop(between);
    say(&format!("{title:<28} {report}"));
    if !left_out.is_empty() {
        rig::skip("a test of the official suite needs tests/isolated");
    }

    let total = (tests == Tests::Suite).then_some(SUITE_TESTS);
    let problems = verdict::problems(&report, total, left_out);
    let log = server.log();
    assert!(
        problems.is_empty(),
        "{title}: {} problem(s)\n\n{}\n\nthe server's last output:\n{log}",
        problems.len(),
        problems.join("\n\n"),
    );
    let status = server.terminate(SHUTDOWN).unwrap_or_else(|error| fail(error));
    assert!(status.success(), "{title}: the server ended with {status}; its output:\n{log}");
}

/// Writes past the test runner's capture: counts are seen in every run.
fn say(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}
