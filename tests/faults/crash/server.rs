//! A server whose log must be free of panics, errors and damage when the test ends it.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use streamkeeper_testkit::Server;
use streamkeeper_testkit::binary::IS_OPTIMIZED;
use streamkeeper_testkit::rig::{self, Signal};
use tokio::time::Instant;

/// Maximum time for a start on an otherwise idle machine.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(if IS_OPTIMIZED { 10 } else { 30 });

/// Maximum time for the process to exit after SIGTERM. Its own limit is 10 s.
const EXIT_WITHIN: Duration = Duration::from_secs(30);

/// A free port of this machine.
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A running server with its log in a file. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct CheckedServer {
    process: Server,
    log: PathBuf,
    pub(crate) address: SocketAddr,
    pub(crate) started_in: Duration,
}

impl CheckedServer {
    /// Starts the server on the data in `dir/data`, with a log file next to it.
    pub(crate) fn start(binary: &Path, dir: &Path, run: &str) -> io::Result<Self> {
        Self::start_at(ANY_PORT, binary, dir, run)
    }

    /// Does the same at a given address.
    pub(crate) fn start_at(
        address: SocketAddr,
        binary: &Path,
        dir: &Path,
        run: &str,
    ) -> io::Result<Self> {
        Self::spawn_at(address, &mut alone(binary, dir), log_of(dir, run))
    }

    /// Starts a server with any command, with its log in a file.
    pub(crate) fn spawn(command: &mut Command, log: PathBuf) -> io::Result<Self> {
        Self::spawn_at(ANY_PORT, command, log)
    }

    fn spawn_at(address: SocketAddr, command: &mut Command, log: PathBuf) -> io::Result<Self> {
        let began = Instant::now();
        let process = Server::spawn_with_log_file(with_flags(command, address), &log)?;
        Ok(Self { address: process.address(), process, log, started_in: began.elapsed() })
    }

    /// Starts the server and kills it after a while, at any point of its recovery.
    pub(crate) fn start_and_kill(
        binary: &Path,
        dir: &Path,
        run: &str,
        after: Duration,
    ) -> io::Result<()> {
        let log = log_of(dir, run);
        let mut command = alone(binary, dir);
        with_flags(&mut command, ANY_PORT).stdin(Stdio::null()).stdout(Stdio::null());
        let mut child = command.stderr(File::create(&log)?).spawn()?;
        thread::sleep(after);
        child.kill()?;
        child.wait()?;
        complaints(&log)
    }

    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        rig::signal(self.process.pid(), signal)
    }

    /// Kills the process with SIGKILL. Fails if the log contains problems.
    pub(crate) fn kill(mut self) -> io::Result<()> {
        if let Some(status) = self.process.exit_status()? {
            return Err(io::Error::other(format!("the server had ended by itself: {status}")));
        }
        self.process.kill()?;
        complaints(&self.log)
    }

    /// Ends the process with SIGTERM and waits for it. Fails if the log contains problems.
    pub(crate) fn terminate(self) -> io::Result<ExitStatus> {
        let status = self.process.terminate(EXIT_WITHIN)?;
        complaints(&self.log)?;
        Ok(status)
    }
}

fn log_of(dir: &Path, run: &str) -> PathBuf {
    dir.join(format!("stderr-{run}.log"))
}

/// Adds the flags that all checked servers have.
fn with_flags(command: &mut Command, address: SocketAddr) -> &mut Command {
    command.args(["--listen", &address.to_string()]);
    command.args(["--log-format", "json", "--page-size", "64KiB"]);
    // Long-polls must end before the client's timeout.
    command.args(["--long-poll-timeout", "2s"])
}

/// A server with a log of its own in `dir/data`.
fn alone(binary: &Path, dir: &Path) -> Command {
    let mut command = Command::new(binary);
    command.args(["--storage", "log", "--data-dir"]).arg(dir.join("data"));
    // Small segments, so that most of the served data has been compacted.
    command.env("STREAMKEEPER_JOURNAL_SEGMENT_SIZE", "64KiB");
    command
}

/// Fails if the log reports a panic, a poisoned storage log, or damage.
fn complaints(log: &Path) -> io::Result<()> {
    let text = fs::read_to_string(log)?;
    let is_bad = |line: &str| {
        // The NATS client logs errors about servers that are cut off.
        if line.contains("\"target\":\"async_nats") {
            return false;
        }
        let damaged = line.contains("damage") && !line.contains("\"damage\":0");
        damaged || ["panicked", "poisoned", "\"level\":\"ERROR\""].iter().any(|s| line.contains(s))
    };
    let bad: Vec<&str> = text.lines().filter(|line| is_bad(line)).take(20).collect();
    if bad.is_empty() {
        Ok(())
    } else {
        Err(io::Error::other(format!("{}: {}", log.display(), bad.join("\n"))))
    }
}
