//! `sub work`: runs a command for each batch of data.

use std::future::pending;
use std::io::{self, ErrorKind, IsTerminal};
use std::num::NonZeroUsize;
use std::process::ExitStatus;

use streamkeeper_client::subscriptions::{WorkItem, WorkerEvent, WorkerExit};
use streamkeeper_client::{Client, DataBatch, RequestError, StreamOffset, SubscriptionError};
use tokio::process::Command;
use tokio::sync::{RwLock, watch};

use super::process_group::{ProcessGroup, Watchdog};
use crate::remote::nearest::or_other_url;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::{interrupted, terminated};

/// Works until Ctrl-C or SIGTERM, or until the command cannot be started.
pub(super) async fn run(
    client: &Client,
    id: &str,
    worker: String,
    concurrency: NonZeroUsize,
    command: &[String],
) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let subscription = client.subscription(id);
    // A worker outlasts any outage, but a wrong URL must not look like one for ever.
    if let Err(SubscriptionError::Request(error)) = subscription.get().await
        && matches!(&error, RequestError::Network { source, .. } if source.is_from_proxy())
    {
        return Err(error.into());
    }
    if io::stderr().is_terminal() {
        note("waiting for data; Ctrl-C ends the worker");
    }
    let runner = CommandRunner {
        program,
        arguments,
        watchdog: Watchdog::start(),
        stop: watch::Sender::new(None),
        running: RwLock::new(()),
    };
    let worker = subscription.worker(worker).on_event(report);
    let handle = async |item: &WorkItem, batch: &DataBatch| Ok(runner.handle(item, batch).await?);
    let exit = worker.run_concurrently(concurrency, handle, runner.stopped()).await;
    let stop = runner.stop.borrow().clone();
    match (exit, stop) {
        (_, Some(Stop::CannotStart(why))) => Err(Failure::usage(why)),
        (WorkerExit::Stopped, _) => Ok(()),
        (exit, _) => or_other_url(client, Err(exit)).await,
    }
}

/// The reason why the worker stops.
#[derive(Debug, Clone)]
enum Stop {
    Signal,
    /// The command cannot be started, so no batch can be processed.
    CannotStart(String),
}

/// The reason why a batch was not processed.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("`{program}` ended with {status}")]
    Failed { program: String, status: ExitStatus },
    #[error("`{program}`: {error}")]
    Io { program: String, error: io::Error },
}

/// Runs the command for each batch, and ends it when the worker stops.
struct CommandRunner<'a> {
    program: &'a str,
    arguments: &'a [String],
    watchdog: Watchdog,
    stop: watch::Sender<Option<Stop>>,
    /// Locked for reading while processes of the command are running.
    running: RwLock<()>,
}

impl CommandRunner<'_> {
    /// Processes a batch. Never returns if the worker stops first, so that the batch counts neither
    /// as done nor as failed.
    async fn handle(&self, item: &WorkItem, batch: &DataBatch) -> Result<(), CommandError> {
        let Some(ended) = self.run_command(item, batch).await else { return pending().await };
        let program = self.program.to_owned();
        match ended {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(CommandError::Failed { program, status }),
            Err(error) => Err(CommandError::Io { program, error }),
        }
    }

    /// Runs the command once; `None` if the worker stops.
    async fn run_command(
        &self,
        item: &WorkItem,
        batch: &DataBatch,
    ) -> Option<io::Result<ExitStatus>> {
        let _running = self.running.read().await;
        if self.stop.borrow().is_some() {
            return None;
        }
        let mut command = Command::new(self.program);
        command
            .args(self.arguments)
            .env("STREAM_PATH", &item.path)
            .env(
                "STREAM_START_OFFSET",
                batch.start_offset.as_ref().map_or("", StreamOffset::as_str),
            )
            .env("STREAM_NEXT_OFFSET", batch.next_offset.as_str());
        let mut group = match ProcessGroup::start(&mut command, &self.watchdog) {
            Ok(group) => group,
            Err(error) if is_temporary(&error) => return Some(Err(error)),
            Err(error) => {
                let why = format!("cannot start `{}`: {error}", self.program);
                self.stop.send_replace(Some(Stop::CannotStart(why)));
                return None;
            }
        };
        tokio::select! {
            biased;
            ended = group.run(&batch.data) => return Some(ended),
            () = self.stop_requested() => {}
        }
        // A command that handles SIGTERM may exit with 0 although its work is not done.
        group.terminate().await;
        None
    }

    /// Waits until the worker must stop and its command has ended. Until then, the worker keeps its
    /// lease.
    async fn stopped(&self) {
        tokio::select! {
            () = self.stop_requested() => {}
            () = interrupted() => drop(self.stop.send_replace(Some(Stop::Signal))),
            () = terminated() => drop(self.stop.send_replace(Some(Stop::Signal))),
        }
        drop(self.running.write().await);
    }

    async fn stop_requested(&self) {
        // Cannot fail, because `self` contains the sender.
        let _ = self.stop.subscribe().wait_for(Option::is_some).await;
    }
}

/// Whether a command that could not be started may start later.
fn is_temporary(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::WouldBlock | ErrorKind::OutOfMemory | ErrorKind::ExecutableFileBusy
    )
}

fn report(event: &WorkerEvent) {
    match event {
        WorkerEvent::Failed { path, error, pause, .. } if error.is::<CommandError>() => {
            note(format_args!("{path}: {error}; it runs again in {pause:?}"));
        }
        _ => note(event),
    }
}
