//! The streams of a reader of many streams: which of them it may follow, and where it is in each.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::stream::{self, StreamExt};
use streamkeeper::protocol::stream::Epochs;
use streamkeeper::server::{GroupFollower, GroupPlace, Resumed, ServerExt};
use streamkeeper::storage::StorageError;
use streamkeeper::{ReadError, ReadFrom, StreamName, Timestamp, Unavailable};

use super::event::{Deleted, Event, Status};
use super::event_id::{MAX_POSITIONS, MAX_STREAMS, Position, Positions, check_count, created};
use crate::access::{Action, Denied, Resource};
use crate::fairness::budget::{Form, SMALL_BYTES};
use crate::read::listing;
use crate::read::live::connection::last_event_id;
use crate::request::query::{MAX_LIMIT, Query, offset_required};
use crate::request::target::Target;
use crate::{Api, Problem};

/// Maximum number of streams below a prefix, including finished ones.
const MAX_LISTED: usize = 10_000;

/// Number of streams that are looked up concurrently.
const LOOKUPS_AT_ONCE: usize = 16;

/// Maximum time for the creation of a stream, plus the difference between the clocks of nodes.
const MARGIN: Duration = Duration::from_secs(5);

/// The streams of a reader.
pub(super) struct Members {
    pub(super) group: GroupFollower,
    /// The positions in the last event that the reader has, if there is one.
    pub(super) resumed: Option<Positions>,
    /// Whether a stream could not be read when it joined. Its earlier position is kept.
    pub(super) has_failed: bool,
    api: Arc<Api>,
    target: Target,
    /// `None`: only streams that were given by name.
    prefix: Option<String>,
    /// Closed streams that were created before this time are finished, unless they are `resumed`.
    known_horizon: Option<u64>,
    /// The horizon of this connection's ids; `None` while they have room for finished streams.
    horizon: Option<u64>,
}

impl Members {
    /// Finds the streams of a request. Returns them with the beginning of the first event.
    pub(super) async fn find(
        api: &Arc<Api>,
        target: Box<Target>,
        query: Query,
    ) -> Result<(Self, Event), Problem> {
        let offset = last_event_id(target.headers()).or(query.start.map(Into::into));
        let (resumed, from) = start(&offset.ok_or_else(offset_required)?)?;
        let now = millis(api.keeper.now());
        let page_bytes = api.options.live_page_bytes().min(SMALL_BYTES);
        let keeper = api.budget.reader(&api.keeper, Form::GroupEvents, query.projection.offsets);
        // Readers compute the offsets of messages from that of their update.
        let keeper = keeper.within_epochs();
        let mut members = Self {
            group: keeper.group().page_bytes(page_bytes).until_restart(),
            known_horizon: resumed.as_ref().and_then(Positions::horizon),
            resumed,
            has_failed: false,
            api: api.clone(),
            prefix: query.prefix.map(|prefix| format!("{}{prefix}", target.prefix)),
            target: target.detached(),
            horizon: None,
        };
        let mut names = Vec::new();
        let mut first = Event::default();
        for stream in &query.streams {
            let name = members.target.full_name(stream)?;
            if may_read(&members.target, &name).await? {
                names.push(name);
            } else if !is_elsewhere(api.keeper.metadata(&name).await.err()) {
                first.add(stream, None, None, Some(Status::Forbidden));
            }
        }
        names.sort_unstable();
        names.dedup();
        check_count(names.len(), MAX_STREAMS, "streams by name")?;
        let listed = members.list().await?;
        if query.streams.is_empty()
            && (listed.len() > MAX_STREAMS || members.known_horizon.is_some())
        {
            let horizon = now.saturating_sub(MARGIN.as_millis() as u64);
            members.horizon = members.known_horizon.max(Some(horizon));
            if from == ReadFrom::Now {
                members.known_horizon = members.horizon;
            }
        }
        // Collected first, because a lazy iterator would borrow for too long.
        let lookups: Vec<_> = listed.iter().map(|name| members.is_finished(name)).collect();
        let are_finished: Vec<_> = stream::iter(lookups).buffered(LOOKUPS_AT_ONCE).collect().await;
        let mut finished = Vec::new();
        for (name, is_finished) in listed.into_iter().zip(are_finished) {
            if is_finished { finished.push(name) } else { names.push(name) }
        }
        let mut unlisted = 0;
        for names in names.chunks(MAX_STREAMS) {
            unlisted += members.add(names.to_vec(), from).await;
            check_count(members.group.open_streams(), MAX_STREAMS, "open streams")?;
            check_count(members.group.len(), MAX_POSITIONS, "unfinished streams")?;
        }
        first.deleted = members.deleted(&finished, unlisted);
        Ok((members, first))
    }

    /// Returns the streams below the prefix that the caller may see and read.
    async fn list(&mut self) -> Result<Vec<StreamName>, Problem> {
        let Some(prefix) = &self.prefix else { return Ok(Vec::new()) };
        // First, so that no stream is missed that is created meanwhile.
        self.group.watch(prefix);
        let mut names = Vec::new();
        let mut after = None;
        let mut count = 0;
        loop {
            let (page, is_last) =
                listing::page(&self.api, &self.target, prefix, after, MAX_LIMIT).await?;
            (after, count) = (page.last().cloned(), count + page.len());
            check_count(count, MAX_LISTED, "streams below a prefix")?;
            for name in page {
                if may_read(&self.target, &name).await? {
                    names.push(name);
                }
            }
            if is_last {
                return Ok(names);
            }
        }
    }

