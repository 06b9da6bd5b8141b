//! Verbs that are one request each: create, head, close, fork.

use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde_json::json;
use streamkeeper_client::{CreateError, Created, RetentionLimits, Stream};
use streamkeeper_server::{Clock, SystemClock, Timestamp};

use crate::messages::items::{has_lines, with_line_end};
use crate::messages::{offsets, position};
use crate::remote::binding::{self, Binding};
use crate::remote::connection::{Connection, Format};
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::{Code, Failure};
use crate::terminal::notes::{for_shell, note};
use crate::terminal::output::Output;

/// Options of a new stream
#[derive(Debug, Args)]
pub(super) struct NewStream {
    /// Idle time after which the stream expires, such as 1h; reads and writes reset it
    #[arg(long, value_name = "TIME")]
    ttl: Option<humantime::Duration>,

    /// Time at which the stream expires, as RFC 3339, such as 2030-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", conflicts_with = "ttl", value_parser = to_come)]
    expires_at: Option<String>,

    /// Maximum age of messages (if the server supports retention)
    #[arg(long, value_name = "TIME")]
    keep_for: Option<humantime::Duration>,

    /// Maximum number of messages to keep. In a text stream, each request is one message
    #[arg(long, value_name = "COUNT")]
    keep_messages: Option<u64>,

    /// Maximum bytes to keep, such as 10MiB
    #[arg(long, value_name = "SIZE")]
    keep_bytes: Option<bytesize::ByteSize>,

    /// Maximum size of the stream, such as 1GiB; more data is refused (if the server supports it)
    #[arg(long, value_name = "SIZE")]
    max_bytes: Option<bytesize::ByteSize>,
}

/// Refuses a time that has passed.
fn to_come(text: &str) -> Result<String, String> {
    match Timestamp::parse_rfc3339(text) {
        Ok(time) if time > SystemClock.now() => Ok(text.to_owned()),
        Ok(_) => Err("the time has passed, so the stream would expire immediately".to_owned()),
        Err(_) => Err("expected a time such as 2030-01-31T12:00:00Z".to_owned()),
    }
}

impl NewStream {
    fn apply(&self, mut create: streamkeeper_client::Create) -> streamkeeper_client::Create {
        if let Some(ttl) = self.ttl {
            create = create.ttl(*ttl);
        }
        if let Some(time) = &self.expires_at {
            create = create.expires_at(time);
        }
        if let Some(size) = self.max_bytes {
            create = create.max_bytes(size.as_u64());
        }
        create.retention(RetentionLimits {
            max_age: self.keep_for.map(Duration::from),
            max_messages: self.keep_messages,
            max_bytes: self.keep_bytes.map(|size| size.as_u64()),
        })
    }
}

/// Create a stream, or confirm that it exists with the same configuration
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Path of the stream, or its URL
    stream: String,

    /// Content type
    #[arg(long, short = 't', value_name = "TYPE", default_value = "text/plain")]
    content_type: String,

    /// Short for --content-type application/json
    #[arg(long, conflicts_with = "content_type")]
    json: bool,

    /// Create a JSON table that drops a row's old changes when later ones replace them. Changes are
    /// messages of the State Protocol, with type, key, value and headers.operation
    #[arg(long, conflicts_with_all = ["content_type", "keep_for", "keep_messages", "keep_bytes", "max_bytes"])]
    fold: bool,

    #[command(flatten)]
    new: NewStream,

    /// Initial data. In a text stream, a missing line ending is added. If the stream exists, the
    /// data is not stored, and the exit status is 4
    #[arg(long, value_name = "TEXT")]
    data: Option<String>,

    /// Do not add a line ending to the initial data
    #[arg(long)]
    no_newline: bool,

    /// Close the stream after storing the initial data
    #[arg(long)]
    closed: bool,

    /// Accept an existing stream of the same content type, whatever its other configuration. It
    /// does not receive --data
    #[arg(long)]
    ensure: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Create {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let stream = self.connection.stream(&self.stream)?;
        let content_type =
            if self.json || self.fold { "application/json".to_owned() } else { self.content_type };
        let data = Bytes::from(self.data.unwrap_or_default());
        let has_data = !data.is_empty();
        let data = if has_data && !self.no_newline && has_lines(&content_type) {
            with_line_end(data)
        } else {
            data
        };
        let mut create = self.new.apply(stream.create().content_type(content_type));
        if self.fold {
            create = create.folded();
        }
        if self.closed {
            create = create.closed();
        }
        let create = create.data(data);
        let created = if self.ensure { create.ensure().await? } else { create.await? };
        if has_data && !created.created {
            let unstored = unstored_data(&stream, &created);
            if !self.ensure {
                return Err(unstored.then("To accept an existing stream, pass --ensure"));
            }
            note(unstored);
        }
        report(&stream, &created, self.connection.output)?;
        if let Some(name) = stream.path().strip_suffix('/').filter(|_| created.created) {
            note(format_args!(
                "its name ends with a slash, so it is a different stream from {}",
                for_shell(name)
            ));
        }
        Ok(())
    }
}

