//! `sub work`: runs a command for each batch of data.

use std::io::{self, IsTerminal};
use std::process::{ExitStatus, Stdio};

use streamkeeper_client::subscriptions::{WorkItem, WorkerExit};
use streamkeeper_client::{Client, DataBatch};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::watch;

use crate::remote::nearest::or_other_url;
use crate::terminal::exit::Failure;
use crate::terminal::output::note;
use crate::terminal::{interrupted, terminated};

/// Works until Ctrl-C or SIGTERM, or until the command cannot be started.
pub(super) async fn run(
    client: &Client,
    id: &str,
    worker: String,
    command: &[String],
) -> Result<(), Failure> {
    if io::stderr().is_terminal() {
        note("waiting for data; Ctrl-C ends the worker");
    }
    let (not_started, cannot_start) = watch::channel(None);
    let mut reported = None;
    let work = async |item: &WorkItem, batch: &DataBatch| {
        let done = process(command, item, batch).await;
        match &done {
            Err(CommandError::NotStarted(why)) => {
                not_started.send_replace(Some(why.clone()));
            }
            Err(error) => report_once(&mut reported, failed_on(item, error)),
            Ok(()) => reported = None,
        }
        Ok(done?)
    };
    let mut failed = cannot_start.clone();
    let stop = async {
        tokio::select! {
            _ = failed.wait_for(Option::is_some) => {}
            () = interrupted() => {}
            () = terminated() => {}
        }
    };
    let exit = client.subscription(id).worker(worker).run_until(work, stop).await;
    let why = cannot_start.borrow().clone();
    match (exit, why) {
        (_, Some(why)) => Err(Failure::usage(why)),
        (WorkerExit::Stopped, None) => Ok(()),
        (exit, None) => or_other_url(client, Err(exit)).await,
    }
}

/// The reason why a batch was not processed.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    /// The command cannot be started, so no batch can be processed.
    #[error("{0}")]
    NotStarted(String),
    #[error("`{program}` ended with {status}")]
    Failed { program: String, status: ExitStatus },
    #[error("`{program}`: {error}")]
    Lost { program: String, error: std::io::Error },
}

/// The message about a command that has failed and runs again.
fn failed_on(item: &WorkItem, error: &CommandError) -> String {
    format!("{}: {error}; it runs again with the same data until it succeeds", item.path)
}

/// Prints a message unless it is the last one again.
fn report_once(last: &mut Option<String>, message: String) {
    if last.as_ref() != Some(&message) {
        note(&message);
        *last = Some(message);
    }
}

async fn process(
    command: &[String],
    item: &WorkItem,
    batch: &DataBatch,
) -> Result<(), CommandError> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let mut child = Command::new(program)
        .args(arguments)
        .env("STREAM_PATH", &item.path)
        .env("STREAM_NEXT_OFFSET", batch.next_offset.as_str())
        .stdin(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| CommandError::NotStarted(format!("cannot start `{program}`: {error}")))?;
    if let Some(mut input) = child.stdin.take() {
        // A command may ignore its input. Only its exit code counts.
        let _ = input.write_all(&batch.data).await;
    }
    let program = program.clone();
    match child.wait().await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(CommandError::Failed { program, status }),
        Err(error) => Err(CommandError::Lost { program, error }),
    }
}
