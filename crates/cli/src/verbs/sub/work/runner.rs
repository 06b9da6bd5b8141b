//! Runs the command of `sub work` for each batch, and ends it when the worker stops.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::pending;
use std::io::{self, ErrorKind};
use std::mem::DropGuard;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use signal_hook::consts::{SIGINT, SIGTERM};
use streamkeeper_client::subscriptions::{RetryAfter, Unfinished, WorkItem};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{DataBatch, StreamOffset, shutdown_signal};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::sleep;

use super::retry_file::{RetryFile, TEMPORARY_FAILURE};
use crate::terminal::exit::Failure;
use crate::terminal::notes::{counted, note};
use crate::terminal::{Interruption, interrupted};
use crate::verbs::sub::process_group::{ProcessGroup, Watchdog};

/// The reason why the running commands must end.
#[derive(Debug, Clone)]
enum End {
    GraceIsOver,
    /// The command cannot be started, so no batch can be processed.
    CannotStart(String),
}

/// The reason why a batch was not processed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error("`{program}` ended with {status}")]
    Failed { program: String, status: ExitStatus },
    #[error("`{program}` exceeded its --timeout of {}", humantime::format_duration(*limit))]
    TimedOut { program: String, limit: Duration },
    #[error("`{program}` ended with {status}, and STREAM_RETRY_FILE {why}")]
    NoRetryTime { program: String, status: ExitStatus, why: String },
    #[error("`{program}`: {error}")]
    Io { program: String, error: io::Error },
}

pub(super) struct CommandRunner<'a> {
    program: &'a str,
    arguments: &'a [String],
    grace: Duration,
    /// Applied here, because the worker's own limit would kill a command without SIGTERM.
    timeout: Option<Duration>,
    watchdog: Watchdog,
    signal: Interruption,
    /// Set by the signal's handler itself. `signal` may complete only after the exit of a command
    /// that has received the same signal.
    is_signalled: Arc<AtomicBool>,
    end: watch::Sender<Option<End>>,
    running: Cell<u64>,
}

impl<'a> CommandRunner<'a> {
    /// Handles Ctrl-C and SIGTERM from now on.
    pub(super) fn new(
        program: &'a str,
        arguments: &'a [String],
        grace: Duration,
        timeout: Option<Duration>,
    ) -> Result<Self, Failure> {
        let signal = shutdown_signal().boxed().shared();
        let is_signalled = Arc::new(AtomicBool::new(false));
        for number in [SIGINT, SIGTERM] {
            signal_hook::flag::register(number, is_signalled.clone()).map_err(Failure::general)?;
        }
        Ok(Self {
            program,
            arguments,
            grace,
            timeout,
            watchdog: Watchdog::start(),
            signal,
            is_signalled,
            end: watch::Sender::new(None),
            running: Cell::new(0),
        })
    }

    /// Runs the command once. [`Unfinished`] counts neither as done nor as failed.
    pub(super) async fn handle(&self, item: &WorkItem, batch: &DataBatch) -> Result<(), BoxError> {
        let retry_file = RetryFile::create();
        let mut group = self.start(item, batch, &retry_file)?;
        self.running.update(|running| running + 1);
        let _running = DropGuard::new((), |()| self.running.update(|running| running - 1));
        let status = tokio::select! {
            biased;
            () = self.ended() => None,
            status = group.run(&batch.data) => Some(status.map_err(|error| self.io_error(error))?),
            error = self.timed_out() => {
                group.terminate().await;
                return Err(error.into());
            }
        };
        let Some(status) = status.filter(|status| self.is_result(*status)) else {
            group.terminate().await;
            return Err(Unfinished.into());
        };
        if !status.success() {
            return Err(self.error_of(status, &retry_file));
        }
        group.release();
        Ok(())
    }

    /// The deferral or the failure of a command that has not succeeded.
    fn error_of(&self, status: ExitStatus, retry_file: &RetryFile) -> BoxError {
        let program = self.program.to_owned();
        if status.code() != Some(TEMPORARY_FAILURE) {
            return CommandError::Failed { program, status }.into();
        }
        match retry_file.read() {
            Ok(pause) => RetryAfter(pause).into(),
            Err(why) => CommandError::NoRetryTime { program, status, why }.into(),
        }
    }

