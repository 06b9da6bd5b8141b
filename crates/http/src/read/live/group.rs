//! GET at the mount point with `live=sse`: follows many streams on one connection. An extension.

mod event;
mod event_id;
mod members;
mod merge;

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use streamkeeper::server::GroupUpdate;
use streamkeeper::{Offset, Page, StreamName};
use tokio::time::{Instant, timeout_at};

use self::event::{Event, Status};
use self::members::{Members, is_elsewhere};
pub(crate) use self::merge::merge;
use super::connection::{Connection, End, LivePage, RECONNECTED, Source};
use crate::fairness::budget::SMALL_BYTES;
use crate::request::query::Query;
use crate::request::target::Target;
use crate::{Api, Problem, response};

/// Maximum time that an event waits for other streams with news, so that they share an id.
const LINGER: Duration = Duration::from_millis(10);

pub(crate) async fn handle(
    api: &Arc<Api>,
    target: Box<Target>,
    query: Query,
) -> Result<Response, Problem> {
    let mut connection = Connection::open(api, &target, None, query.projection.clone())?;
    let (members, first) = Members::find(api, target, query).await?;
    let is_resumed = members.resumed.is_some();
    if is_resumed {
        connection.send(RECONNECTED);
    }
    let mut updates = Updates::new(members, first);
    let begun = updates.advance(&mut connection).await;
    if is_resumed && updates.is_silent() {
        // All streams are closed, and the reader knows. Only 204 stops an `EventSource` from
        // reconnecting.
        return Ok(response::no_content());
    }
    Ok(connection.events(updates, begun))
}

/// The streams of a reader, and the event that is being built.
struct Updates {
    members: Members,
    event: Event,
    /// The time at which the event is sent, even if there is more news.
    due: Option<Instant>,
    /// Whether the last event said that the reader has everything; `None` before the first one. A
    /// reader can only continue after an event, so that is sent even if it is empty.
    was_up_to_date: Option<bool>,
    /// Whether the connection ends after this event. The next request gets the reason, or another
    /// node.
    is_last: bool,
    /// A stream that has appeared, until it was checked.
    joining: Option<StreamName>,
    /// Whether any event had news.
    has_news: bool,
}

impl Source for Updates {
    async fn advance(&mut self, to: &mut Connection) -> Result<(), End> {
        loop {
            let now = Instant::now();
            let is_up_to_date = self.is_up_to_date();
            let is_due = self.is_last || self.due.take_if(|due| *due <= now).is_some();
            let has_event = self.was_up_to_date.is_none() || !self.event.is_empty();
            // A reader that was behind learns that it no longer is, even without an update.
            let is_waited_for = has_event || self.was_up_to_date == Some(false);
            if (is_due && has_event) || (is_up_to_date && is_waited_for) {
                self.send(to);
            }
            if self.is_last {
                return Err(End::Complete);
            }
            if is_due || (is_up_to_date && is_waited_for) {
                return Ok(());
            }
            if let Some(name) = self.joining.clone() {
                let joined = self.members.join(&name).await;
                self.is_last = matches!(joined, Err(_) | Ok(Some(Status::TooManyStreams)));
                joined.ok().flatten().inspect(|status| self.add(&name, *status, None));
                self.joining = None;
                continue;
            }
            let next = self.members.group.next();
            let update = if is_waited_for {
                timeout_at(*self.due.get_or_insert(now + LINGER), next).await
            } else {
                Ok(next.await)
            };
            match update {
                Ok(Some((name, update))) => self.take(name, update, to),
                Ok(None) => self.is_last = true,
                Err(_) => {}
            }
        }
    }
}

impl Updates {
    fn new(members: Members, event: Event) -> Self {
        let due = None;
        let was_up_to_date = None;
        let joining = None;
        Self { members, event, due, was_up_to_date, is_last: false, joining, has_news: false }
    }

    /// Whether there was nothing to report, and never will be.
    fn is_silent(&self) -> bool {
        !self.has_news && self.members.group.is_complete()
    }

    fn is_up_to_date(&self) -> bool {
        self.joining.is_none() && !self.members.group.has_news()
    }

    fn take(&mut self, name: StreamName, update: GroupUpdate, to: &mut Connection) {
        let is_first = self.was_up_to_date.is_none();
        match update {
            GroupUpdate::Page(page) => self.take_page(&name, page, to),
            GroupUpdate::Appeared => self.joining = Some(name),
            GroupUpdate::Trimmed(offset) => self.add(&name, Status::Trimmed, Some(offset)),
            GroupUpdate::Replaced(offset) => self.add(&name, Status::Replaced, Some(offset)),
            // If the stream has moved to that node, the next request asks it.
            GroupUpdate::Unavailable(why) if is_elsewhere(Some(why.clone().into())) => {
                self.is_last = !is_first;
            }
            GroupUpdate::Unavailable(_) => {
                self.members.has_failed = true;
                self.add(&name, Status::Unavailable, None);
            }
            GroupUpdate::Deleted => self.add(&name, Status::Deleted, None),
            // A stream that has appeared may have ended before it joined.
            GroupUpdate::Missing if !is_first => {}
            _ => self.add(&name, Status::Missing, None),
        }
    }

    fn add(&mut self, name: &StreamName, status: Status, offset: Option<Offset>) {
        self.event.add(self.members.shown(name), offset, None, Some(status));
    }

    fn take_page(&mut self, name: &StreamName, page: Page, to: &mut Connection) {
        let LivePage { page, memory } = to.render(page);
        let shown = self.members.shown(name);
        let closed = page.closed.then_some(Status::Closed);
        let size = self.event.updates.len();
        // The nodes of a cluster merge their first events in memory.
        let is_first = self.was_up_to_date.is_none();
        if memory.is_large() && is_first {
            self.members.group.unread(name, &page);
        } else if memory.is_large() {
            // It joins even a full event, because it may have waited long for its memory.
            let messages = memory.encoded(0, || event::messages(&page).into());
            self.event.add_large(shown, page.next_offset, messages, closed);
        } else if size == 0 || (size + page.size()) as u64 <= SMALL_BYTES {
            self.event.add(shown, Some(page.next_offset), Some(&event::messages(&page)), closed);
            if (self.event.updates.len() as u64) < SMALL_BYTES {
                return;
            }
        } else {
            self.members.group.unread(name, &page);
        }
        self.due = Some(Instant::now());
    }

    fn send(&mut self, to: &mut Connection) {
        let mut event = std::mem::take(&mut self.event);
        (event.is_up_to_date, event.positions) = (self.is_up_to_date(), self.members.positions());
        self.has_news |= !event.is_empty();
        (self.due, self.was_up_to_date) = (None, Some(event.is_up_to_date));
        to.is_behind = !event.is_up_to_date;
        event.send(|piece| to.send(piece));
    }
}
