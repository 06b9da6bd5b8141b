//! Runs a worker's command in its own process group, so that its children end with it.

use std::io::{self, PipeWriter, Write};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// Time between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Interval at which a terminated group is checked for remaining processes.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Reads one process group per line, and kills the last one when its input ends.
const WATCHDOG_SCRIPT: &str =
    r#"while read -r line; do group=$line; done; [ -z "$group" ] || kill -s KILL -- "-$group""#;

/// A shell that kills the running command if this process dies without a chance to do so. Signals
/// for the worker's own process group reach neither the command nor this shell.
pub(super) struct Watchdog(Option<PipeWriter>);

impl Watchdog {
    /// Starts the watchdog. It does nothing on a system without `/bin/sh`.
    pub(super) fn start() -> Self {
        Self(Self::start_shell().ok())
    }

    fn start_shell() -> io::Result<PipeWriter> {
        let (reader, writer) = io::pipe()?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", WATCHDOG_SCRIPT]).process_group(0);
        shell.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(writer)
    }

    fn watch(&self, group: Option<Pid>) {
        let Some(mut input) = self.0.as_ref() else { return };
        let group = group.map(|group| group.as_raw_nonzero().to_string()).unwrap_or_default();
        // The worker can continue without its watchdog.
        let _ = input.write_all(format!("{group}\n").as_bytes());
    }
}

/// A running command with its children. Dropping it kills them, unless the command has succeeded.
pub(super) struct ProcessGroup<'a> {
    leader: Child,
    /// `None` once the group must not be signalled any more.
    id: Option<Pid>,
    watchdog: &'a Watchdog,
}

impl<'a> ProcessGroup<'a> {
    pub(super) fn start(command: &mut Command, watchdog: &'a Watchdog) -> io::Result<Self> {
        let leader = command.stdin(Stdio::piped()).process_group(0).spawn()?;
        let id = leader.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        watchdog.watch(id);
        Ok(Self { leader, id, watchdog })
    }

    /// Writes the input of the command, and waits until it exits.
    pub(super) async fn run(&mut self, data: &[u8]) -> io::Result<ExitStatus> {
        if let Some(mut input) = self.leader.stdin.take() {
            // A command may ignore its input. Only its exit code counts.
            let _ = input.write_all(data).await;
        }
        let status = self.leader.wait().await?;
        if status.success() {
            // The job is done, and may have started a background process on purpose.
            self.id = None;
        }
        Ok(status)
    }

    /// Sends SIGTERM to all processes, and waits for them. Kills them after the grace period.
    pub(super) async fn terminate(mut self) {
        let Some(id) = self.id else { return };
        // Signals fail only if no process is left that this one may signal.
        let _ = kill_process_group(id, Signal::TERM);
        let all_ended = async {
            let _ = self.leader.wait().await;
            while test_kill_process_group(id).is_ok() {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(GRACE_PERIOD, all_ended).await.is_ok() {
            self.id = None;
        }
    }
}

impl Drop for ProcessGroup<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let _ = kill_process_group(id, Signal::KILL);
        }
        self.watchdog.watch(None);
    }
}