    fn start(
        &self,
        item: &WorkItem,
        batch: &DataBatch,
        retry_file: &RetryFile,
    ) -> Result<ProcessGroup<'_>, BoxError> {
        if self.is_signalled() || self.end.borrow().is_some() {
            return Err(Unfinished.into());
        }
        let mut command = Command::new(self.program);
        command
            .args(self.arguments)
            .env("STREAM_PATH", &item.path)
            .env(
                "STREAM_START_OFFSET",
                batch.start_offset.as_ref().map_or("", StreamOffset::as_str),
            )
            .env("STREAM_NEXT_OFFSET", batch.next_offset.as_str())
            .env("STREAM_ATTEMPT", item.attempt.to_string())
            .env("STREAM_RETRY_FILE", retry_file.path().unwrap_or(Path::new("")));
        match ProcessGroup::start(&mut command, &self.watchdog) {
            Ok(group) => Ok(group),
            Err(error) if is_temporary(&error) => Err(self.io_error(error).into()),
            Err(error) => {
                let why = format!("cannot start `{}`: {error}", self.program);
                self.end.send_replace(Some(End::CannotStart(why)));
                Err(Unfinished.into())
            }
        }
    }

    /// Waits for the time limit of a command.
    async fn timed_out(&self) -> CommandError {
        let Some(limit) = self.timeout else { return pending().await };
        sleep(limit).await;
        CommandError::TimedOut { program: self.program.to_owned(), limit }
    }

    fn io_error(&self, error: io::Error) -> CommandError {
        CommandError::Io { program: self.program.to_owned(), error }
    }

    /// Whether a status says how the job has gone. The worker's signal may have reached the command
    /// too, which may then exit with 0 although its work is not done.
    fn is_result(&self, status: ExitStatus) -> bool {
        !self.is_signalled() || !(self.grace.is_zero() || is_killed(status))
    }

    fn is_signalled(&self) -> bool {
        self.is_signalled.load(Ordering::SeqCst)
    }

    /// Waits until the worker must take nothing new.
    pub(super) async fn stopped(&self) {
        tokio::select! {
            () = self.signal.clone() => {}
            () = self.ended() => {}
        }
    }

    /// Waits for a signal and for the grace, and then ends the running commands.
    pub(super) async fn end_commands_after_grace(&self) -> Infallible {
        self.signal.clone().await;
        if !self.grace.is_zero() && self.running.get() > 0 {
            let grace = async {
                let commands = counted(self.running.get(), "command");
                let time = humantime::format_duration(self.grace);
                note(format_args!("waiting up to {time} for {commands}; Ctrl-C ends the wait"));
                sleep(self.grace).await;
            };
            // In this order, so that the signal counts as soon as the note has announced it.
            tokio::select! {
                biased;
                () = interrupted() => {}
                () = grace => {}
            }
        }
        self.end.send_modify(|end| _ = end.get_or_insert(End::GraceIsOver));
        pending().await
    }

    async fn ended(&self) {
        // Cannot fail, because `self` contains the sender.
        let _ = self.end.subscribe().wait_for(Option::is_some).await;
    }

    /// The reason why the command cannot be started, if that has stopped the worker.
    pub(super) fn start_failure(&self) -> Option<String> {
        match self.end.borrow().clone() {
            Some(End::CannotStart(why)) => Some(why),
            Some(End::GraceIsOver) | None => None,
        }
    }
}

/// Whether a signal has ended a command. Shells and the JVM exit with 128 plus its number.
fn is_killed(status: ExitStatus) -> bool {
    status.code().is_none_or(|code| [SIGINT, SIGTERM].contains(&(code - 128)))
}

/// Whether a command that could not be started may start later.
fn is_temporary(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::WouldBlock | ErrorKind::OutOfMemory | ErrorKind::ExecutableFileBusy
    )
}
