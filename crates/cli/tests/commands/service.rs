//! What the binary tells an operator who runs it as a service of systemd.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::assert_matches;
use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use crate::kit::BINARY;

/// The destination of standard error.
#[derive(Clone, Copy)]
enum Destination {
    Journal,
    /// Another file, although the process has inherited the journal's variable.
    Redirected,
}

/// Starts a server on the data directory `streams` and a port that is in use, and returns its log.
fn log_of_failed_start(configuration: &str, destination: Destination) -> String {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("server.toml"), configuration).unwrap();
    let log = File::create(home.path().join("log")).unwrap();
    let journal = match destination {
        Destination::Journal => log.metadata().unwrap(),
        Destination::Redirected => home.path().metadata().unwrap(),
    };
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = Command::new(BINARY);
    command.args(["--config", "server.toml", "--listen", &taken.local_addr().unwrap().to_string()]);
    command.env("STREAMKEEPER_DATA_DIR", "streams");
    command.env("JOURNAL_STREAM", format!("{}:{}", journal.dev(), journal.ino()));
    assert!(!command.current_dir(&home).stderr(log).status().unwrap().success());
    fs::read_to_string(home.path().join("log")).unwrap()
}

fn line_with<'a>(log: &'a str, text: &str) -> &'a str {
    log.lines().find(|line| line.contains(text)).unwrap_or_else(|| panic!("no {text} in {log}"))
}

#[test]
fn a_busy_port_causes_one_error() {
    let log = log_of_failed_start("", Destination::Redirected);
    let lines: Vec<_> = log.lines().skip_while(|line| !line.contains("opened the log")).collect();
    assert_matches!(lines[..], [_, error] if error.contains("cannot listen"), "{log}");
}

#[test]
fn an_overridden_data_directory_causes_a_warning() {
    let log = log_of_failed_start("data-dir = 'large-disk'", Destination::Redirected);
    let warning = line_with(&log, "`data-dir`");
    for part in ["WARN", "\"large-disk\"", "STREAMKEEPER_DATA_DIR", "\"streams\""] {
        assert!(warning.contains(part), "{warning}");
    }
    for harmless in ["", "data-dir = 'streams'", "data-dir = './streams/'"] {
        let log = log_of_failed_start(harmless, Destination::Redirected);
        assert!(!log.contains("`data-dir`"), "{log}");
    }
}

#[test]
fn the_journal_receives_the_priority_of_warnings_and_errors() {
    for format in ["text", "json"] {
        let configuration = format!("data-dir = 'large-disk'\nlog-format = '{format}'");
        let log = log_of_failed_start(&configuration, Destination::Journal);
        assert!(line_with(&log, "`data-dir`").starts_with("<4>"), "{log}");
        assert!(line_with(&log, "cannot listen").starts_with("<3>"), "{log}");
        assert!(log.lines().all(|line| !line.contains("INFO") || !line.starts_with('<')), "{log}");
    }
    let log = log_of_failed_start("not TOML", Destination::Journal);
    assert!(log.lines().count() > 1 && log.lines().all(|line| line.starts_with("<3>")), "{log}");
}

#[test]
fn other_destinations_receive_no_priority() {
    for configuration in ["data-dir = 'large-disk'", "not TOML"] {
        let log = log_of_failed_start(configuration, Destination::Redirected);
        assert!(!log.is_empty() && !log.lines().any(|line| line.starts_with('<')), "{log}");
    }
}
