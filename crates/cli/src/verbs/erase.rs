//! `erase`: replaces messages by blanks.

use std::time::Duration;

use clap::Args;
use futures::{StreamExt, TryStreamExt};
use serde_json::json;
use streamkeeper_client::{
    Client, EraseProgress, Erased, ReadError, RequestError, Stream, StreamError,
};
use tokio::time::timeout;

use super::manage::print_object;
use crate::messages::conditions::Conditions;
use crate::messages::items::has_lines;
use crate::messages::position::PAGE_SIZE;
use crate::progress;
use crate::remote::binding::Binding;
use crate::remote::connection::{AT_ONCE, Connection, Format};
use crate::remote::explain::is_outage;
use crate::remote::folder::Folder;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::{Code, Failure};
use crate::terminal::notes::note;

/// Erase messages: overwrite them on the server's disk, also in forks
///
/// JSON becomes `null`, text spaces, and other data zeros. Offsets and message numbers stay.
/// Messages that were trimmed leave the disk, too. For a deleted stream, use --deleted; for
/// all deleted streams of an account, --deleted users/ada/.
///
/// The server rewrites files, which can take minutes. The command gives up on a silent server
/// within two minutes. With --retry-for TIME, it waits for one stream at most TIME or 30s, whichever
/// is longer. The server continues after the command has given up.
#[derive(Debug, Args)]
pub(crate) struct Erase {
    /// Path of the stream, or its URL
    #[arg(required_unless_present_any = ["prefix", "all_streams"])]
    stream: Option<String>,

    /// Messages to erase: `OFFSET-1` for one that `read` prints with this offset, `now-1` for the
    /// last, `message:7` by number, or a range without its end, such as `message:7..message:9`
    #[arg(value_name = "MESSAGE")]
    messages: Vec<String>,

    /// Erase the JSON messages that meet these conditions, such as 'user="ada"'
    #[arg(long = "where", value_name = "CONDITIONS")]
    conditions: Option<Conditions>,

    /// Erase all messages
    #[arg(long, conflicts_with = "messages")]
    all: bool,

    /// Erase only what cannot be read any more: the deleted and expired streams of this name, and
    /// trimmed messages. A name that ends with a slash also covers all names below it
    #[arg(long, conflicts_with_all = ["messages", "conditions", "all", "incarnation"])]
    deleted: bool,

    /// With --deleted: cover all names below a prefix such as users/ada/ or 'logs-*', also those
    /// that no stream has any more. Safe to interrupt and to repeat
    #[arg(long, requires = "deleted", conflicts_with_all = OF_ONE_STREAM)]
    prefix: Option<String>,

    /// With --deleted: cover all names
    #[arg(long, requires = "deleted", conflicts_with_all = OF_ONE_STREAM, conflicts_with = "prefix")]
    all_streams: bool,

    /// Erase a message even if it has several lines, because they were appended together
    #[arg(long)]
    all_lines: bool,

    #[command(flatten)]
    binding: Binding,

    #[command(flatten)]
    connection: Connection,
}

/// The arguments that apply to one stream only.
const OF_ONE_STREAM: [&str; 5] = ["stream", "conditions", "all", "all_lines", "incarnation"];

/// The range of all messages.
const ALL: &str = "-1..now";

/// The messages that cannot be read any more.
const DELETED: &str = "deleted";

/// The next step if the server refuses a position.
const POSITIONS: &str = "Name messages as OFFSET-1, now-1, message:7 or message:7..message:9";

/// Codes of errors whose details say what happened and what to do: those of the server's state, and
/// those of the command line.
const FAILURES: [&str; 2] = ["erase_unsupported", "kept_for_forks"];
const REFUSALS: [&str; 4] =
    ["json_required", "message_inherited", "message_too_short", "no_message"];

