//! Turns the news of many streams into events.

use std::time::Duration;

use bytes::Bytes;
use streamkeeper::protocol::stream::Incarnation;
use streamkeeper::storage::StorageError;
use streamkeeper::{
    GroupFollower, GroupUpdate, Offset, Page, ReadError, ReadFrom, StreamName, Unavailable,
};
use tokio::time::{Instant, timeout_at};

use super::access::Access;
use super::batch::{self, Batch, Status};
use super::event_id::{Position, Positions};
use super::{MAX_STREAMS, Start, check_count, names_below};
use crate::fairness::budget::{self, Budget, MemoryPermit, SMALL_BYTES};
use crate::request::list_query::GroupQuery;
use crate::request::target::Target;
use crate::{Api, Problem};

/// Maximum time that an event waits for other streams with news, so that they share an id.
const LINGER: Duration = Duration::from_millis(10);

/// The streams of a reader, and the event that is being built. It holds one event at most: while
/// the socket is full, no stream is read.
pub(super) struct Source {
    group: GroupFollower,
    access: Access,
    /// `None`: only streams that were given by name.
    prefix: Option<String>,
    start: Start,
    batch: Batch,
    /// The time at which the batch is sent, even if there is more news.
    due: Option<Instant>,
    state: State,
    /// A stream that has appeared, until it was checked.
    joining: Option<StreamName>,
    /// Whether a stream could not be read when it joined. Its earlier position is kept.
    has_failed: bool,
    /// Whether any event had an update.
    has_updates: bool,
    /// Whether more history follows the last event. Other tasks then get a turn before the next.
    is_behind: bool,
    memory: Memory,
}

/// The progress of a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The first event is sent even if it is empty: a reader can only continue after an event.
    First,
    Following,
    /// The event is complete.
    Full,
    /// The connection ends after this event. The next request gets the reason, or another node.
    Last,
}

/// Memory for events that are larger than [`SMALL_BYTES`].
struct Memory {
    budget: Budget,
    /// Memory that the next page needs.
    wanted: Option<u64>,
    permit: Option<MemoryPermit>,
}

impl Source {
    pub(super) async fn open(
        api: &Api,
        target: &Target,
        query: GroupQuery,
        start: Start,
    ) -> Result<Self, Problem> {
        let access = Access::of(target);
        let mut group =
            api.keeper.group().page_bytes(api.options.live_page_bytes().min(SMALL_BYTES));
        let base = &target.prefix;
        let prefix = query.prefix.map(|prefix| format!("{base}{prefix}"));
        let (mut names, mut batch) = (Vec::new(), Batch::default());
        for stream in query.streams {
            let name = StreamName::new(&format!("{base}{stream}"))?;
            match access.may_read(&name).await? {
                true if names.contains(&name) => {}
                true => names.push(name),
                false if is_elsewhere(api, &name).await => {}
                false => batch.add_status(access.shown(&name), Status::Forbidden, None),
            }
            check_count(names.len())?;
        }
        if let Some(prefix) = &prefix {
            // First, so that no stream is missed that is created meanwhile.
            group.watch(prefix);
            for name in names_below(api, target, prefix).await? {
                if !names.contains(&name) && access.may_read(&name).await? {
                    names.push(name);
                }
            }
            check_count(names.len())?;
        }
        group.resume(names, |branch| start.known(branch), |_| start.from).await;
        // Streams that join later are new.
        let start = Start { from: ReadFrom::Start, ..start };
        let memory = Memory { budget: api.budget.clone(), wanted: None, permit: None };
        Ok(Self {
            group,
            access,
            prefix,
            start,
            batch,
            due: None,
            state: State::First,
            joining: None,
            has_failed: false,
            has_updates: false,
            is_behind: false,
            memory,
        })
    }

    /// Whether there was nothing to report, and never will be.
    pub(super) fn is_silent(&self) -> bool {
        !self.has_updates && self.group.is_complete()
    }

