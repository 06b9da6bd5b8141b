//! `read`: reads the data of a stream, and follows it if asked to.

mod printer;
mod selected;

use std::path::{Path, PathBuf};

use clap::Args;
use futures::StreamExt;
use streamkeeper_client::{DataBatch, Live, Metadata, Stream, StreamOffset};

use printer::{Limit, Printer};
use selected::Selected;

use crate::messages::form::{Form, Template};
use crate::messages::incoming::{Incoming, LiveMode};
use crate::messages::items::{self, Items, Split};
use crate::messages::position::{self, MESSAGE_OFFSETS, PAGE_SIZE};
use crate::progress;
use crate::remote::connection::Connection;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::Failure;
use crate::terminal::output::{Output, note};

/// Page size in bytes when only a part of the stream is read.
const SMALL_PAGE: &str = "1048576";

/// Read the data of a stream
///
/// A message is a value of a JSON stream, or the data of one request to any other stream. Values
/// are printed one a line, other data as it is. With --output json each message, or each line of a
/// text stream, is an object: {"offset":"...","data":...}. Its offset is the position behind it,
/// where --from continues.
///
/// The last such offset goes to standard error, also after a failure.
#[derive(Debug, Args)]
pub(crate) struct Read {
    /// Path of the stream, or its URL
    stream: String,

    /// Start position: an offset, `-1` (the beginning), `now`, `now-5` (the last 5 messages, or
    /// lines of a text stream), `message:5` (the message with this number, counted from 0 over the
    /// whole life of the stream) or `@TIME`
    #[arg(
        long,
        alias = "offset",
        value_name = "OFFSET",
        default_value = "-1",
        allow_hyphen_values = true
    )]
    from: String,

    /// End position, if the stream does not end before: an offset, `now` (the end of the stream
    /// when the command starts), `message:5` or `@TIME`
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    until: Option<String>,

    /// Maximum number of lines to print. A JSON message is one line
    #[arg(long, short = 'n', value_name = "COUNT")]
    messages: Option<usize>,

    /// Maximum bytes, such as 1MiB
    #[arg(long, short = 'b', value_name = "SIZE")]
    bytes: Option<bytesize::ByteSize>,

    #[command(flatten)]
    selected: Selected,

    /// Template for each message, or line of a text stream, such as '{offset} {data}'
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<Template>,

    /// Wait for new data until the stream is closed
    #[arg(long, short)]
    follow: bool,

    /// Protocol mode of --follow
    #[arg(long, value_name = "MODE", default_value = "auto")]
    live: LiveMode,

    /// Continue at the earliest data if `trim` or retention has deleted the requested data
    #[arg(long)]
    skip_ahead: bool,

    /// File to write; - is standard output
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    out: PathBuf,

    #[command(flatten)]
    connection: Connection,
}

