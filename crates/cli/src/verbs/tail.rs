//! `tail`: prints the last messages of streams, and follows them if asked to.

mod backlog;
mod each;
mod many;

use std::collections::VecDeque;

use bytes::Bytes;
use clap::Args;
use futures::StreamExt;
use streamkeeper_client::{Client, Live, Metadata, StreamOffset};

use crate::messages::conditions::Conditions;
use crate::messages::form::{Form, Template, for_template};
use crate::messages::incoming::{Incoming, LiveMode};
use crate::messages::items::{self, Item, Items, Split};
use crate::messages::position::{self, MESSAGE_OFFSETS, PAGE_SIZE};
use crate::messages::selection;
use crate::remote::connection::Connection;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::Failure;
use crate::terminal::output::{Output, for_shell, note};

/// The extension by which a server counts messages backwards. Streamkeeper has it.
const RELATIVE_OFFSETS: &str = "relative-offsets";

/// Print the last lines of streams, and with -f new ones
///
/// With several streams, each line begins with the name of its stream, and objects of --output json
/// have it as `stream`.
///
/// Each message of a JSON stream is one line. A server that cannot count messages backwards
/// (`relative-offsets` in Stream-Extensions) sends the whole stream, or the data after --from.
#[derive(Debug, Args)]
pub(crate) struct Tail {
    /// Path of the stream, or its URL. May be repeated, for up to 300 streams
    #[arg(id = "stream", value_name = "STREAM", required_unless_present = "prefix")]
    streams: Vec<String>,

    /// All streams whose names start with this. -f also follows those that are created later
    #[arg(long)]
    prefix: Option<String>,

    /// Number of lines of each stream
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 10)]
    messages: usize,

    /// Conditions for messages of a JSON stream, such as 'level=warning|error,ms>=10'. -n counts
    /// only messages that meet all of them
    #[arg(long = "where", value_name = "CONDITIONS")]
    conditions: Option<Conditions>,

    /// Template for each line, such as '{offset} {data}'
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<Template>,

    /// Wait for new data until the stream is closed
    #[arg(long, short)]
    follow: bool,

    /// Protocol mode of --follow
    #[arg(long, value_name = "MODE", default_value = "auto")]
    live: LiveMode,

    /// Leave out data before this position: an offset, `now`, `@TIME`, or the `next offset` of
    /// an earlier run. With several streams, -n has no effect then, and `-1` prints everything
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    from: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

