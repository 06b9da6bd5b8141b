//! `sub work`: runs a command for each batch of data.

use std::future::pending;
use std::io::{self, ErrorKind, IsTerminal};
use std::num::NonZeroUsize;
use std::process::ExitStatus;
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use streamkeeper_client::subscriptions::{WorkItem, WorkerEvent, WorkerExit};
use streamkeeper_client::{
    DataBatch, RequestError, StreamOffset, Subscription, SubscriptionError, Worker,
};
use tokio::process::Command;
use tokio::sync::{RwLock, watch};
use tokio::time::timeout;

use super::process_group::{ProcessGroup, Watchdog};
use crate::remote::connection::Connection;
use crate::remote::nearest::or_other_url;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::{interrupted, terminated};

/// Wait for work, and run a command for each batch of data
///
/// The command receives the data on standard input. STREAM_PATH contains the stream's name, and
/// STREAM_START_OFFSET and STREAM_NEXT_OFFSET the offsets before and after the data. If the
/// command exits with 0, the data is acknowledged. Otherwise other streams continue, and the
/// command runs again after 1 s to 60 s, here or at another worker. It then receives the data
/// from the same start offset. STREAM_ATTEMPT is 1, plus the failures and crashes at that offset.
///
/// Any number of workers can share a subscription. Each stream is handled in order, by one worker
/// at a time.
///
/// At Ctrl-C or SIGTERM, the worker takes nothing new. After --grace, it sends SIGTERM to the
/// command and its child processes, kills them after 5 s, and returns the work without
/// acknowledging it. They are killed at once if the worker dies or loses its lease, and so are the
/// children of a failed command. The background processes of a successful command continue, even
/// after the worker has ended.
///
/// The command runs in its own process group, so it cannot read from the terminal. It also
/// continues if you suspend the worker with Ctrl-Z or SIGSTOP. Once the lease ends, another
/// worker can then run the same job at the same time.
#[derive(Debug, Args)]
pub(super) struct Work {
    /// Name of the subscription
    id: String,
    /// Name of this worker
    #[arg(long, value_name = "NAME", default_value = "streamkeeper-cli")]
    worker: String,
    /// Number of streams for which the command runs at the same time. The batches of one
    /// stream always run in order
    #[arg(long, value_name = "COUNT", default_value = "1")]
    concurrency: NonZeroUsize,
    /// Pass one message in each batch. Otherwise a repeated batch can also contain newer data
    #[arg(long)]
    single: bool,
    /// Maximum size of a batch, unless one message is larger. Default: 64KiB
    #[arg(long, value_name = "SIZE", conflicts_with = "single")]
    page_size: Option<ByteSize>,
    /// Time for which running commands may continue after Ctrl-C or SIGTERM
    #[arg(long, value_name = "TIME", default_value = "0s")]
    grace: humantime::Duration,
    /// Time after which this worker's streams go to other workers if it is silent. Default: the
    /// subscription's
    #[arg(long, value_name = "TIME")]
    lease: Option<humantime::Duration>,
    /// Work only while no other worker does, and the reverse
    #[arg(long)]
    exclusive: bool,
    #[command(flatten)]
    connection: Connection,
    /// The command and its arguments. It receives the data on standard input, and the variables
    /// STREAM_PATH, STREAM_START_OFFSET, STREAM_NEXT_OFFSET and STREAM_ATTEMPT
    #[arg(
        required = true,
        trailing_var_arg = true,
        value_name = "COMMAND",
        help_heading = None::<&str>
    )]
    command: Vec<String>,
}

impl Work {
    /// Works until Ctrl-C or SIGTERM, or until the command cannot be started.
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Some((program, arguments)) = self.command.split_first() else { return Ok(()) };
        let client = self.connection.worker_client()?;
        let subscription = client.subscription(&self.id);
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
        let handle =
            async |item: &WorkItem, batch: &DataBatch| Ok(runner.handle(item, batch).await?);
        let worker = self.worker(&subscription);
        let grace = runner.end_commands_after(*self.grace);
        let exit = worker.run_with_grace(self.concurrency, handle, runner.stopped(), grace).await;
        let stop = runner.stop.borrow().clone();
        match (exit, stop) {
            (_, Some(Stop::CannotStart(why))) => Err(Failure::usage(why)),
            (WorkerExit::Stopped, _) => Ok(()),
            (exit, _) => or_other_url(&client, Err(exit)).await,
        }
    }

    fn worker(&self, subscription: &Subscription) -> Worker {
        let mut worker = subscription.worker(&self.worker).on_event(report);
        if self.single {
            worker = worker.single();
        }
        if let Some(ByteSize(bytes)) = self.page_size {
            worker = worker.page_size(bytes.try_into().unwrap_or(usize::MAX));
        }
        if let Some(lease) = self.lease {
            worker = worker.lease(*lease);
        }
        if self.exclusive {
            worker = worker.exclusive();
        }
        worker
    }
}

/// The reason why the running commands must end.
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
            .env("STREAM_NEXT_OFFSET", batch.next_offset.as_str())
            .env("STREAM_ATTEMPT", item.attempt.to_string());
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

    /// Waits until the worker must take nothing new.
    async fn stopped(&self) {
        tokio::select! {
            () = self.stop_requested() => {}
            () = interrupted() => {}
            () = terminated() => {}
        }
    }

    /// Ends the commands that outlast the grace, and waits for them. Until then, the worker keeps
    /// their holds.
    async fn end_commands_after(&self, grace: Duration) {
        if timeout(grace, self.stop_requested()).await.is_err() {
            self.stop.send_replace(Some(Stop::Signal));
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