    /// Returns the next event; `None` at the end. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        if self.is_behind {
            self.memory.budget.yield_now().await;
            self.is_behind = false;
        }
        loop {
            let has_event = self.state == State::First || !self.batch.is_empty();
            if has_event && (self.is_full() || self.is_up_to_date()) {
                return Some(self.finish());
            }
            if self.state == State::Last {
                return None;
            }
            if let Some(name) = self.joining.clone() {
                self.join(name).await;
                continue;
            }
            self.memory.wait().await.ok()?;
            let update = if !has_event {
                Ok(self.group.next().await)
            } else {
                let due = *self.due.get_or_insert_with(|| Instant::now() + LINGER);
                timeout_at(due, self.group.next()).await
            };
            match update {
                Ok(Some((name, update))) => self.take(name, update),
                Ok(None) => self.state = State::Last,
                Err(_) => {}
            }
        }
    }

    /// Whether the event must be sent before more news is read.
    fn is_full(&self) -> bool {
        matches!(self.state, State::Full | State::Last)
            || self.memory.wanted.is_some()
            || self.due.is_some_and(|due| due <= Instant::now())
    }

    fn is_up_to_date(&self) -> bool {
        self.joining.is_none() && self.group.is_up_to_date()
    }

    fn take(&mut self, name: StreamName, update: GroupUpdate) {
        let (status, offset) = match update {
            GroupUpdate::Page(page) => return self.take_page(&name, &page),
            GroupUpdate::Appeared => {
                self.joining = Some(name);
                return;
            }
            GroupUpdate::Trimmed(offset) => (Status::Trimmed, Some(offset)),
            GroupUpdate::Unavailable(Unavailable::Storage(StorageError::Fenced)) => {
                // Another node of the cluster has the stream, and follows it for this reader. If it
                // has moved there, the next request asks that node.
                if self.state != State::First {
                    self.state = State::Last;
                }
                return;
            }
            GroupUpdate::Unavailable(_) => {
                self.has_failed = true;
                (Status::Unavailable, None)
            }
            GroupUpdate::Deleted => (Status::Deleted, None),
            // A stream that has appeared may have ended before it joined.
            GroupUpdate::Missing if self.state != State::First => return,
            _ => (Status::Missing, None),
        };
        self.add_status(&name, status, offset);
    }

    fn add_status(&mut self, name: &StreamName, status: Status, offset: Option<Offset>) {
        self.batch.add_status(self.access.shown(name), status, offset);
    }

    fn take_page(&mut self, name: &StreamName, page: &Page) {
        let lineage = page.lineage.as_deref().unwrap_or_default();
        let branch = Incarnation { id: page.id, lineage }.branch(page.next_offset.position());
        let known = self.start.resumed.as_ref().and_then(|resumed| resumed.get(branch));
        if page.chunks.is_empty() && known.is_some_and(|known| known.is_complete) {
            // The reader knows that the stream is closed.
            return;
        }
        let size = batch::size(page);
        let is_full = !self.batch.is_empty() && self.batch.len() as u64 + size > SMALL_BYTES;
        if is_full {
            self.state = State::Full;
        }
        if is_full || !self.memory.admit(size) {
            return self.group.unread(name, page);
        }
        self.batch.add_page(self.access.shown(name), page);
        if self.batch.len() as u64 >= SMALL_BYTES {
            self.state = State::Full;
        }
    }

    /// Adds a stream that has appeared, if the caller may read it.
    async fn join(&mut self, name: StreamName) {
        let is_below = self.prefix.as_ref().is_some_and(|prefix| name.as_str().starts_with(prefix));
        let allowed = if is_below {
            self.access.may_join(&name).await
        } else {
            self.access.may_read(&name).await
        };
        match allowed {
            Ok(true) if self.group.len() >= MAX_STREAMS => {
                self.add_status(&name, Status::TooMany, None);
                self.state = State::Last;
            }
            Ok(true) => {
                let start = &self.start;
                self.group.resume([name], |branch| start.known(branch), |_| start.from).await;
            }
            Ok(false) if is_below => {}
            Ok(false) => self.add_status(&name, Status::Forbidden, None),
            // The next request gets the reason.
            Err(_) => self.state = State::Last,
        }
        self.joining = None;
    }

    /// Returns the event that was built.
    fn finish(&mut self) -> Bytes {
        let is_up_to_date = self.is_up_to_date();
        self.has_updates |= !self.batch.is_empty();
        self.due = None;
        self.is_behind = !is_up_to_date;
        let event = self.batch.finish(&self.positions().encode(), is_up_to_date);
        if self.state != State::Last {
            self.state = State::Following;
        }
        self.memory.attach_to(event)
    }

    fn positions(&self) -> Positions {
        let mut positions = Positions::default();
        for (stream, position, is_complete) in self.group.branches() {
            positions.insert(stream, Position { position, is_complete });
        }
        if let (true, Some(resumed)) = (self.has_failed, &self.start.resumed) {
            positions.add_missing(resumed);
        }
        positions
    }
}

/// Whether another node of the cluster has a stream.
async fn is_elsewhere(api: &Api, name: &StreamName) -> bool {
    let fenced = ReadError::Unavailable(Unavailable::Storage(StorageError::Fenced));
    api.keeper.metadata(name).await.is_err_and(|error| error == fenced)
}

impl Memory {
    /// Reserves memory for a page, or notes that it is wanted. The page is then read again later,
    /// so that it does not wait in memory.
    fn admit(&mut self, bytes: u64) -> bool {
        if bytes <= SMALL_BYTES {
            return true;
        }
        let spare = self.permit.take().filter(|permit| permit.is_for(bytes, &self.budget));
        self.permit = spare.or_else(|| self.budget.try_reserve(bytes));
        if self.permit.is_none() {
            self.wanted = Some(bytes);
        }
        self.permit.is_some()
    }

    /// Waits for the memory that is wanted. Cancel safe.
    async fn wait(&mut self) -> Result<(), budget::BudgetExhausted> {
        if let Some(bytes) = self.wanted {
            self.permit = Some(self.budget.reserve(bytes).await?);
            self.wanted = None;
        }
        Ok(())
    }

    /// Attaches the reservation to its event.
    fn attach_to(&mut self, event: Bytes) -> Bytes {
        let Some(mut permit) = self.permit.take() else { return event };
        permit.shrink(event.len() as u64);
        budget::attach_permit(event, permit.share())
    }
}