impl Tail {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match &self.streams[..] {
            [stream] if self.prefix.is_none() => {
                let form = Form::chosen(self.format.as_ref(), self.connection.output)?;
                self.run_one(stream, form).await
            }
            [first, ..] if self.prefix.is_none() && self.is_elsewhere(first).await? => {
                self.run_each().await
            }
            _ => self.run_many().await,
        }
    }

    async fn run_one(&self, stream: &str, form: Form) -> Result<(), Failure> {
        let (client, path) = self.connection.locate(stream)?;
        let (form, name) = match self.streams.len() {
            1 => (form.named(&path), String::new()),
            _ => (form.of_one(&path), format!("{path}: ")),
        };
        let stream = client.stream(&path);
        let found = self.find(&client, &path).await?;
        let json = items::is_json(&found.content_type);
        let (live, pages) = if self.follow {
            (self.live.into(), self.connection.lasting(&client)?.stream(&path))
        } else {
            (Live::CatchUp, stream.clone())
        };
        if self.conditions.is_some() {
            selection::require_json("--where", &stream, &found)?;
        }
        let from = match (&self.from, &self.conditions) {
            // No existing message is requested: begin at the end.
            _ if self.messages == 0 => found.next_offset.clone(),
            // The offsets of selected messages are counted from there.
            (Some(from), Some(_)) => position::resolve(&stream, &found, "--from", from).await?,
            (Some(from), None) => from.as_str().into(),
            _ if !found.has_extension(RELATIVE_OFFSETS) => StreamOffset::beginning(),
            (None, Some(conditions)) => selection::last(&stream, conditions, self.messages).await?,
            _ if json => {
                let last = StreamOffset::last(u32::try_from(self.messages).unwrap_or(u32::MAX));
                position::resolve(&stream, &found, "-n", last.as_str()).await?
            }
            _ => position::of_last_lines(&stream, self.messages).await?,
        };
        let split = if json { Split::Values } else { Split::Lines };
        let (items, pages) = if json && form != Form::Plain {
            (Items::original(split), pages.with_parameter(MESSAGE_OFFSETS, "false"))
        } else {
            (Items::new(split), pages)
        };
        let mut items = items.selected(self.conditions.clone());
        let counts_bytes =
            found.has_extension(PAGE_SIZE) && self.live != LiveMode::Sse && !found.folded;
        let shown = |item: &Item, end: &StreamOffset| {
            form.of(&for_template(&form, &item.data), item.end(end, counts_bytes).as_ref(), json)
        };
        let selected = self.conditions.as_ref().map(|conditions| conditions.select(&pages));
        let batches = selected.as_ref().unwrap_or(&pages).follow(from.clone(), live).skip_ahead();
        let batches = if selected.is_some() && counts_bytes && form != Form::Plain {
            selection::in_whole_pages(batches, pages, from)
        } else {
            batches.boxed()
        };
        let mut batches = Incoming::new(batches, true);
        let mut out = Output::stdout();
        let mut last: VecDeque<Bytes> = VecDeque::new();
        let mut caught_up = false;
        let mut end = None;
        let failed = loop {
            let batch = match batches.next().await {
                Ok(Some(batch)) => batch,
                Ok(None) => break None,
                Err(failure) if failure.is_quiet() => return Err(failure),
                Err(failure) => break Some(failure),
            };
            if caught_up && !json && form == Form::Plain {
                // A part of a line is printed at once.
                out.bytes(&batch.data)?;
            } else {
                for item in items.push(&batch.data)? {
                    last.push_back(shown(&item, &batch.next_offset));
                    if last.len() > self.messages && !caught_up {
                        last.pop_front();
                    }
                }
            }
            if batch.up_to_date && !caught_up {
                last.extend(items.rest().map(|item| shown(&item, &batch.next_offset)));
                let surplus = last.len().saturating_sub(self.messages);
                last.drain(..surplus);
                caught_up = true;
            }
            if caught_up {
                let is_json = form.is_json(json);
                let print = |item: Bytes| if is_json { out.json(&item) } else { out.bytes(&item) };
                last.drain(..).try_for_each(print)?;
                out.flush()?;
            }
            end = Some(batch.next_offset);
        };
        if let (Some(rest), Some(end)) = (items.rest(), &end) {
            let rest = shown(&rest, end);
            if form.is_json(json) { out.json(&rest) } else { out.bytes(&rest) }?;
        }
        out.finish()?;
        if let (Some(_), Some(offset)) = (&failed, end) {
            note(format_args!("{name}next offset: {offset}"));
        }
        failed.map_or(Ok(()), Err)
    }

    /// The state of the stream. If it does not exist, the failure names the flag for several
    /// streams, or for later ones.
    async fn find(&self, client: &Client, path: &str) -> Result<Metadata, Failure> {
        let found = client.stream(path).head().await.map_err(Failure::from);
        let names_many = path.ends_with(['/', '*']);
        let found = if names_many { found } else { or_nearest(client, path, found).await };
        let prefix = for_shell(path.trim_end_matches('*'));
        found.map_err(|failure| match failure.is_missing() {
            true if names_many => {
                failure.instead(format!("--prefix {prefix} prints all streams below it"))
            }
            true if self.follow => {
                failure.instead(format!("`streamkeeper tail -f --prefix {prefix}` waits for it"))
            }
            _ => failure,
        })
    }
}
