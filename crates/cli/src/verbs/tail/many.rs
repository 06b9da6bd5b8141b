//! `tail` of several streams on one connection. Each line begins with the name of its stream.

use futures::{StreamExt, stream};
use streamkeeper_client::{
    Client, DataBatch, FollowMany, ReadError, RequestError, StreamOffset, StreamStatus,
    StreamUpdate, StreamUpdates,
};

use super::Tail;
use crate::messages::epochs::EpochEnds;
use crate::messages::incoming::Incoming;
use crate::messages::items::{Item, Items, Split};
use crate::messages::position::{self, Unit};
use crate::messages::printer::{Form, Printer};
use crate::remote::explain::is_outage;
use crate::remote::folder::Folder;
use crate::terminal::exit::{Code, Failure};
use crate::terminal::notes::note;
use crate::terminal::output::Output;

/// Number of streams whose last lines are searched at the same time.
const CONCURRENT_READS: usize = 8;

/// Bytes per line after which the search for line ends stops: binary data may have none.
const MAX_LINE_BYTES: usize = 64 << 10;

impl Tail {
    /// Prints the updates of all streams that the command line names.
    pub(super) async fn run_many(self, form: Form) -> Result<(), Failure> {
        let (client, folder, batches) = self.updates()?;
        let skips_ahead = self.skips_ahead();
        let batches = batches.map(move |batch| {
            let mut batch = batch.map_err(explain)?;
            for update in &mut batch.updates {
                update.stream = folder.full_name(&update.stream);
            }
            if skips_ahead { Ok(batch) } else { without_gaps(batch) }
        });
        let mut batches = Incoming::new(batches, true);
        let mut printer = Printer::new(Output::stdout(), form, true);
        // The server counts messages. Lines and matches are counted here, when the end of all
        // streams is reached. Their updates are held until then.
        let mut counts = self.from.is_none() && self.messages > 0;
        let mut held = Vec::new();
        let mut unread = Vec::new();
        let mut end = None;
        let follows = self.reader.follow;
        // A misspelt prefix would look like streams without news.
        let mut is_silent = true;
        while let Some(batch) = batches.next().await? {
            is_silent &= batch.updates.is_empty();
            for update in batch.updates {
                if !follows && is_unread(&update) {
                    unread.push(update);
                } else if let Some(update) =
                    if counts { self.hold(&mut held, update) } else { Some(update) }
                {
                    print(&mut printer, &update, &self.items(&update)?)?;
                }
            }
            if batch.up_to_date && std::mem::take(&mut counts) {
                self.print_last(&client, &mut printer, std::mem::take(&mut held)).await?;
            }
            printer.out.flush()?;
            if held.is_empty() {
                end = Some(batch.next_offset);
            }
            if batch.up_to_date && std::mem::take(&mut is_silent) {
                note(if follows { "waiting for new messages" } else { "there are no messages" });
            }
            if batch.up_to_date && !follows {
                break;
            }
        }
        if batches.failure.is_none() {
            self.print_last(&client, &mut printer, held).await?;
        }
        if !unread.is_empty() {
            printer.end_line()?;
        }
        printer.out.finish()?;
        let Some(failure) = batches.failure else {
            return self.report_unread(&client, &unread).await;
        };
        end.iter().for_each(|end| note(format_args!("next offset: {end}")));
        Err(failure)
    }

    /// Whether an update has data that the server cannot count: lines, or matches.
    fn is_counted(&self, update: &StreamUpdate) -> bool {
        update.is_json == self.reader.conditions.is_some() && !update.data.is_empty()
    }

    /// Holds an update back, or returns it. Only the newest data of a stream is needed, because the
    /// search starts there.
    fn hold(&self, held: &mut Vec<StreamUpdate>, update: StreamUpdate) -> Option<StreamUpdate> {
        match held.iter_mut().rfind(|held| held.stream == update.stream) {
            None if update.is_json != self.reader.conditions.is_some() => return Some(update),
            Some(last)
                if last.status.is_none() && self.is_counted(last) && self.is_counted(&update) =>
            {
                *last = update
            }
            _ => held.push(update),
        }
        None
    }

    /// Prints the last lines up to each of the updates.
    async fn print_last(
        &self,
        client: &Client,
        printer: &mut Printer,
        held: Vec<StreamUpdate>,
    ) -> Result<(), Failure> {
        let found =
            stream::iter(held).map(async |update| (self.last_items(client, &update).await, update));
        let mut found = found.buffered(CONCURRENT_READS);
        while let Some((items, update)) = found.next().await {
            print(printer, &update, &items?)?;
        }
        Ok(())
    }

    /// The last lines or matches up to the end of an update.
    async fn last_items(
        &self,
        client: &Client,
        update: &StreamUpdate,
    ) -> Result<Vec<Item>, Failure> {
        let mut items = self.items(update)?;
        let Some(end) = update.offset.clone().filter(|_| self.is_counted(update)) else {
            return Ok(items);
        };
        // The first line of an update may be a part of one.
        if items.len() <= self.messages {
            let stream = client.stream(&update.stream);
            let conditions = self.reader.conditions.as_ref();
            let unit = if update.is_json { Unit::Values(conditions) } else { Unit::Lines };
            let counts_offsets = self.reader.form()? != Form::Plain;
            let mut pages = Vec::new();
            let mut bytes = 0;
            let searched = position::search(&stream, end, self.messages, unit, |page| {
                pages.insert(0, page.clone());
                bytes += page.data.len();
                update.is_json || bytes <= self.messages.saturating_mul(MAX_LINE_BYTES)
            });
            match searched.await {
                Ok(_) if bytes > 0 => {
                    let mut epochs = EpochEnds::known_until(pages[0].start_offset.clone());
                    for page in pages.iter().filter(|_| counts_offsets) {
                        epochs.update(client, &update.stream, page).await;
                    }
                    items = self.items_of_pages(update, &pages, epochs)?;
                }
                Err(ReadError::Request(error)) if is_outage(&error) => return Err(error.into()),
                // The stream may have been deleted meanwhile. Then the update is all that is left.
                _ => {}
            }
        }
        Ok(items.split_off(items.len().saturating_sub(self.messages)))
    }