impl Read {
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let form = self.form()?;
        let (client, path) = self.connection.locate(&self.stream)?;
        let form = form.named(&path);
        let stream = client.stream(&path);
        let found = or_nearest(&client, &path, stream.head().await).await?;
        self.selected.check(&stream, &found).await?;
        self.selected.fold |= found.folded;
        let until = match &self.until {
            Some(until) => Some(position::resolve(&stream, &found, "--until", until).await?),
            None => None,
        };
        let is_json = items::is_json(&found.content_type);
        let counts_bytes = found.has_extension(PAGE_SIZE) && self.live != LiveMode::Sse;
        // Selected messages have offsets only in whole pages.
        let needs_whole =
            counts_bytes && !self.selected.is_all() && (form != Form::Plain || self.is_limited());
        let from: StreamOffset = match position::before_now(&self.from) {
            Some(lines) if counts_bytes && items::has_lines(&found.content_type) => {
                position::of_last_lines(&stream, lines).await?
            }
            Some(_) if counts_bytes && is_json => {
                position::resolve(&stream, &found, "--from", &self.from).await?
            }
            _ if needs_whole => position::resolve(&stream, &found, "--from", &self.from).await?,
            _ => self.from.as_str().into(),
        };
        let (live, pages) = if self.follow {
            (self.live.into(), self.connection.lasting(&client)?.stream(&path))
        } else {
            (Live::CatchUp, stream.clone())
        };
        let (items, pages) = self.items(&found, &form, pages);
        let stream = if items.are_original() {
            stream.with_parameter(MESSAGE_OFFSETS, "false")
        } else {
            stream
        };
        let items = items.selected(self.selected.conditions.clone());
        let mut batches = self.selected.select(pages).follow(from.clone(), live);
        if self.skip_ahead {
            batches = batches.skip_ahead();
        }
        let batches = if needs_whole {
            self.selected.with_offsets(batches, &stream, &from)
        } else {
            batches.boxed()
        };
        let mut batches = Incoming::new(batches, self.out == Path::new("-"));
        let bytes = self.bytes.map(|size| usize::try_from(size.as_u64()).unwrap_or(usize::MAX));
        let limit = Limit { items: self.messages, bytes };
        let out = Output::to(&self.out)?;
        if let Some(name @ ("json" | "text")) = self.out.to_str() {
            note(format_args!(
                "-o {name} writes to a file named {name}; to choose the format, use --output {name}"
            ));
        }
        // The messages that are left out have offsets, too.
        let counts_bytes = counts_bytes && !self.selected.fold;
        let mut printer = Printer { out, items, form, is_json, counts_bytes, limit, end: None };
        let mut last: Option<StreamOffset> = None;
        // Only a file leaves the terminal to the progress.
        let bar = (self.out != Path::new("-") && !self.follow).then(progress::transferred);
        let mut transferred = 0;
        let failed = loop {
            if printer.limit.is_reached()
                || until.as_ref().is_some_and(|end| last.as_ref() >= Some(end))
            {
                break None;
            }
            let batch = match batches.next().await {
                Ok(Some(batch)) => batch,
                Ok(None) => break None,
                Err(failure) if failure.is_quiet() => return Err(failure),
                Err(failure) => break Some(failure),
            };
            let batch = if last.is_none() && counts_bytes && !is_json {
                position::without_beginning(batch, from.as_str())
            } else {
                batch
            };
            transferred += batch.data.len() as u64;
            if let Some(bar) = &bar {
                progress::show(bar, transferred, transferred);
            }
            let begin = last.unwrap_or_else(|| from.clone());
            last = Some(batch.next_offset.clone());
            match until.as_ref().filter(|end| batch.next_offset > **end) {
                None => printer.print(&batch)?,
                Some(end) => {
                    let within = before(&stream, &found, begin, end, batch).await?;
                    within.iter().try_for_each(|batch| printer.print(batch))?;
                    if within.is_empty() {
                        printer.end = Some(end.clone());
                    }
                    break None;
                }
            }
        };
        if let Some(bar) = bar {
            bar.finish_and_clear();
        }
        if let Some(offset) = printer.finish()? {
            note(format_args!("next offset: {offset}"));
        }
        failed.map_or(Ok(()), Err)
    }

    fn form(&self) -> Result<Form, Failure> {
        let form = Form::chosen(self.format.as_ref(), self.connection.output)?;
        match self.bytes {
            Some(_) if form != Form::Plain => Err(Failure::usage(
                "--bytes cuts lines, so it does not fit to --format and --output json; -n does",
            )),
            _ => Ok(form),
        }
    }

    /// Whether the end of the output may be within a page.
    fn is_limited(&self) -> bool {
        self.messages.is_some() || self.bytes.is_some() || self.until.is_some()
    }

    /// The splitter of the data, and the stream with the parameters that it needs.
    fn items(&self, found: &Metadata, form: &Form, stream: Stream) -> (Items, Stream) {
        let is_json = items::is_json(&found.content_type);
        let has_lines = items::has_lines(&found.content_type);
        let is_plain = *form == Form::Plain;
        let split = match is_plain {
            _ if is_json => Split::Values,
            true if self.messages.is_none() => Split::Batches,
            false if !has_lines => Split::Batches,
            _ => Split::Lines,
        };
        let stream = match split == Split::Batches && !is_plain {
            // The smallest page is one message.
            true => stream.with_parameter(PAGE_SIZE, "1"),
            false if self.is_limited() => stream.with_parameter(PAGE_SIZE, SMALL_PAGE),
            false => stream,
        };
        if is_json && !is_plain {
            // Without the offsets that the server would add to messages of the State Protocol.
            (Items::original(split), stream.with_parameter(MESSAGE_OFFSETS, "false"))
        } else {
            (Items::new(split), stream)
        }
    }
}

/// The part of a batch that lies before an offset.
async fn before(
    stream: &Stream,
    found: &Metadata,
    from: StreamOffset,
    end: &StreamOffset,
    batch: DataBatch,
) -> Result<Vec<DataBatch>, Failure> {
    if batch.data.is_empty() {
        return Ok(Vec::new());
    }
    if !found.has_extension(PAGE_SIZE) {
        note("this server sends whole pages only, so there may be data from behind --until");
        return Ok(vec![batch]);
    }
    if !items::is_json(&found.content_type)
        && let Some(cut) = position::without_end(batch.clone(), end)
    {
        return Ok(vec![cut]);
    }
    let from = batch.start_offset.unwrap_or(from);
    let length = position::distance(from.as_str(), end);
    position::between(stream, from, end, length.unwrap_or(batch.data.len().div_ceil(4))).await
}
