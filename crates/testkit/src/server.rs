//! A server process on a free loopback port. Dropping the value ends it.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use crate::DEADLINE;
use crate::rig::{self, Signal};

/// Interval between checks whether a terminated server has exited.
const EXIT_POLL: Duration = Duration::from_millis(20);

/// The variable of `--shutdown-grace`, which is zero in tests. Remove it from a command to test the
/// default.
pub const GRACE_VARIABLE: &str = "STREAMKEEPER_SHUTDOWN_GRACE";

/// Number of output lines kept for failure messages.
const LOG_LINES: usize = 200;

/// A server process. Dropping it kills that process.
#[derive(Debug)]
pub struct Server {
    child: Child,
    url: String,
    log: Log,
    log_file: Option<PathBuf>,
}

impl Server {
    /// Starts the `streamkeeper` binary on a free port with the additional `args`, and waits until
    /// it listens.
    ///
    /// # Errors
    ///
    /// The binary cannot be built or started, exits early, or prints no address in time. The error
    /// contains the server's last output.
    pub fn start(args: &[&str]) -> io::Result<Self> {
        let mut command = Command::new(crate::binary::path()?);
        command.args(["--listen", "127.0.0.1:0", "--log-format", "text"]).args(args);
        Self::spawn(command)
    }

    /// Starts any command that prints a line with `listening on` and a URL to its standard output.
    ///
    /// # Errors
    ///
    /// As for [`Server::start`].
    pub fn spawn(mut command: Command) -> io::Result<Self> {
        Self::run(command.stderr(Stdio::piped()), None)
    }

    /// Like [`Server::spawn`], but writes all of standard error to a file.
    ///
    /// # Errors
    ///
    /// As for [`Server::start`].
    pub fn spawn_with_log_file(command: &mut Command, file: &Path) -> io::Result<Self> {
        Self::run(command.stderr(File::create(file)?), Some(file.to_owned()))
    }

