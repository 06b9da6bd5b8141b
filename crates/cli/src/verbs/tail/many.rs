//! `tail` of several streams on one connection. Each line begins with the name of its stream.

use futures::TryStreamExt;
use streamkeeper_client::{
    Client, FollowMany, RequestError, StreamOffset, StreamStatus, StreamUpdate,
};

use super::Tail;
use super::backlog::Backlog;
use crate::messages::conditions::Conditions;
use crate::messages::form::{Form, for_template};
use crate::messages::incoming::Incoming;
use crate::messages::items::{Item, Items, Split};
use crate::terminal::exit::{Code, Failure};
use crate::terminal::output::{Output, note};

impl Tail {
    /// Prints the updates of all streams that the command line names.
    pub(super) async fn run_many(self) -> Result<(), Failure> {
        let form = Form::chosen(self.format.as_ref(), self.connection.output)?;
        let (client, updates) = self.updates()?;
        let mut updates = Incoming::new(updates.map_err(explain), true);
        let counts_lines = self.from.is_none() && self.messages > 0;
        let mut backlog = Backlog::new(
            client.clone(),
            counts_lines.then_some(self.messages),
            self.conditions.clone(),
        );
        let mut unread = Vec::new();
        let conditions = self.conditions.clone();
        let mut printer = Printer { out: Output::stdout(), form, conditions, open: None };
        let mut end = None;
        // A misspelt prefix would look like streams without news.
        let mut is_silent = true;
        let failed = loop {
            let batch = match updates.next().await {
                Ok(Some(batch)) => batch,
                Ok(None) => break None,
                Err(failure) if failure.is_quiet() => return Err(failure),
                Err(failure) => break Some(failure),
            };
            is_silent &= batch.updates.is_empty();
            for update in backlog.pass(batch.updates, batch.up_to_date).await {
                if !self.follow && is_unread(&update) {
                    unread.push(update)
                } else {
                    printer.print(&update)?
                }
            }
            printer.out.flush()?;
            if backlog.is_empty() {
                end = Some(batch.next_offset);
            }
            if batch.up_to_date && std::mem::take(&mut is_silent) {
                note(if self.follow {
                    "waiting for new messages"
                } else {
                    "there are no messages"
                });
            }
            if batch.up_to_date && !self.follow {
                break None;
            }
        };
        if failed.is_none() {
            let rest = backlog.pass(Vec::new(), true).await;
            rest.iter().try_for_each(|update| printer.print(update))?;
        }
        if !unread.is_empty() {
            printer.end_line()?;
        }
        printer.out.finish()?;
        if let (Some(_), Some(offset)) = (&failed, end) {
            note(format_args!("next offset: {offset}"));
        }
        match failed {
            Some(failure) => Err(failure),
            None => self.report_unread(&client, &unread).await,
        }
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

    fn updates(&self) -> Result<(Client, FollowMany), Failure> {
        let (client, prefix, streams) = self.selected()?;
        let lasting = if self.follow { self.connection.lasting(&client)? } else { client.clone() };
        let from = match (&self.from, self.messages) {
            (Some(from), _) => from.as_str().into(),
            (None, 0) => StreamOffset::now(),
            (None, count) => StreamOffset::last(u32::try_from(count).unwrap_or(u32::MAX)),
        };
        let mut updates = lasting.follow_many(from);
        if let Some(prefix) = prefix {
            updates = updates.prefix(prefix);
        }
        Ok((client, streams.into_iter().fold(updates, FollowMany::stream)))
    }

    /// The server, the prefix and the names of the streams, all of which may come from URLs.
    fn selected(&self) -> Result<(Client, Option<String>, Vec<String>), Failure> {
        let (client, prefix) = match (&self.prefix, self.streams.first()) {
            (None, Some(first)) => (self.connection.locate(first)?.0, None),
            (prefix, _) => {
                let prefix = prefix.as_deref().unwrap_or_default();
                let (client, prefix) = self.connection.locate_prefix(prefix)?;
                (client, Some(prefix))
            }
        };
        let streams = self.streams.iter().map(|name| self.connection.path(&client, name));
        let streams = streams.collect::<Result<_, _>>()?;
        Ok((client, prefix, streams))
    }
}

/// Whether an update reports a stream that cannot be read.
fn is_unread(update: &StreamUpdate) -> bool {
    use StreamStatus::{Forbidden, Missing, Unavailable};
    update.data.is_empty() && matches!(update.status, Some(Missing | Forbidden | Unavailable))
}

/// The failure of a request. Other servers do not understand one for several streams.
fn explain(error: RequestError) -> Failure {
    match error {
        RequestError::Protocol { context, .. } => Failure::general(format!(
            "{}: this server cannot follow all streams below a prefix, as Streamkeeper does. Name streams that exist: \
             `streamkeeper tail -f A B`.",
            context.url
        )),
        error => error.into(),
    }
}

struct Printer {
    out: Output,
    form: Form,
    conditions: Option<Conditions>,
    /// The stream whose last line has no line end yet.
    open: Option<String>,
}

impl Printer {
    fn print(&mut self, update: &StreamUpdate) -> Result<(), Failure> {
        // Only messages of JSON streams have members.
        if update.is_json || self.conditions.is_none() {
            let split = if update.is_json { Split::Values } else { Split::Lines };
            // Changes of tables get no offsets, because a folded table has gaps between them.
            let mut items = Items::new(split).selected(self.conditions.clone());
            let whole = items.push(&update.data)?;
            whole.iter().chain(&items.rest()).try_for_each(|item| self.item(update, item))?;
        }
        match &update.status {
            Some(status) => self.status(&update.stream, status),
            None => Ok(()),
        }
    }

    fn item(&mut self, update: &StreamUpdate, item: &Item) -> Result<(), Failure> {
        let (stream, is_json) = (&update.stream, update.is_json);
        if self.form == Form::Plain {
            if self.open.as_ref() != Some(stream) {
                self.end_line()?;
                self.out.text(format!("{stream}: ").as_bytes())?;
            }
            self.open = (!item.data.ends_with(b"\n")).then(|| stream.clone());
            return if is_json { self.out.json(&item.data) } else { self.out.text(&item.data) };
        }
        // The server converts text to UTF-8, which may change its length.
        let counts_bytes = is_json || update.data.is_ascii();
        let end = update.offset.as_ref().and_then(|offset| item.end(offset, counts_bytes));
        let text = self.form.of_one(stream).of(
            &for_template(&self.form, &item.data),
            end.as_ref(),
            is_json,
        );
        if self.form.is_json(is_json) { self.out.json(&text) } else { self.out.bytes(&text) }
    }

    /// Ends a line that another stream, or a message, interrupts.
    fn end_line(&mut self) -> Result<(), Failure> {
        self.open.take().map_or(Ok(()), |_| self.out.bytes(b"\n"))
    }

    fn status(&mut self, stream: &str, status: &StreamStatus) -> Result<(), Failure> {
        self.end_line()?;
        self.out.flush()?;
        note(format_args!("{stream}: {}", explained(status)));
        Ok(())
    }
}

fn explained(status: &StreamStatus) -> String {
    let text = match status {
        StreamStatus::Closed => "the stream is closed",
        StreamStatus::Deleted => "the stream was deleted",
        StreamStatus::Missing => "the stream does not exist yet",
        StreamStatus::Forbidden => "the token may not read the stream",
        StreamStatus::Trimmed => "messages were deleted before they could be printed",
        StreamStatus::Unavailable => "the stream cannot be read at the moment",
        status => return status.to_string(),
    };
    text.to_owned()
}
