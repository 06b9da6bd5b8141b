//! `erase`: replaces messages by blanks.

use clap::Args;
use serde_json::json;
use streamkeeper_client::{Erased, RequestError, Stream, StreamError};

use super::conditions::Conditions;
use super::connection::{Connection, Format};
use super::exit::Failure;
use super::manage::print_object;
use super::nearest::or_nearest;
use super::output::note;

/// Erase messages: overwrite them on the server's disk, also in forks
///
/// JSON becomes `null`, text spaces, and other data zeros. Offsets and message numbers stay.
/// The lines that one request appended to a text stream are one message.
#[derive(Debug, Args)]
pub(crate) struct Erase {
    /// Path of the stream, or its URL
    stream: String,

    /// Messages to erase: `message:7`, an offset at which one begins, `now-1` for the last, or a
    /// range without its end, such as `message:7..message:9`
    #[arg(value_name = "MESSAGE", required_unless_present = "conditions")]
    messages: Vec<String>,

    /// Erase the JSON messages that meet these conditions, such as 'user=ada'
    #[arg(long = "where", value_name = "CONDITIONS")]
    conditions: Option<Conditions>,

    #[command(flatten)]
    connection: Connection,
}

/// The range of all messages.
const ALL: &str = "-1..now";

/// Codes of errors whose details say what happened and what to do. All but the first are errors of
/// the command line.
const REFUSALS: [&str; 5] =
    ["erase_unsupported", "invalid_offset", "json_required", "message_inherited", "no_message"];

impl Erase {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, path) = self.connection.locate(&self.stream)?;
        let stream = client.stream(&path);
        let selected = self.conditions.map_or(stream.clone(), |only| only.select(&stream));
        let messages = if self.messages.is_empty() { vec![ALL.into()] } else { self.messages };
        let erased = selected.erase(messages).await.map_err(explained);
        let erased = or_nearest(&client, &path, erased).await?;
        report(&stream, erased, self.connection.output)
    }
}

/// Adds the next step for a wrong position, and for a server without the extension.
fn explained(error: StreamError) -> Failure {
    match error {
        StreamError::Request(RequestError::Server { code: Some(code), detail, .. })
            if code == "invalid_offset" && !detail.contains("erased") =>
        {
            Failure::usage(
                "name messages as message:7, message:7..message:9, now-1, or by their offsets. Nothing was erased.",
            )
        }
        StreamError::Request(RequestError::Server {
            context, code: Some(code), detail, ..
        }) if REFUSALS.contains(&code.as_str()) => {
            let message = format!("{}: {detail}", context.url);
            if code == REFUSALS[0] { Failure::general(message) } else { Failure::usage(message) }
        }
        StreamError::Request(RequestError::Server { context, status, .. })
            if status.as_u16() == 405 =>
        {
            Failure::general(format!(
                "{}: this server cannot erase messages (405). Nothing was erased. `streamkeeper delete` deletes the whole stream.",
                context.url
            ))
        }
        error => error.into(),
    }
}

fn report(stream: &Stream, erased: Erased, format: Format) -> Result<(), Failure> {
    let (url, size) = (stream.url(), bytesize::ByteSize(erased.bytes));
    if format == Format::Json {
        let value = json!({"url": url, "messages": erased.messages, "bytes": erased.bytes});
        return print_object(&value, format);
    }
    note(match erased.messages {
        0 => format!("nothing to erase: {url} has no such messages"),
        1 => format!("erased: 1 message ({size}) of {url}"),
        count => format!("erased: {count} messages ({size}) of {url}"),
    });
    Ok(())
}
