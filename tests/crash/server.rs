//! The server under test: one process at a time on one data directory, ended by its process id.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use streamkeeper_conformance::rig::{self, Signal};
use tokio::time::Instant;

/// Maximum time for a start on an otherwise idle machine.
pub(crate) const READY_WITHIN: Duration =
    Duration::from_secs(if cfg!(debug_assertions) { 30 } else { 10 });

/// Maximum time for the process to exit after SIGTERM. Its own limit is 10 s.
const EXIT_WITHIN: Duration = Duration::from_secs(30);

/// A free port of this machine.
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A running server. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Server {
    child: Child,
    log: PathBuf,
    pub(crate) address: SocketAddr,
    pub(crate) started_in: Duration,
}

/// A process that may not be listening yet. Dropping it kills the process.
#[derive(Debug)]
struct Spawned {
    child: Option<Child>,
    log: PathBuf,
}

impl Server {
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
        let log = dir.join(format!("stderr-{run}.log"));
        Self::spawn_at(address, &mut alone(binary, dir), log)
    }

    /// Starts a server with any command, with its log in a file.
    pub(crate) fn spawn(command: &mut Command, log: PathBuf) -> io::Result<Self> {
        Self::spawn_at(ANY_PORT, command, log)
    }

    fn spawn_at(address: SocketAddr, command: &mut Command, log: PathBuf) -> io::Result<Self> {
        let began = Instant::now();
        let mut spawned = Spawned::new(address, command, log)?;
        let stdout = spawned.child.as_mut().and_then(|child| child.stdout.take());
        let stdout = stdout.ok_or_else(|| io::Error::other("no standard output"))?;
        let (announce, announced) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let url = line.split_whitespace().find_map(|word| word.strip_prefix("http://"));
                if let Some(address) = url.and_then(|url| url.parse::<SocketAddr>().ok()) {
                    let _ = announce.send(address);
                }
            }
        });
        let address = announced.recv_timeout(READY_WITHIN).map_err(|error| {
            let log = fs::read_to_string(&spawned.log).unwrap_or_default();
            io::Error::other(format!(
                "not ready within {READY_WITHIN:?} ({error}); its log:\n{log}"
            ))
        })?;
        let child = spawned.child.take().ok_or_else(|| io::Error::other("no process"))?;
        let log = spawned.log.clone();
        Ok(Self { child, log, address, started_in: began.elapsed() })
    }

    /// Starts the server and kills it after a while, at any point of its recovery.
    pub(crate) fn start_and_kill(
        binary: &Path,
        dir: &Path,
        run: &str,
        after: Duration,
    ) -> io::Result<()> {
        let log = dir.join(format!("stderr-{run}.log"));
        let spawned = Spawned::new(ANY_PORT, &mut alone(binary, dir), log)?;
        thread::sleep(after);
        let log = spawned.log.clone();
        drop(spawned);
        complaints(&log)
    }

    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        rig::signal(self.child.id(), signal)
    }

    /// Kills the process with SIGKILL. Fails if the log contains problems.
    pub(crate) fn kill(mut self) -> io::Result<()> {
        if let Some(status) = self.child.try_wait()? {
            return Err(io::Error::other(format!("the server had ended by itself: {status}")));
        }
        self.child.kill()?;
        self.child.wait()?;
        complaints(&self.log)
    }

    /// Ends the process with SIGTERM and waits for it.
    pub(crate) fn terminate(mut self) -> io::Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        let deadline = Instant::now() + EXIT_WITHIN;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return complaints(&self.log).map(|()| status);
            }
            if Instant::now() > deadline {
                return Err(io::Error::other(format!("alive {EXIT_WITHIN:?} after SIGTERM")));
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the process has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Spawned {
    fn new(address: SocketAddr, command: &mut Command, log: PathBuf) -> io::Result<Self> {
        command.args(["--listen", &address.to_string()]);
        command.args(["--log-format", "json", "--page-size", "64KiB"]);
        // Long-polls must end before the client's timeout.
        command.args(["--long-poll-timeout", "2s"]);
        let output = command.stdin(Stdio::null()).stdout(Stdio::piped());
        let child = output.stderr(File::create(&log)?).spawn()?;
        Ok(Self { child: Some(child), log })
    }
}

impl Drop for Spawned {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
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