    /// The items of an update. The server puts only messages of one epoch into it.
    fn items(&self, update: &StreamUpdate) -> Result<Vec<Item>, Failure> {
        // Only messages of JSON streams have members.
        if !update.is_json && self.reader.conditions.is_some() {
            return Ok(Vec::new());
        }
        // The server converts the text of an update to UTF-8, which may change its length.
        let mut splitter = self.splitter(update, update.is_json || update.data.is_ascii());
        let mut items = splitter.push(&update.data, update.offset.as_ref())?;
        items.extend(splitter.rest());
        Ok(items)
    }

    /// The items of the pages that were read in place of an update.
    fn items_of_pages(
        &self,
        update: &StreamUpdate,
        pages: &[DataBatch],
        epochs: EpochEnds,
    ) -> Result<Vec<Item>, Failure> {
        let mut splitter = self.splitter(update, true);
        splitter.epochs = epochs;
        let mut items = Vec::new();
        for page in pages {
            items.extend(splitter.push(&page.data, Some(&page.next_offset))?);
        }
        items.extend(splitter.rest());
        Ok(items)
    }

    fn splitter(&self, update: &StreamUpdate, counts_bytes: bool) -> Items {
        let split = if update.is_json { Split::Values } else { Split::Lines };
        Items::new(split, counts_bytes, self.reader.conditions.clone())
    }

    /// Reports each stream that was not read, and ends as `tail` of the first one alone does.
    async fn report_unread(&self, client: &Client, unread: &[StreamUpdate]) -> Result<(), Failure> {
        let mut ended = Ok(());
        for StreamUpdate { stream, .. } in unread {
            let failure = self.find(client, stream).await.err().unwrap_or_else(|| {
                let what = "the stream could not be read. Try again.";
                Failure::new(Code::Unavailable, format!("{stream}: {what}"))
            });
            ended = ended.and(Err(failure.reported()));
        }
        ended
    }

    /// The server, the folder to which the updates' names are relative, and the updates. The prefix
    /// and the names of the streams may come from URLs.
    fn updates(&self) -> Result<(Client, Folder, FollowMany), Failure> {
        let connection = &self.reader.connection;
        let first = self.prefix.as_ref().or(self.streams.first()).map_or("", String::as_str);
        let (client, mut folder) = connection.locate_folder(first)?;
        let paths = self.streams.iter().map(|name| connection.path(&client, name));
        let paths: Vec<String> = paths.collect::<Result<_, _>>()?;
        let is_below = |path: &String| path.starts_with(&folder.path) && *path != folder.path;
        if !paths.iter().all(is_below) {
            folder = Folder::base(&client, &folder.full_name(&folder.rest));
        }
        let from = match (&self.from, self.messages) {
            (Some(from), _) => from.as_str().into(),
            (None, 0) => StreamOffset::now(),
            (None, _) => self.last(),
        };
        let mut updates = self.reader.client(&folder.client)?.follow_many(from);
        if self.prefix.is_some() {
            updates = updates.prefix(&folder.rest);
        }
        for path in &paths {
            updates = updates.stream(&path[folder.path.len()..]);
        }
        Ok((self.reader.client(&client)?, folder, updates))
    }
}

/// Whether an update reports a stream that cannot be read.
fn is_unread(update: &StreamUpdate) -> bool {
    use StreamStatus::{Forbidden, Missing, Unavailable};
    update.data.is_empty() && matches!(update.status, Some(Missing | Forbidden | Unavailable))
}

/// Fails if messages were trimmed before they could be read.
fn without_gaps(batch: StreamUpdates) -> Result<StreamUpdates, Failure> {
    let trimmed = batch.updates.iter().find(|update| update.status == Some(StreamStatus::Trimmed));
    let Some(StreamUpdate { stream, .. }) = trimmed else { return Ok(batch) };
    let what = format!("{stream}: messages after --from were deleted, by `trim` or by retention");
    Err(Failure::new(Code::NotFound, what).then("To continue without them, pass --skip-ahead"))
}

/// The failure of a request. Other servers do not understand one for several streams.
fn explain(error: RequestError) -> Failure {
    match error {
        RequestError::Protocol { context, reason } => Failure::general(format!(
            "{}: cannot follow all streams below a prefix: {reason}. With a server other than \
             Streamkeeper, name streams that exist: `streamkeeper tail -f A B`.",
            context.url
        )),
        error => error.into(),
    }
}

/// Prints the items of an update, and then its status.
fn print(printer: &mut Printer, update: &StreamUpdate, items: &[Item]) -> Result<(), Failure> {
    items.iter().try_for_each(|item| printer.print(&update.stream, item))?;
    let Some(status) = &update.status else { return Ok(()) };
    printer.end_line()?;
    printer.out.flush()?;
    let text = match status {
        StreamStatus::Closed => "the stream is closed",
        StreamStatus::Deleted => "the stream was deleted",
        StreamStatus::Missing => "the stream does not exist yet",
        StreamStatus::Forbidden => "the token may not read the stream",
        StreamStatus::Trimmed => "messages were deleted before they could be printed",
        StreamStatus::Replaced => "the server has lost data, so earlier messages may be undone",
        StreamStatus::Unavailable => "the stream cannot be read at the moment",
        status => &status.to_string(),
    };
    note(format_args!("{}: {text}", update.stream));
    Ok(())
}
