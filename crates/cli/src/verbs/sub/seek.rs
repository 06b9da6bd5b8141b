//! `sub retry` and `sub skip`. Both name the cursor that they have seen, so the server refuses them
//! if a worker has moved it meanwhile.

use clap::Args;
use serde_json::json;
use streamkeeper_client::{
    Client, ReadError, RequestError, Stream, StreamOffset, Subscription, SubscriptionError,
};

use crate::messages::items::{Item, Items, Split, is_json};
use crate::messages::position::PAGE_SIZE;
use crate::messages::printer::{Form, Printer};
use crate::remote::connection::{Connection, Format};
use crate::remote::nearest::or_other_url;
use crate::terminal::exit::{Code, Failure, Outcome};
use crate::terminal::notes::{for_shell, note};
use crate::terminal::output::Output;
use crate::verbs::manage::print_object;

/// A pending stream of a subscription.
#[derive(Debug, Args)]
pub(super) struct Selection {
    /// Name of the subscription
    id: String,
    /// Path of the stream, or its URL
    stream: String,
    /// Act only if the stream still waits at this offset, which `sub show` prints. Default: the
    /// offset at which it waits now
    #[arg(long, value_name = "OFFSET")]
    at: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

/// The position at which a stream waits.
struct Cursor {
    client: Client,
    subscription: Subscription,
    path: String,
    offset: StreamOffset,
}

/// The data after a cursor.
struct Next {
    /// `None` if the data was trimmed.
    message: Option<Item>,
    end: StreamOffset,
}

impl Selection {
    pub(super) async fn retry(self) -> Result<(), Failure> {
        let cursor = self.cursor().await?;
        let Cursor { subscription, path, offset, .. } = &cursor;
        let retried = subscription.seek(path, offset, offset).await;
        retried.map_err(|error| cursor.failed_retry(cursor.explain(error)))?;
        match self.connection.output {
            Format::Text => note(format_args!("retrying: {path} at {offset}")),
            Format::Json => {
                print_object(
                    &json!({ "path": path, "ackedOffset": offset.as_str() }),
                    Format::Json,
                )?;
            }
        }
        Ok(())
    }

    pub(super) async fn skip(self, force: bool) -> Result<(), Failure> {
        let cursor = self.cursor().await?;
        let Next { message, end } = cursor.next().await.map_err(unchanged)?;
        let Cursor { subscription, path, offset, .. } = &cursor;
        if !force {
            // A script that keeps the output must not take a refused message for a skipped one.
            let checked = subscription.check_seek(path, offset, &end).await;
            checked.map_err(|error| unchanged(cursor.explain(error)))?;
        }
        // A cursor cannot move back, so it passes only what has been printed.
        match &message {
            Some(message) => {
                print(path, message, self.connection.output).map_err(not_printed)?;
            }
            None => note("there is no message to print, because the next data was trimmed"),
        }
        let skipped = if force {
            subscription.force_seek(path, offset, &end).await
        } else {
            subscription.seek(path, offset, &end).await
        };
        skipped.map_err(|error| cursor.failed_skip(cursor.explain(error)))?;
        note(format_args!("skipped: {path} from {offset} to {end}"));
        Ok(())
    }

    async fn cursor(&self) -> Result<Cursor, Failure> {
        let client = self.connection.client()?;
        let path = self.connection.path(&client, &self.stream)?;
        let subscription = client.subscription(&self.id);
        let listed = subscription.backlog().stream(&path).page().await;
        let mut listed = or_other_url(&client, listed).await.map_err(unchanged)?;
        let Some(entry) = listed.streams.pop() else {
            return Err(refused(&self.id, format!("{path} has no pending work in {}", self.id)));
        };
        let offset = entry.acked_offset;
        if let Some(at) = self.at.as_deref().filter(|at| *at != offset.as_str()) {
            return Err(refused(&self.id, format!("{path} waits at {offset}, and --at is {at}")));
        }
        Ok(Cursor { client, subscription, path, offset })
    }
}

impl Cursor {
    /// Reads the message at the cursor.
    async fn next(&self) -> Result<Next, Failure> {
        let stream = self.client.stream(&self.path).with_parameter(PAGE_SIZE, "1");
        let batch = match stream.read(self.offset.clone()).await {
            Ok(batch) => batch,
            Err(ReadError::Gone { earliest, .. }) => {
                return Ok(Next { message: None, end: earliest });
            }
            Err(error) => return Err(error.into()),
        };
        let has_values = is_json(&stream.head().await?.content_type);
        if !has_values {
            check_page_size(self.client.stream(&self.path)).await?;
        }
        let split = if has_values { Split::Values } else { Split::Batches };
        let end = batch.next_offset;
        let items = Items::new(split, false, None).push(&batch.data, Some(&end))?;
        match <[Item; 1]>::try_from(items) {
            Ok([message]) => Ok(Next { message: Some(message), end }),
            Err(items) => Err(Failure::general(format!(
                "{}: a read of one message at {} has returned {}",
                stream.url(),
                self.offset,
                items.len()
            ))
            .then("A proxy must pass the query on")),
        }
    }

