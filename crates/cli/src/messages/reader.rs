//! Prints a part of one stream, for `read` and `tail`.

use std::collections::VecDeque;
use std::path::Path;

use clap::{Args, ValueEnum};
use futures::StreamExt;
use streamkeeper_client::{Client, DataBatch, Live, Metadata, Stream, StreamOffset};

use super::conditions::Conditions;
use super::epochs::EpochEnds;
use super::incoming::Incoming;
use super::items::{Item, Items, Split, has_lines, is_json};
use super::offsets::{self, End};
use super::position::{self, MESSAGE_OFFSETS, PAGE_SIZE};
use super::printer::{Form, Printer, Template};
use super::selection;
use crate::progress;
use crate::remote::connection::{Connection, Format};
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::output::Output;

/// The page size in bytes for data that is split into messages or lines, or read only in part.
/// Small messages need many times their size in memory.
const SMALL_PAGE: &str = "1048576";

/// The flags that `read` and `tail` share
#[derive(Debug, Args)]
pub(crate) struct StreamReader {
    /// Print only the JSON messages that meet all these conditions, such as
    /// 'level=warning|error,ms>=10'
    #[arg(long = "where", value_name = "CONDITIONS")]
    pub(crate) conditions: Option<Conditions>,

    /// Template for each message, or line of a text stream, such as
    /// '{stream} {offset} {data}'
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<Template>,

    /// Wait for new data until the stream is closed
    #[arg(long, short)]
    pub(crate) follow: bool,

    /// Continue at the earliest data if `trim` or retention has deleted the requested data
    #[arg(long)]
    pub(crate) skip_ahead: bool,

    /// Protocol mode of --follow
    #[arg(long, value_name = "MODE", default_value = "auto")]
    live: LiveMode,

    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Protocol mode for live reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum LiveMode {
    /// The best mode that preserves every byte
    Auto,
    /// Server-sent events, in which other servers may change line endings and invalid UTF-8
    Sse,
    /// Long-poll requests
    LongPoll,
}

/// The part of a stream that is printed, and its output.
#[derive(Default)]
pub(crate) struct ReadPlan<'a> {
    pub(crate) until: Option<StreamOffset>,
    /// The most items, and the most bytes.
    pub(crate) items: Option<usize>,
    pub(crate) bytes: Option<usize>,
    /// For `tail`: of the lines that exist at the start, only this many are printed.
    pub(crate) last: Option<usize>,
    pub(crate) fold: bool,
    pub(crate) skips_ahead: bool,
    pub(crate) form: Form,
    /// Whether this is one of several streams.
    pub(crate) has_name: bool,
    /// The file to write instead of standard output.
    pub(crate) file: Option<&'a Path>,
}

impl StreamReader {
    /// The form that the flags choose.
    pub(crate) fn form(&self) -> Result<Form, Failure> {
        match (&self.format, self.connection.output) {
            (Some(_), Format::Json) => Err(Failure::usage(
                "--format and --output json exclude each other: the first prints text, the second JSON objects",
            )),
            (Some(template), Format::Text) => Ok(Form::Template(template.clone())),
            (None, Format::Json) => Ok(Form::Object),
            (None, Format::Text) => Ok(Form::Plain),
        }
    }

    /// The client for the data. With -f it outlasts a restart of the server.
    pub(crate) fn client(&self, client: &Client) -> Result<Client, Failure> {
        if self.follow { self.connection.lasting(client) } else { Ok(client.clone()) }
    }

    /// Whether offsets count the bytes that are received, so that each message has one.
    pub(crate) fn counts_bytes(&self, found: &Metadata) -> bool {
        found.has_extension(PAGE_SIZE) && self.live != LiveMode::Sse
    }

    /// Prints a stream from a position on.
    pub(crate) async fn print(
        &self,
        client: &Client,
        path: &str,
        found: &Metadata,
        mut from: StreamOffset,
        plan: ReadPlan<'_>,
    ) -> Result<(), Failure> {
        let client = self.client(client)?;
        let (mut items, whole, pages) = self.pages(client.stream(path), found, &plan);
        items.epochs = EpochEnds::known_until(found.earliest_offset.clone());
        let counts_offsets = items.counts_bytes && (plan.form != Form::Plain || plan.is_limited());
        // Selected messages have offsets only in whole pages.
        let needs_whole = counts_offsets && self.conditions.is_some();
        if needs_whole && !offsets::is_offset(from.as_str()) {
            from = position::resolve(&whole, found, "--from", from.as_str()).await?;
        }
        let live = match self.live {
            _ if !self.follow => Live::CatchUp,
            LiveMode::Auto => Live::Auto,
            LiveMode::Sse => Live::Sse,
            LiveMode::LongPoll => Live::LongPoll,
        };
        let batches = pages.follow(from.clone(), live);
        let batches = if plan.skips_ahead { batches.skip_ahead() } else { batches };
        let batches = if needs_whole {
            selection::in_whole_pages(batches, whole.clone(), from.clone())
        } else {
            batches.boxed()
        };
        let mut batches = Incoming::new(batches, plan.file.is_none());
        // Only a file leaves the terminal to the progress.
        let bar = (plan.file.is_some() && !self.follow).then(progress::transferred);
        let out = plan.file.map_or_else(|| Ok(Output::stdout()), Output::to)?;
        let mut printer = Printer::new(out, plan.form.clone(), plan.has_name);
        printer.escapes = plan.last.is_some();
        let held = plan.last.map(|_| VecDeque::new());
        let mut run = Printing { path, plan, items, printer, held, end: None };
        let mut is_first = true;
        let mut transferred = 0;
        while !run.plan.is_reached()
            && let Some(mut batch) = batches.next().await?
        {
            if std::mem::take(&mut is_first)
                && run.items.counts_bytes
                && run.items.split != Split::Values
            {
                batch = position::without_beginning(&whole, batch, &from).await?;
            }
            transferred += batch.data.len() as u64;
            bar.iter().for_each(|bar| progress::show(bar, transferred, transferred));
            let begin = std::mem::replace(&mut from, batch.next_offset.clone());
            if counts_offsets {
                run.items.epochs.update(&client, path, &batch).await;
            }
            let Some(end) = run.plan.until.clone().filter(|end| from >= *end) else {
                run.batch(&batch)?;
                continue;
            };
            let within = if from == end {
                vec![batch]
            } else {
                position::before(&whole, found, begin, &end, batch).await?
            };
            within.iter().try_for_each(|batch| run.batch(batch))?;
            if within.is_empty() {
                run.end = Some(end.into());
            }
            break;
        }
        bar.iter().for_each(indicatif::ProgressBar::finish_and_clear);
        run.finish(batches.failure)
    }

