//! Tools that a test needs, and the report of a test that is skipped without them.

use std::env;
use std::fs::File;
use std::io::{self, Write};
use std::thread;

use super::{nats, node, python, repository};
use crate::platform::IS_LINUX;

/// The reasons for which CI may skip a test, one on each line.
const ALLOWED: &str = include_str!("../../../../.ci/allowed-skips");

/// Something that a machine may lack.
#[derive(Debug, Clone, Copy)]
pub enum Tool<'a> {
    /// A program on `PATH`.
    Program(&'a str),
    /// Node.js, with the pinned packages of a folder of the repository.
    Npm(&'a str),
    /// The NATS server.
    Nats,
    /// Python, with the pinned packages of the tests.
    Python,
    /// moto, an S3 server in Python.
    Moto,
    /// Python, with the protocol's official client.
    OfficialPythonClient,
}

impl Tool<'_> {
    /// Finds the tool, and installs it if that is possible.
    fn provide(self) -> io::Result<()> {
        match self {
            Self::Program(name) => env::split_paths(&env::var_os("PATH").unwrap_or_default())
                .find(|folder| folder.join(name).is_file())
                .map(drop)
                .ok_or_else(|| io::Error::other(format!("{name} is not installed"))),
            Self::Npm(folder) => node::install_in(&repository().join(folder)),
            Self::Nats => nats::install().map(drop),
            Self::Python => python::install().map(drop),
            Self::Moto => python::install_moto().map(drop),
            Self::OfficialPythonClient => python::install_official_client().map(drop),
        }
    }
}

/// Whether a tool is available. If it is missing and cannot be installed, calls [`skip`].
#[must_use]
pub fn require(tool: Tool<'_>) -> bool {
    tool.provide().map_err(|error| skip(&error.to_string())).is_ok()
}

/// Whether this is Linux. Otherwise reports that the test is skipped for lack of `what`. CI allows
/// that, because no installation could help.
#[must_use]
pub fn require_linux(what: &str) -> bool {
    if !IS_LINUX {
        report_skip(&format!("it needs Linux, for {what}"));
    }
    IS_LINUX
}

/// Reports that the running test is skipped: on standard error, and in the file that
/// `STREAMKEEPER_SKIPS` names.
///
/// # Panics
///
/// `CI` is set, and the reason is not in `.ci/allowed-skips`.
pub fn skip(reason: &str) {
    let is_ci = env::var("CI").is_ok_and(|value| !value.is_empty() && value != "false");
    let is_allowed = ALLOWED.lines().any(|allowed| allowed == reason);
    assert!(is_allowed || !is_ci, "CI must not skip this test: {reason}");
    report_skip(reason);
}

/// Like [`skip`], for a reason that CI always allows.
fn report_skip(reason: &str) {
    let line = format!("SKIPPED {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    // `cargo test` hides `eprintln!` of a test that passes, and nextest all of its output.
    let _ = io::stderr().write_all(line.as_bytes());
    if let Some(path) = env::var_os("STREAMKEEPER_SKIPS") {
        let file = File::options().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the skip is recorded");
    }
}