    fn explain(&self, error: SubscriptionError) -> Failure {
        let Self { subscription, path, offset, .. } = self;
        let reason = match error {
            SubscriptionError::Conflict { code: Some(code), .. } if code == "cursor_moved" => {
                format!("{path}: the cursor has moved from {offset} meanwhile")
            }
            SubscriptionError::Conflict { detail, .. } => format!("{path}: {detail}"),
            SubscriptionError::NoPendingWork { .. } => format!("{path} is no longer pending"),
            error => return error.into(),
        };
        refused(subscription.id(), reason)
    }

    /// A retry leaves the cursor where it is, so `--at` cannot prevent a second one.
    fn failed_retry(&self, failure: Failure) -> Failure {
        if !failure.may_have_changed() {
            return failure;
        }
        let id = for_shell(self.subscription.id());
        failure
            .then("A repeat aborts the attempt that this command may have started")
            .then(format!("`streamkeeper sub show {id}` shows whether the stream is running"))
    }

    /// The output already contains the message, so the failure must say what became of it.
    fn failed_skip(&self, failure: Failure) -> Failure {
        if !failure.may_have_changed() {
            return failure.after("not skipped");
        }
        failure.after("possibly skipped").then(format!(
            "Repeat the command with --at {}. It then skips the same message, or exits with 4 if \
             the stream has moved past it",
            self.offset
        ))
    }
}

/// Fails if `page-size` does not reach the server, which refuses a size of 0. Only in JSON does a
/// page itself show how many messages it contains.
async fn check_page_size(stream: Stream) -> Result<(), Failure> {
    let url = stream.url().to_owned();
    match stream.with_parameter(PAGE_SIZE, "0").read("now").await {
        Err(ReadError::Request(RequestError::Server { code: Some(code), .. }))
            if code == "invalid_page_size" =>
        {
            Ok(())
        }
        Err(error) => Err(error.into()),
        Ok(_) => Err(Failure::general(format!(
            "{url}: the parameter {PAGE_SIZE} is ignored, so the end of the message is unknown"
        ))
        .then("A proxy must pass the query on")),
    }
}

/// Unlike other commands, this one also reports a closed pipe, because its job remains undone.
fn not_printed(failure: Failure) -> Failure {
    let failure =
        if failure.is_quiet() { Failure::general("standard output is closed") } else { failure };
    unchanged(failure.after("not skipped"))
}

fn print(path: &str, message: &Item, format: Format) -> Result<(), Failure> {
    let form = if format == Format::Json { Form::Object } else { Form::Plain };
    let mut printer = Printer::new(Output::stdout(), form, false);
    if format == Format::Text && !message.is_json {
        // Unlike `read`, which prints such data unescaped: the operator has not chosen this message.
        printer.out.text(&message.data)?;
    } else {
        printer.print(path, message)?;
    }
    printer.out.finish()
}

fn refused(id: &str, reason: String) -> Failure {
    let next = format!("`streamkeeper sub show {}` shows the pending streams", for_shell(id));
    unchanged(Failure::new(Code::Conflict, reason)).then(next)
}

fn unchanged(failure: Failure) -> Failure {
    failure.with_outcome(Some(Outcome::Unchanged))
}