    /// Whether the reader has all of a closed stream that its event id no longer lists.
    fn is_finished(&self, name: &StreamName) -> impl Future<Output = bool> + Send {
        let keeper = &self.api.keeper;
        let resumed = self.resumed.as_ref();
        let horizon = self.known_horizon.filter(|_| self.horizon.is_some());
        async move {
            let Some(horizon) = horizon else { return false };
            keeper.metadata(name).await.is_ok_and(|stream| {
                let is_listed =
                    resumed.is_some_and(|it| it.resume(stream.id, &stream.epochs).is_some());
                // Only a later run can have replaced the end that the reader has.
                let is_rewritten =
                    stream.next_offset.run_tag().is_some() && millis(stream.appended_at) >= horizon;
                let is_old = created(stream.id) < horizon && !is_rewritten;
                stream.closed && is_old && !is_listed
            })
        }
    }

    /// Adds streams. Returns how many of them the event id had left out as finished.
    async fn add(&mut self, names: Vec<StreamName>, from: ReadFrom) -> usize {
        let unlisted = AtomicUsize::new(0);
        let known = |id, epochs: &Epochs| {
            let resumed = self.resumed.as_ref()?;
            resumed.resume(id, epochs).or_else(|| {
                // A start since the event id has undone the close of a finished stream.
                let is_restarted = |horizon: &u64| *horizon < millis(self.api.started_at);
                resumed.horizon().filter(is_restarted).filter(|horizon| created(id) < *horizon)?;
                let first_run_end = epochs.run_starts().next()?;
                unlisted.fetch_add(1, Ordering::Relaxed);
                Some(Resumed::Lost(first_run_end))
            })
        };
        self.group.resume(names, known, |_| from).await;
        unlisted.into_inner()
    }

    /// The notice about streams of the event id that no longer exist. The id has no names, so it
    /// names the streams that do.
    fn deleted(&self, finished: &[StreamName], unlisted: usize) -> Option<Deleted> {
        let of = self.resumed.as_ref()?.streams().count();
        let continued: Vec<_> = self.group.continued().collect();
        let count = (of + unlisted).checked_sub(continued.len()).filter(|count| *count > 0)?;
        let except = continued.into_iter().chain(finished).map(|name| self.shown(name).to_owned());
        Some(Deleted { count, of, except: except.collect() })
    }

    /// Adds a stream that has appeared, if the caller may read it. Returns the news for the reader.
    /// Cancel safe.
    pub(super) async fn join(&mut self, name: &StreamName) -> Result<Option<Status>, Problem> {
        let Target { authorization, request, .. } = &self.target;
        let is_below = self.prefix.as_ref().is_some_and(|prefix| name.as_str().starts_with(prefix));
        if name.as_str() == self.target.prefix {
            // It has the name of the folder, and is not below it.
            return Ok(None);
        }
        let is_seen =
            !is_below || !authorization.visible(vec![name.clone()], request).await?.is_empty();
        if !is_seen || !may_read(&self.target, name).await? {
            return Ok((!is_below).then_some(Status::Forbidden));
        }
        if self.is_finished(name).await {
            return Ok(None);
        }
        if self.group.open_streams() >= MAX_STREAMS || self.group.len() >= MAX_LISTED {
            return Ok(Some(Status::TooManyStreams));
        }
        self.add(vec![name.clone()], ReadFrom::Start).await;
        Ok(None)
    }

    /// The name as the reader knows it.
    pub(super) fn shown<'a>(&self, name: &'a StreamName) -> &'a str {
        name.as_str().trim_prefix(&self.target.prefix)
    }

    /// The id for an event after all updates so far.
    pub(super) fn positions(&self) -> Positions {
        let mut positions = Positions::default();
        let resumed = self.resumed.as_ref();
        // By the margin before the horizon, so that the horizon of any node covers them.
        let forgotten = self.horizon.map_or(0, |it| it.saturating_sub(MARGIN.as_millis() as u64));
        for place in self.group.places() {
            let GroupPlace { id, branch, position, is_complete, last_message_at, .. } = place;
            let has_old_end =
                id == branch || last_message_at.is_some_and(|at| millis(at) < forgotten);
            if !(is_complete && has_old_end && created(id) < forgotten) {
                positions.insert(id, Position::new(branch, position, is_complete));
            }
        }
        if let Some(resumed) = resumed.filter(|_| self.has_failed) {
            positions.add_missing(resumed);
        }
        self.horizon.inspect(|horizon| positions.add_horizon(*horizon));
        positions
    }
}

fn millis(time: Timestamp) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(0)
}

/// Parses the offset of a request: the positions of an event, and that in all other streams.
fn start(offset: &str) -> Result<(Option<Positions>, ReadFrom), Problem> {
    if let Some(positions) = Positions::decode(offset) {
        // The event id has all streams of its time, so any other stream is new.
        return Ok((Some(positions), ReadFrom::Start));
    }
    match offset.parse() {
        // The other forms belong to one stream.
        Ok(ReadFrom::At(_) | ReadFrom::Before(..)) | Err(_) => {
            let detail = "with many streams, `offset` is -1, now, a number of messages before the end such as \
                          now-50, a time such as @2030-01-31T12:00:00Z, or the id of an event";
            Err(Problem::invalid("invalid_offset", detail))
        }
        Ok(from) => Ok((None, from)),
    }
}

async fn may_read(target: &Target, name: &StreamName) -> Result<bool, Problem> {
    match target
        .authorization
        .authorize(Action::Read, Resource::Stream(name), &target.request)
        .await
    {
        Err(error @ (Denied::Unavailable | Denied::TooMany { .. })) => Err(error.into()),
        allowed => Ok(allowed.is_ok()),
    }
}

/// Whether another node of the cluster has a stream, and follows it for this reader.
pub(super) fn is_elsewhere(error: Option<ReadError>) -> bool {
    error == Some(ReadError::Unavailable(Unavailable::Storage(StorageError::Fenced)))
}