    fn run(command: &mut Command, log_file: Option<PathBuf>) -> io::Result<Self> {
        rig::raise_open_files();
        // Otherwise each test that stops a server before its clients would wait for 500 ms.
        if command.get_envs().all(|(name, _)| name != GRACE_VARIABLE) {
            command.env(GRACE_VARIABLE, "0s");
        }
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| io::Error::new(error.kind(), format!("{command:?}: {error}")))?;
        let log = Log::default();
        let (announce, announced) = mpsc::sync_channel(1);
        let (reading, all_read) = mpsc::channel();
        if let Some(stdout) = child.stdout.take() {
            drain(stdout, log.clone(), Some(announce), reading.clone());
        }
        if let Some(stderr) = child.stderr.take() {
            drain(stderr, log.clone(), None, reading.clone());
        }
        drop(reading);
        // From here on, dropping `server` ends the child.
        let mut server = Self { child, url: String::new(), log, log_file };
        server.url = server.announced_url(&announced, &all_read)?;
        Ok(server)
    }

    fn announced_url(
        &self,
        announced: &Receiver<String>,
        all_read: &Receiver<()>,
    ) -> io::Result<String> {
        announced.recv_timeout(DEADLINE).map_err(|error| {
            let what = match error {
                RecvTimeoutError::Timeout => "did not say where it listens",
                RecvTimeoutError::Disconnected => {
                    // The reason is on standard error, which may not have been read yet.
                    let _ = all_read.recv_timeout(DEADLINE);
                    "closed its output without listening"
                }
            };
            io::Error::other(format!("the server {what}; its output:\n{}", self.log()))
        })
    }

    /// The base URL as the server prints it: `http://127.0.0.1:41234`, no trailing slash.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The URL of the stream `name`.
    pub fn stream_url(&self, name: &str) -> String {
        format!("{}/v1/stream/{name}", self.url)
    }

    /// The `host:port` of the server, for tests that write HTTP by hand.
    pub fn authority(&self) -> &str {
        let rest = self.url.split_once("://").map_or(self.url.as_str(), |(_, rest)| rest);
        rest.split('/').next().unwrap_or(rest)
    }

    /// The address of the server.
    ///
    /// # Panics
    ///
    /// If the server printed a host name instead.
    pub fn address(&self) -> SocketAddr {
        self.authority().parse().expect("a server listens on an address")
    }

    /// The process id, for tests that send signals.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The last lines of standard output and standard error, and the log file if there is one.
    pub fn log(&self) -> String {
        let lines = self.log.lines().iter().fold(String::new(), |all, line| all + line + "\n");
        let file = self.log_file.as_ref().and_then(|file| fs::read_to_string(file).ok());
        lines + &file.unwrap_or_default()
    }

    /// The exit status; `None` while the process runs.
    ///
    /// # Errors
    ///
    /// The operating system cannot report it.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Kills the process immediately, as a crash would, and waits until it has exited.
    ///
    /// # Errors
    ///
    /// The operating system refuses the signal.
    pub fn kill(mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Sends SIGTERM and waits up to `within` for the process to exit.
    ///
    /// # Errors
    ///
    /// The process is still running after `within`. It is then killed, and the error contains its
    /// last output.
    pub fn terminate(mut self, within: Duration) -> io::Result<ExitStatus> {
        rig::signal(self.pid(), Signal::TERM)?;
        for _ in 0..=within.as_millis() / EXIT_POLL.as_millis() {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            thread::sleep(EXIT_POLL);
        }
        let message = format!("still running {within:?} after SIGTERM; output:\n{}", self.log());
        Err(io::Error::new(io::ErrorKind::TimedOut, message))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the process has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reads `output` to its end, because the server would block on a full pipe. Announces the first
/// URL, and drops `reading` at the end.
fn drain(
    output: impl Read + Send + 'static,
    log: Log,
    mut announce: Option<SyncSender<String>>,
    reading: Sender<()>,
) {
    thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            if let Some(url) = listening_url(&line)
                && let Some(announce) = announce.take()
            {
                // The receiver is gone if the start timed out.
                let _ = announce.send(url.to_owned());
            }
            log.push(line);
        }
        drop(reading);
    });
}

fn listening_url(line: &str) -> Option<&str> {
    let (_, after) = line.split_once("listening on")?;
    after
        .split_whitespace()
        .find(|word| ["http://", "https://"].iter().any(|scheme| word.starts_with(scheme)))
}

/// The last lines of a server's output, shared with the threads that read it.
#[derive(Clone, Debug, Default)]
struct Log(Arc<Mutex<VecDeque<String>>>);

impl Log {
    fn lines(&self) -> MutexGuard<'_, VecDeque<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, line: String) {
        let mut lines = self.lines();
        if lines.len() == LOG_LINES {
            lines.pop_front();
        }
        lines.push_back(line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    const LISTENING: &str =
        "echo 'x listening on http://127.0.0.1:7 (storage: memory)'; exec sleep 60";

    #[test]
    fn the_url_is_read_from_the_listening_line() {
        let server = Server::spawn(shell(LISTENING)).unwrap();
        assert_eq!(server.url(), "http://127.0.0.1:7");
        assert_eq!(server.authority(), "127.0.0.1:7");
        assert_eq!(server.stream_url("a/b"), "http://127.0.0.1:7/v1/stream/a/b");
    }

    #[test]
    fn a_server_that_ends_early_is_an_error_with_its_output() {
        let error = Server::spawn(shell("echo no such option; exit 2")).unwrap_err();
        assert!(error.to_string().contains("no such option"), "{error}");
        // Standard output ends first.
        let late = "exec >&-; sleep 0.1; echo no such file >&2; exit 2";
        let error = Server::spawn(shell(late)).unwrap_err();
        assert!(error.to_string().contains("no such file"), "{error}");
    }

    #[test]
    fn a_server_is_asked_to_end() {
        let server = Server::spawn(shell(LISTENING)).unwrap();
        assert!(!server.terminate(Duration::from_secs(10)).unwrap().success());
    }
}