impl Erase {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Some(name) = &self.stream else {
            let (client, prefix) = self.locate_prefix()?;
            return self.erase_below(&client, &prefix).await;
        };
        if self.messages.is_empty() && self.conditions.is_none() && !self.all && !self.deleted {
            return Err(Failure::usage(
                "name the messages to erase, such as now-1 or message:7, or give --where 'user=\"ada\"', --all or --deleted",
            ));
        }
        let (client, path) = self.connection.locate(name)?;
        if self.deleted && path.contains('*') {
            return Err(Failure::usage(format!(
                "{name}: `*` is no wildcard in a name. Nothing was erased. To cover all names below \
                 users/ada/, pass users/ada/; for all that begin with a text, --prefix 'TEXT*'."
            )));
        }
        if self.deleted && path.ends_with('/') {
            return self.erase_below(&client, &path).await;
        }
        let stream = self.binding.apply(client.stream(&path)).await?;
        if !self.all_lines && !self.messages.is_empty() && is_text(&stream).await? {
            let reader = self.connection.concurrent(&client, AT_ONCE)?.stream(&path);
            let checks = self.messages.iter().map(|named| expect_single_lines(&reader, named));
            futures::stream::iter(checks).buffered(AT_ONCE).try_collect::<()>().await?;
        }
        let selected = self.conditions.map_or(stream.clone(), |only| only.select(&stream));
        let unnamed = if self.deleted { DELETED } else { ALL };
        let messages = if self.messages.is_empty() { vec![unnamed.into()] } else { self.messages };
        let is_deleted = messages == [DELETED];
        let erased = erase(&selected, messages, self.connection.long_timeout()).await;
        let erased = or_nearest(&client, &path, erased).await?;
        report(&stream, erased, is_deleted, self.connection.output)
    }

    /// The server, and the beginning of the names that --prefix or --all-streams covers.
    fn locate_prefix(&self) -> Result<(Client, String), Failure> {
        match &self.prefix {
            Some(prefix) => self.connection.locate_removal(prefix).map_err(|failure| {
                failure.then("Nothing was erased. To cover all names, pass --all-streams")
            }),
            None => Ok((self.connection.client()?, String::new())),
        }
    }

    /// Erases what is deleted under the names that begin with a prefix.
    async fn erase_below(&self, client: &Client, prefix: &str) -> Result<(), Failure> {
        let bar = progress::bytes();
        let show = |EraseProgress { done, total, .. }| progress::show(&bar, done, total);
        let folder = Folder::of(client, prefix);
        let erased = match &*folder.rest {
            "" => folder.client.erase_deleted_by_prefix(None, show).await,
            _ => client.erase_deleted_by_prefix(Some(prefix), show).await,
        };
        bar.finish_and_clear();
        let mut result = json!({"url": client.url(), "prefix": prefix});
        if let Some(warning) = erased.map_err(|error| explained(error.into()))?.warning {
            note(format_args!("warning: {}", warning.escape_debug()));
            result["warning"] = warning.into();
        }
        if self.connection.output == Format::Json {
            return print_object(&result, Format::Json);
        }
        note(format!("erased: all that was deleted below {}", client.stream(prefix).url()));
        Ok(())
    }
}

async fn erase(stream: &Stream, messages: Vec<String>, limit: Duration) -> Result<Erased, Failure> {
    match progress::with_time("erasing", timeout(limit, stream.erase(messages))).await {
        Ok(erased) => erased.map_err(explained),
        Err(_) => {
            let what = format!("{}: the erasure has not finished within {limit:?}", stream.url());
            Err(Failure::new(Code::Unavailable, what).then("Repeat it without --retry-for"))
        }
    }
}

/// Whether a stream is known to have lines. An erasure needs no permission to read.
async fn is_text(stream: &Stream) -> Result<bool, Failure> {
    match stream.head().await {
        Err(StreamError::Request(error)) if is_outage(&error) => Err(error.into()),
        found => Ok(found.is_ok_and(|found| has_lines(&found.content_type))),
    }
}

/// Refuses to erase more lines of a text stream than were named. `read` counts lines, but the
/// server counts appends.
async fn expect_single_lines(stream: &Stream, messages: &str) -> Result<(), Failure> {
    let (from, is_range) =
        messages.split_once("..").map_or((messages, false), |(from, _)| (from, true));
    let counted = from.rsplit_once('-').filter(|(end, _)| !end.is_empty());
    let (reader, count) = match counted.and_then(|(_, count)| count.parse().ok()) {
        Some(count) => (stream.clone(), count),
        None if is_range => return Ok(()),
        None => (stream.clone().with_parameter(PAGE_SIZE, "1"), 1),
    };
    // The erasure reports a wrong position.
    let page = match reader.read(from.trim_suffix("+1")).await {
        Err(ReadError::Request(error)) if is_outage(&error) => return Err(error.into()),
        Err(_) => return Ok(()),
        Ok(page) => page,
    };
    let lines = page.data.split_inclusive(|byte| *byte == b'\n').count();
    if lines <= count {
        Ok(())
    } else {
        Err(Failure::usage(format!(
            "{messages}: the lines that one request appended are one message, so this reaches {lines} lines. \
         Nothing was erased. --all-lines erases whole messages."
        )))
    }
}

/// Adds the next step for a refused position, and for a server without the extension.
fn explained(error: StreamError) -> Failure {
    match error {
        StreamError::Request(RequestError::Server { code: Some(code), detail, .. })
            if code == "invalid_offset" =>
        {
            Failure::usage(detail).then(POSITIONS)
        }
        StreamError::Request(RequestError::Server {
            context, code: Some(code), detail, ..
        }) if FAILURES.iter().chain(&REFUSALS).any(|known| *known == code) => {
            let message = format!("{}: {detail}", context.url);
            if FAILURES.contains(&code.as_str()) {
                Failure::general(message)
            } else {
                Failure::usage(message)
            }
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

fn report(
    stream: &Stream,
    erased: Erased,
    is_deleted: bool,
    format: Format,
) -> Result<(), Failure> {
    let url = stream.url();
    let size = bytesize::ByteSize(erased.bytes);
    if format == Format::Json {
        let value = json!({"url": url, "messages": erased.messages, "bytes": erased.bytes});
        return print_object(&value, format);
    }
    note(match erased.messages {
        0 if is_deleted => format!("erased: all that was deleted of {url}"),
        0 => format!("nothing to erase: {url} has no such messages"),
        1 => format!("erased: 1 message ({size}) of {url}"),
        count => format!("erased: {count} messages ({size}) of {url}"),
    });
    Ok(())
}
