//! Runs a worker's command in its own process group, so that its children end with it.

use std::io::{self, PipeWriter, Write};
use std::process::{ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// Time between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Interval at which a terminated group is checked for remaining processes.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Reads lines of process groups, and kills those of the last line when its input ends.
const WATCHDOG_SCRIPT: &str = r#"while read -r line; do groups=$line; done
for group in $groups; do kill -s KILL -- "-$group"; done"#;

/// A shell that kills the running commands if this process dies without a chance to do so. Signals
/// for the worker's own process group reach neither the commands nor this shell.
pub(super) struct Watchdog {
    input: Option<PipeWriter>,
    groups: Mutex<Vec<u32>>,
}

impl Watchdog {
    /// Starts the watchdog. It does nothing on a system without `/bin/sh`.
    pub(super) fn start() -> Self {
        Self { input: Self::start_shell().ok(), groups: Mutex::default() }
    }

    fn start_shell() -> io::Result<PipeWriter> {
        let (reader, writer) = io::pipe()?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", WATCHDOG_SCRIPT]).process_group(0);
        shell.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(writer)
    }

    /// Changes the process groups that the shell would kill.
    fn update(&self, change: impl FnOnce(&mut Vec<u32>)) {
        let Some(mut input) = self.input.as_ref() else { return };
        let mut groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut groups);
        let line: String = groups.iter().map(|group| format!("{group} ")).collect();
        // The worker can continue without its watchdog.
        let _ = input.write_all(format!("{line}\n").as_bytes());
    }
}

/// A running command with its children. Dropping it kills them, unless they are released.
pub(super) struct ProcessGroup<'a> {
    leader: Child,
    /// `None` once the group must not be signalled any more.
    id: Option<Pid>,
    watchdog: &'a Watchdog,
    /// The group as the watchdog knows it.
    watched: Option<u32>,
}

impl<'a> ProcessGroup<'a> {
    pub(super) fn start(command: &mut Command, watchdog: &'a Watchdog) -> io::Result<Self> {
        let leader = command.stdin(Stdio::piped()).process_group(0).spawn()?;
        let id = leader.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let watched = leader.id();
        watchdog.update(|groups| groups.extend(watched));
        Ok(Self { leader, id, watchdog, watched })
    }

    /// Writes the input of the command, and waits until it exits.
    pub(super) async fn run(&mut self, data: &[u8]) -> io::Result<ExitStatus> {
        if let Some(mut input) = self.leader.stdin.take() {
            // A command may ignore its input. Only its exit code counts.
            let _ = input.write_all(data).await;
        }
        self.leader.wait().await
    }

    /// Lets the remaining processes continue. A finished job may have started one on purpose.
    pub(super) fn release(mut self) {
        self.id = None;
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
        self.watchdog.update(|groups| groups.retain(|group| Some(*group) != self.watched));
    }
}
