//! `sub work`: runs a command for each batch of data.

mod retry_file;
mod runner;

use std::io::{self, IsTerminal};
use std::num::NonZeroUsize;
use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, ValueEnum};
use streamkeeper_client::subscriptions::{WorkItem, WorkerEvent, WorkerExit};
use streamkeeper_client::{DataBatch, RequestError, Subscription, SubscriptionError, Worker};

use self::runner::{CommandError, CommandRunner};
use crate::remote::connection::Connection;
use crate::remote::nearest::or_other_url;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Wait for work, and run a command for each batch of data
///
/// The command receives the data on standard input. STREAM_PATH contains the stream's name, and
/// STREAM_START_OFFSET and STREAM_NEXT_OFFSET the offsets before and after the data. If the
/// command exits with 0, the data is acknowledged. Otherwise other streams continue, and the
/// command runs again after 1 s to 60 s, here or at another worker. It then receives the data
/// from the same start offset. STREAM_ATTEMPT is 1, plus the failures and crashes at that offset.
///
/// To receive the data again later, the command writes a time of at most a day into the file that
/// STREAM_RETRY_FILE names, and exits with 75: `echo 10m > "$STREAM_RETRY_FILE"; exit 75`. That
/// counts as no failure, and the stream's later data waits too. Without a time, 75 is a failure.
///
/// Any number of workers can share a subscription. Each stream is handled in order, by one worker
/// at a time.
///
/// At Ctrl-C or SIGTERM, the worker takes nothing new. After --grace, or at a second Ctrl-C, it
/// sends SIGTERM to the command and its child processes, kills them after 5 s, and returns the work
/// without acknowledging it. They are killed at once if the worker dies or loses its lease, and so
/// are the children of a failed command. The background processes of a successful command continue,
/// even after the worker has ended.
///
/// Without --grace, no result counts after the signal. During the grace, the status 0 acknowledges
/// the data, and the work of a command that a signal has killed is returned. So if you use --grace
/// with systemd, set KillMode=mixed. Otherwise systemd also sends SIGTERM to the command, which may
/// then exit with 0 although it has not finished.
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
    ///
    /// A stream that is not JSON then fails, because writers join many lines into one message. To
    /// receive each such request as one batch, pass --single=request.
    #[arg(
        long,
        value_name = "UNIT",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "message"
    )]
    single: Option<Single>,
    /// Maximum size of a batch, unless one message is larger. Text continues to the end of its last
    /// line, for up to 1MiB. Default: 64KiB
    #[arg(long, value_name = "SIZE", conflicts_with = "single")]
    page_size: Option<ByteSize>,
    /// Time for which running commands may continue after Ctrl-C or SIGTERM
    #[arg(long, value_name = "TIME", default_value = "0s")]
    grace: humantime::Duration,
    /// Time limit of one run of the command. Default: none
    ///
    /// After that time, the command and its child processes receive SIGTERM, and are killed 5 s
    /// later. The run counts as a failure, whatever its exit status.
    #[arg(long, value_name = "TIME")]
    timeout: Option<humantime::Duration>,
    /// Time after which this worker's streams go to other workers if it is silent. Default: the
    /// subscription's
    #[arg(long, value_name = "TIME")]
    lease: Option<humantime::Duration>,
    /// Work only while no other worker does, and the reverse
    #[arg(long)]
    exclusive: bool,
    /// Exit when no stream is ready or running, or with 1 after the first failure
    ///
    /// The worker does not wait for streams that are deferred, or that pause after an earlier
    /// failure. After a failure, it lets the other running commands finish.
    #[arg(long)]
    until_idle: bool,
    #[command(flatten)]
    connection: Connection,
    /// The command and its arguments. It receives the data on standard input, and the variables
    /// STREAM_PATH, STREAM_START_OFFSET, STREAM_NEXT_OFFSET, STREAM_ATTEMPT and STREAM_RETRY_FILE
    #[arg(
        required = true,
        trailing_var_arg = true,
        value_name = "COMMAND",
        help_heading = None::<&str>
    )]
    command: Vec<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Single {
    /// One message of a JSON stream
    Message,
    /// The same, or all that one request has appended to another stream
    Request,
}

impl Work {
    /// Works until Ctrl-C or SIGTERM, until the command cannot be started, or as `--until-idle` says.
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Some((program, arguments)) = self.command.split_first() else { return Ok(()) };
        let timeout = self.timeout.map(Duration::from);
        if timeout == Some(Duration::ZERO) {
            return Err(Failure::usage("--timeout must be above zero. For no limit, omit it"));
        }
        let client = self.connection.worker_client()?;
        let subscription = client.subscription(&self.id);
        // A worker outlasts any outage, but a wrong URL must not look like one for ever.
        if let Err(SubscriptionError::Request(error)) = subscription.get().await
            && matches!(&error, RequestError::Network { source, .. } if source.is_from_proxy())
        {
            return Err(error.into());
        }
        if io::stderr().is_terminal() && !self.until_idle {
            note("waiting for data; Ctrl-C ends the worker");
        }
        let runner = CommandRunner::new(program, arguments, *self.grace, timeout)?;
        let handle = async |item: &WorkItem, batch: &DataBatch| runner.handle(item, batch).await;
        // The runner ends the commands, and the worker keeps their holds until they have ended.
        let worker = self.worker(&subscription).grace(Duration::MAX);
        let exit = tokio::select! {
            biased;
            never = runner.end_commands_after_grace() => match never {},
            exit = worker.run_concurrently(self.concurrency, handle, runner.stopped()) => exit,
        };
        match (exit, runner.start_failure()) {
            (_, Some(why)) => Err(Failure::usage(why)),
            (WorkerExit::Stopped | WorkerExit::Idle, _) => Ok(()),
            (WorkerExit::Failed { path, .. }, _) => {
                Err(Failure::general(format!("stopped, because a batch of {path} has failed")))
            }
            (exit, _) => or_other_url(&client, Err(exit)).await,
        }
    }

    fn worker(&self, subscription: &Subscription) -> Worker {
        let until_idle = self.until_idle;
        let mut worker =
            subscription.worker(&self.worker).on_event(move |event| report(event, until_idle));
        worker = match self.single {
            Some(Single::Message) => worker.single(),
            Some(Single::Request) => worker.single_request(),
            None => worker,
        };
        if let Some(ByteSize(bytes)) = self.page_size {
            worker = worker.page_size(bytes.try_into().unwrap_or(usize::MAX));
        }
        if let Some(lease) = self.lease {
            worker = worker.lease(*lease);
        }
        if self.exclusive {
            worker = worker.exclusive();
        }
        if until_idle {
            worker = worker.until_idle();
        }
        worker
    }
}

fn report(event: &WorkerEvent, stops_at_failure: bool) {
    match event {
        WorkerEvent::Failed { path, error, .. } if stops_at_failure => {
            note(format_args!("{path}: {error}"));
        }
        WorkerEvent::Failed { path, error, pause, .. } if error.is::<CommandError>() => {
            note(format_args!("{path}: {error}; it runs again in {pause:?}"));
        }
        _ => note(event),
    }
}