/// Explains why the server has not confirmed --data.
fn unstored_data(stream: &Stream, found: &Created) -> Failure {
    let what = if found.may_be_new {
        "a response was lost, so --data was written only if the stream did not exist before. \
         `streamkeeper read` shows it"
    } else {
        "--data was not written, because the stream existed already. `streamkeeper append` adds to it"
    };
    Failure::new(Code::Conflict, format!("{}: {what}", stream.url()))
}

/// Create a stream that begins with another one's data
#[derive(Debug, Args)]
pub(crate) struct Fork {
    /// Path of the stream to fork, or its URL
    source: String,

    /// Path of the new stream
    stream: String,

    /// Position in the source at which the fork begins: an offset, `-1` (the beginning), `now` or
    /// `message:5` (before the message with this number). Default: the end of the source
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, value_parser = position::parse_end)]
    at: Option<String>,

    #[command(flatten)]
    new: NewStream,

    #[command(flatten)]
    connection: Connection,
}

impl Fork {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, source) = self.connection.locate(&self.source)?;
        let source = client.stream(&source);
        let stream = client.stream(&self.connection.path(&client, &self.stream)?);
        let mut fork = self.new.apply(source.fork(stream.path()));
        match &self.at {
            None => {}
            // The header of a fork accepts only offsets.
            Some(at) if !offsets::is_offset(at) => {
                let found = source.head().await?;
                fork = fork.fork_offset(position::resolve(&source, &found, "--at", at).await?);
            }
            Some(at) => fork = fork.fork_offset(at.as_str()),
        }
        let created = match fork.await {
            Err(error @ CreateError::SourceNotFound { .. }) => {
                // This names the source, and a similar one.
                or_nearest(&client, source.path(), source.head().await).await?;
                return Err(error.into());
            }
            created => created?,
        };
        report(&stream, &created, self.connection.output)
    }
}

fn report(stream: &Stream, created: &Created, format: Format) -> Result<(), Failure> {
    if created.next_offset.is_none() {
        let what =
            "the response has no Stream-Next-Offset. Does the URL point to streams? Check --url";
        return Err(Failure::general(format!("PUT {}: {what}", stream.url())));
    }
    let mut out = Output::stdout();
    let offset = created.next_offset.as_ref().map(|offset| offset.as_str());
    match format {
        Format::Json => out.line(
            json!({
                "url": stream.url(), "created": created.created, "closed": created.closed,
                "contentType": created.content_type, "nextOffset": offset,
            })
            .to_string(),
        )?,
        Format::Text => {
            let what = if created.created { "created" } else { "exists" };
            note(format_args!("{what}: {} ({})", stream.url(), created.content_type));
        }
    }
    out.finish()
}

/// Show the metadata of a stream: content type, size, end, expiry, retention
#[derive(Debug, Args)]
pub(crate) struct Head {
    /// Path of the stream, or its URL
    stream: String,

    /// Print only the ID that distinguishes this stream from others that reuse its name
    #[arg(long, conflicts_with = "output")]
    incarnation: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Head {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, path) = self.connection.locate(&self.stream)?;
        let stream = client.stream(&path);
        let found = or_nearest(&client, &path, stream.head().await).await?;
        if self.incarnation {
            let mut out = Output::stdout();
            out.line(binding::reported(&stream, found)?)?;
            return out.finish();
        }
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs());
        // A whole number of seconds has no decimal places.
        let number = |time: Duration| match time.subsec_nanos() {
            0 => json!(time.as_secs()),
            _ => json!(time.as_secs_f64()),
        };
        let value = json!({
            "url": stream.url(),
            "contentType": found.content_type,
            "nextOffset": found.next_offset.as_str(),
            "nextMessage": found.next_message,
            "messages": found.message_count,
            "bytes": found.bytes,
            "createdAt": found.created_at,
            "closed": found.closed,
            "ttlSeconds": seconds(found.ttl),
            "expiresAt": found.expires_at,
            "earliestOffset": found.earliest_offset.as_ref().map(|offset| offset.as_str()),
            "keepForSeconds": found.retention.max_age.map(number),
            "keepMessages": found.retention.max_messages,
            "keepBytes": found.retention.max_bytes,
            "maxBytes": found.max_bytes,
            "fold": found.folded.then_some("key"),
        });
        print_object(&value, self.connection.output)
    }
}

/// Prints an object: as JSON, or a line for each member that has a value.
pub(super) fn print_object(value: &serde_json::Value, format: Format) -> Result<(), Failure> {
    let mut out = Output::stdout();
    match (format, value.as_object()) {
        (Format::Text, Some(members)) => {
            for (name, value) in members.iter().filter(|(_, value)| !value.is_null()) {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                out.line(format!("{name}: {text}"))?;
            }
        }
        _ => out.json(format!("{value}\n").as_bytes())?,
    }
    out.finish()
}

/// Close a stream, so that appends fail and readers see its end
#[derive(Debug, Args)]
pub(crate) struct Close {
    /// Path of the stream, or its URL
    stream: String,

    #[command(flatten)]
    binding: Binding,

    #[command(flatten)]
    connection: Connection,
}

impl Close {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, path) = self.connection.locate(&self.stream)?;
        let stream = self.binding.apply(client.stream(&path)).await?;
        let closed = or_nearest(&client, &path, stream.close().await).await?;
        let end = closed.next_offset.map_or_default(|end| format!(" at {end}"));
        note(format_args!("closed: {}{end}", stream.url()));
        Ok(())
    }
}