    /// The splitter of the data, the stream with all messages, and that with the selected ones.
    fn pages(
        &self,
        mut whole: Stream,
        found: &Metadata,
        plan: &ReadPlan<'_>,
    ) -> (Items, Stream, Stream) {
        let is_plain = plan.form == Form::Plain;
        let split = if is_json(&found.content_type) {
            Split::Values
        } else if plan.last.is_some()
            || if is_plain { plan.items.is_some() } else { has_lines(&found.content_type) }
        {
            Split::Lines
        } else {
            Split::Batches
        };
        // The changes that a folded table leaves out have offsets, too.
        let counts_bytes = self.counts_bytes(found) && !plan.fold && !found.folded;
        let mut items = Items::new(split, counts_bytes, self.conditions.clone());
        if split == Split::Values && !is_plain {
            // Without the offsets that the server would add to messages of the State Protocol.
            items.has_offsets = false;
            whole = whole.with_parameter(MESSAGE_OFFSETS, "false");
        }
        let mut pages = self.conditions.as_ref().map_or(whole.clone(), |only| only.select(&whole));
        if split == Split::Batches && !is_plain {
            // The smallest page is one message.
            pages = pages.with_parameter(PAGE_SIZE, "1");
        } else if plan.is_limited() || (split != Split::Batches && counts_bytes) {
            // A folded read keeps its large pages, because the server folds each page separately.
            pages = pages.with_parameter(PAGE_SIZE, SMALL_PAGE);
        }
        (items, whole, if plan.fold { pages.with_parameter("fold", "key") } else { pages })
    }
}

impl ReadPlan<'_> {
    /// Whether the end of the output may be within a page.
    fn is_limited(&self) -> bool {
        self.items.is_some() || self.bytes.is_some() || self.until.is_some()
    }

    fn is_reached(&self) -> bool {
        self.items == Some(0) || self.bytes == Some(0)
    }
}

/// Prints batches up to the limits, and knows where the next read continues.
struct Printing<'a> {
    path: &'a str,
    /// The plan, with the limits that remain.
    plan: ReadPlan<'a>,
    items: Items,
    printer: Printer,
    /// The last lines so far, until `tail` has reached the end of the stream.
    held: Option<VecDeque<Item>>,
    /// The end of the printed data, if it is known.
    end: Option<End>,
}

impl Printing<'_> {
    fn batch(&mut self, batch: &DataBatch) -> Result<(), Failure> {
        let is_caught_up = batch.up_to_date || batch.closed;
        let mut items = self.items.push(&batch.data, Some(&batch.next_offset))?;
        if let (Some(held), Some(last)) = (&mut self.held, self.plan.last) {
            held.extend(items.into_iter().chain(is_caught_up.then(|| self.items.rest()).flatten()));
            held.drain(..held.len().saturating_sub(last));
            let Some(held) = self.held.take_if(|_| is_caught_up) else { return Ok(()) };
            items = held.into();
            if self.items.split == Split::Lines && self.plan.form == Form::Plain {
                // From now on a part of a line is printed at once.
                self.items.split = Split::Batches;
            }
        }
        items.into_iter().try_for_each(|item| self.item(item))?;
        if !self.plan.is_reached() {
            self.end = Some(batch.next_offset.clone().into());
        }
        if is_caught_up { self.printer.out.flush() } else { Ok(()) }
    }

    fn item(&mut self, mut item: Item) -> Result<(), Failure> {
        if self.plan.is_reached() {
            return Ok(());
        }
        let length = self.plan.bytes.unwrap_or(usize::MAX).min(item.data.len());
        let cut = item.data.len() - length;
        item.data.truncate(length);
        self.plan.items = self.plan.items.map(|left| left - 1);
        self.plan.bytes = self.plan.bytes.map(|left| left - length);
        self.printer.print(self.path, &item)?;
        self.end = match item.end {
            end if cut == 0 => end,
            Some(end) if self.items.counts_bytes && !item.is_json => Some(end.earlier(cut)),
            _ => None,
        };
        Ok(())
    }

    /// Prints the rest, and the offset at which the next read continues. `tail` prints that only
    /// after a failure.
    fn finish(mut self, failure: Option<Failure>) -> Result<(), Failure> {
        if let Some(rest) = self.items.rest().filter(|_| self.end.is_some()) {
            self.item(rest)?;
        }
        self.printer.out.finish()?;
        let end = self.end.filter(|_| self.plan.last.is_none() || failure.is_some());
        if let Some(end) = end.as_ref().and_then(End::offset) {
            let name = if self.plan.has_name { format!("{}: ", self.path) } else { String::new() };
            note(format_args!("{name}next offset: {end}"));
        }
        failure.map_or(Ok(()), Err)
    }
}
