//! `trim`: deletes the oldest messages of a stream.

use clap::Args;
use serde_json::json;
use streamkeeper_client::{Client, RequestError, Stream, StreamError, StreamOffset, Trimmed};

use super::manage::print_object;
use crate::messages::items::has_lines;
use crate::messages::position;
use crate::remote::binding::Binding;
use crate::remote::connection::{Connection, Format};
use crate::remote::explain::POSITIONS;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Delete the oldest messages of a stream
///
/// The remaining messages keep their offsets, and the stream still exists even if it becomes empty.
/// The lines that one request appended to a text stream are deleted together, or not at all.
#[derive(Debug, Args)]
pub(crate) struct Trim {
    /// Path of the stream, or its URL
    stream: String,

    /// Position of the first message to keep: an offset, `now-50` (keeps the last 50 messages, or
    /// lines of text), `now` (keeps none), `message:50` or `@TIME`
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    before: String,

    #[command(flatten)]
    binding: Binding,

    #[command(flatten)]
    connection: Connection,
}

impl Trim {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, path) = self.connection.locate(&self.stream)?;
        let stream = self.binding.apply(client.stream(&path)).await?;
        let first_kept = first_kept(&client, &stream, &self.before).await?;
        let trimmed = stream.trim(first_kept).await.map_err(|error| explained(error, &self.before));
        let trimmed = or_nearest(&client, &path, trimmed).await?;
        report(&stream, &trimmed, self.connection.output)
    }
}

/// The position from which messages are kept. `now-5` means lines in a text stream, as for `read`.
async fn first_kept(
    client: &Client,
    stream: &Stream,
    before: &str,
) -> Result<StreamOffset, Failure> {
    let Some(count) = position::before_now(before) else { return Ok(before.into()) };
    let found = or_nearest(client, stream.path(), stream.head().await).await?;
    if has_lines(&found.content_type) && found.has_extension(position::PAGE_SIZE) {
        position::of_last(stream, count, position::Unit::Lines).await
    } else {
        Ok(before.into())
    }
}

/// Adds the next step for a wrong position, and for a server without the extension.
fn explained(error: StreamError, before: &str) -> Failure {
    match error {
        StreamError::Request(RequestError::Server { code: Some(code), .. })
            if code == "invalid_offset" =>
        {
            Failure::usage(format!("--before {before}: {POSITIONS}. Nothing was deleted."))
        }
        StreamError::Request(RequestError::Server { code: Some(code), .. })
            if code == "no_message" =>
        {
            Failure::usage(format!(
                "--before {before} is after the end of the stream. Nothing was deleted. --before now deletes all messages."
            ))
        }
        StreamError::Request(RequestError::Server { context, status, .. })
            if status.as_u16() == 405 =>
        {
            Failure::general(format!(
                "{}: this server cannot delete the oldest messages (405). Nothing was deleted. `streamkeeper delete` deletes the whole stream.",
                context.url
            ))
        }
        error => error.into(),
    }
}

fn report(stream: &Stream, trimmed: &Trimmed, format: Format) -> Result<(), Failure> {
    let earliest = &trimmed.earliest_offset;
    if format == Format::Json {
        let value = json!({
            "url": stream.url(), "messages": trimmed.messages, "bytes": trimmed.bytes,
            "earliestOffset": earliest.as_str(), "nextOffset": trimmed.next_offset.as_str(),
        });
        return print_object(&value, format);
    }
    let url = stream.url();
    let size = bytesize::ByteSize(trimmed.bytes);
    note(match trimmed.messages {
        0 => format!(
            "nothing to delete: {url} begins at {earliest}. Only whole messages are deleted, and one may have many lines"
        ),
        1 => format!("deleted: 1 message ({size}) of {url}, before {earliest}"),
        count => format!("deleted: {count} messages ({size}) of {url}, before {earliest}"),
    });
    Ok(())
}
