//! A reader that follows many streams at once.

mod member;
mod reads;
mod search;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;

use futures::StreamExt;
use futures::stream::{self, SelectAll};
use streamkeeper_protocol::stream::{Epochs, StreamId};
use streamkeeper_protocol::subscription::Seen;
use streamkeeper_protocol::{ReadFrom, StreamName};
use streamkeeper_storage::StorageError;
use tokio::sync::watch;

use self::member::{Found, Member};
pub use self::member::{GroupPlace, GroupUpdate, Resumed};
use self::reads::{Outcome, ReadResult, Reads, Work};
use self::search::{PAGE_NAMES, Search, search};
use self::turns::Turns;
use super::retries::Retries;
use crate::registry::Intent;
use crate::runtime::timers::sleep;
use crate::subscription::StreamWatch;
use crate::{Page, ReadError, Streamkeeper, Unavailable};

/// The maximum bytes of messages in one [`GroupUpdate::Page`], unless a single message is larger.
pub const GROUP_PAGE_BYTES: u64 = 64 << 10;

/// Number of streams that are looked up concurrently when they join.
const LOOKUPS_AT_ONCE: usize = 16;

/// Follows many streams at once, and new ones below a prefix.
///
/// It holds no messages, only a position for each stream. Streams with news are read in turn, one
/// page each, so a busy stream does not delay the others. They also go before the existing streams
/// that [`watch_all`](Self::watch_all) finds, and before retries. The group survives crashes of the
/// streams' actors, outages of the storage and restarts of the system. Nothing is missed or
/// repeated; [`positions`](Self::positions) are the places where another group can continue.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper::prelude::*;
/// use streamkeeper::StreamName;
/// use streamkeeper::server::{GroupUpdate, ServerExt};
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// keeper.create("chat/1", CreateRequest::text().body("hello")).await?;
///
/// let mut group = keeper.group();
/// group.watch_all("chat/");
/// keeper.create("chat/2", CreateRequest::text().body("bye")).await?;
///
/// let mut said = Vec::new();
/// while said.len() < 2 {
///     match group.next().await {
///         Some((name, GroupUpdate::Page(page))) => said.push((name, page.payloads().concat())),
///         Some((name, GroupUpdate::Appeared)) => group.add([name], |_| ReadFrom::Start).await,
///         update => println!("{update:?}"),
///     }
/// }
/// assert!(said.contains(&(StreamName::new("chat/2")?, b"bye".to_vec())));
/// # Ok(())
/// # }
/// ```
pub struct GroupFollower {
    keeper: Streamkeeper,
    page_bytes: u64,
    watch: StreamWatch,
    members: BTreeMap<StreamName, Member>,
    /// The streams that join in their turn, with their first positions.
    joining: HashMap<StreamName, ReadFrom>,
    /// The streams that wait for [`Work`].
    turns: Turns<StreamName>,
    reads: Reads,
    updates: VecDeque<(StreamName, GroupUpdate)>,
    retries: Retries,
    searches: SelectAll<Search>,
    /// Reports each start of the stream supervisor.
    restarts: watch::Receiver<()>,
    purpose: Purpose,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// The group ends with the live reads, but continues after a restart of the system.
    Application,
    /// A restart ends the group too.
    Connection,
    /// The group continues during a drain. It reports the deletion of a watched stream even if that
    /// stream is not in the group.
    Projection,
}

impl Streamkeeper {
    /// See [`ServerExt::group`](crate::server::ServerExt::group).
    pub(crate) fn group(&self) -> GroupFollower {
        GroupFollower {
            keeper: self.clone(),
            page_bytes: GROUP_PAGE_BYTES,
            watch: self.system.subscriptions.watch(),
            members: BTreeMap::new(),
            joining: HashMap::new(),
            turns: Turns::default(),
            reads: Reads::default(),
            updates: VecDeque::new(),
            retries: Retries::default(),
            searches: SelectAll::new(),
            restarts: self.system.stream_supervisor_starts.subscribe(),
            purpose: Purpose::Application,
        }
    }
}

impl GroupFollower {
    /// Sets the page size in bytes. Default: [`GROUP_PAGE_BYTES`].
    pub fn page_bytes(self, page_bytes: u64) -> Self {
        Self { page_bytes, ..self }
    }

    /// Makes a restart of the system end the group, for readers that reconnect.
    pub fn until_restart(self) -> Self {
        Self { purpose: Purpose::Connection, ..self }
    }

    pub(super) fn for_projection(self) -> Self {
        Self { purpose: Purpose::Projection, ..self }
    }

    /// Reports streams whose names start with a prefix as [`GroupUpdate::Appeared`] from now on: at
    /// each change, unless they are in the group. As in [`list`](Streamkeeper::list), `*` is an
    /// ordinary character of the prefix.
    pub fn watch(&mut self, prefix: &str) {
        self.watch.add_prefix(prefix);
    }

    /// Like [`watch`](Self::watch), but also reports the streams that exist already. `watch` omits
    /// them until they change or the system restarts.
    pub fn watch_all(&mut self, prefix: &str) {
        // First, so that no stream is missed that is created during the search.
        self.watch(prefix);
        self.searches.push(search(&self.keeper, prefix));
    }

    /// Adds streams to the group, and renews their TTL. `start` returns the first position for the
    /// incarnation of a stream. An offset from `Offset::new` is valid in all of them.
    ///
    /// Returns when all positions are known: later messages are followed even from
    /// [`ReadFrom::Now`]. Failures are reported as updates. Streams that are in the group already
    /// stay where they are. Cancel safe.
    pub async fn add(
        &mut self,
        names: impl IntoIterator<Item = StreamName>,
        start: impl Fn(StreamId) -> ReadFrom,
    ) {
        self.resume(names, |_, _| None, start).await;
    }

    /// Like [`add`](Self::add), for a reader that has kept its [`places`](Self::places). `known`
    /// says what it has of a stream. The TTL of a closed stream that it has whole is not renewed.
    pub async fn resume(
        &mut self,
        names: impl IntoIterator<Item = StreamName>,
        known: impl Fn(StreamId, &Epochs) -> Option<Resumed>,
        start: impl Fn(StreamId) -> ReadFrom,
    ) {
        let new = names.into_iter().filter(|name| !self.members.contains_key(name));
        let new: Vec<StreamName> = new.collect();
        self.watch.add_names(&new);
        let keeper = &self.keeper;
        let known = &known;
        let start = &start;
        // Collected first, because a lazy iterator would borrow for too long.
        let lookups: Vec<_> = new
            .into_iter()
            .map(|name| async move {
                let found = keeper.find_member(&name, Intent::Use, known, start).await;
                (name, found)
            })
            .collect();
        let found: Vec<_> = stream::iter(lookups).buffered(LOOKUPS_AT_ONCE).collect().await;
        for (name, found) in found {
            self.admit(name, found);
        }
    }

    /// Adds a watched stream like [`add`](Self::add), but looks it up in its turn, so that a slow
    /// stream delays no other. Renews no TTL. The group retries a failed lookup itself. The result
    /// of the lookup replaces the updates that are waiting for this stream.
    pub(super) fn add_in_turn(&mut self, name: &StreamName, from: ReadFrom) {
        self.joining.insert(name.clone(), from);
        self.turns.add(name);
    }

    /// Applies the result of a lookup.
    fn admit(&mut self, name: StreamName, found: Result<Found, ReadError>) {
        let found = match found {
            Ok(found) => found,
            Err(error) => return self.fail(name, error, GroupUpdate::Missing),
        };
        self.updates.extend(found.notices.into_iter().map(|notice| (name.clone(), notice)));
        if found.has_news {
            self.turns.add(&name);
        }
        self.joining.remove(&name);
        self.retries.forget(&name);
        self.members.insert(name, found.member);
    }

    fn is_added(&self, name: &StreamName) -> bool {
        self.members.contains_key(name) || self.joining.contains_key(name)
    }

    /// Returns the next update. Returns `None` when the system shuts down, and when all streams are
    /// closed and none can appear. Waits while a supervisor restarts the system. Cancel safe.
    pub async fn next(&mut self) -> Option<(StreamName, GroupUpdate)> {
        loop {
            // Only then, so that at most one change of each stream waits: the watch keeps no more.
            if self.updates.is_empty() {
                for (name, seen) in self.watch.take() {
                    self.changed(name, seen);
                }
            }
            if let Some(update) = self.next_update() {
                return Some(update);
            }
            self.begin_turn();
            let runtime = &self.keeper.system.runtime;
            let end = match self.purpose {
                Purpose::Application => &runtime.closing_for_good,
                Purpose::Connection => &runtime.closing,
                Purpose::Projection => &runtime.drained,
            };
            if end.has_begun() || self.is_complete() {
                self.keeper.yield_if_closing().await;
                return None;
            }
            let time_to_turn = self.reads.time_to_turn(&self.turns);
            let needs_names = self.turns.backlog_len() < PAGE_NAMES;
            tokio::select! {
                biased;
                // These three come first, because a busy stream always has a read that is ready.
                Ok(()) = self.restarts.changed() => self.check_all(),
                name = self.retries.next() => self.check_later(&name),
                Some(names) = self.searches.next(), if needs_names => self.check_unknown(&names),
                Some((name, outcome)) = self.reads.next() => self.finish_turn(name, outcome),
                () = self.watch.changed() => {}
                () = end.begun() => {}
                () = sleep(time_to_turn.unwrap_or_default()), if time_to_turn.is_some() => {}
            }
        }
    }

    /// Puts a page back, so that [`next`](Self::next) returns it again and the caller need not keep
    /// it. Call this before the next `next`.
    pub fn unread(&mut self, name: &StreamName, page: &Page) {
        if let Some(member) = self.members.get_mut(name).filter(|member| member.id == page.id) {
            (member.position, member.is_complete) = (page.start.position(), false);
            self.turns.add_first(name);
        }
    }

    /// Whether all news so far were returned. `false` while a stream waits for a retry.
    pub fn is_up_to_date(&self) -> bool {
        let has_restarted = self.restarts.has_changed().unwrap_or(false);
        !self.has_news() && !has_restarted && self.retries.is_idle() && self.searches.is_empty()
    }

    /// Whether there are updates to return or streams to read, apart from later retries.
    pub fn has_news(&self) -> bool {
        !(self.updates.is_empty() && self.turns.is_empty() && self.reads.is_empty())
    }

    /// Whether the end of every stream was returned and no other stream is watched.
    pub fn is_complete(&self) -> bool {
        let are_closed = || self.members.values().all(|member| member.is_complete);
        self.is_up_to_date() && self.watch.is_of_names(self.members.len()) && are_closed()
    }

    /// Returns the number of streams in the group.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether the group has no streams.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the position after the last returned message of each stream, and whether the end of
    /// a closed stream was returned.
    pub fn positions(&self) -> impl Iterator<Item = (StreamId, u64, bool)> {
        self.members.values().map(|member| (member.id, member.position, member.is_complete))
    }

    /// Like [`positions`](Self::positions), for a reader that must notice a loss of data.
    pub fn places(&self) -> impl Iterator<Item = GroupPlace> {
        self.members.values().map(|member| GroupPlace {
            id: member.id,
            branch: member.epochs.branch(member.id, member.position),
            position: member.position,
            is_complete: member.is_complete,
            last_message_at: member.last_message_at,
        })
    }

    /// Returns the number of streams that are not known to be closed.
    pub fn open_streams(&self) -> usize {
        self.members
            .values()
            .filter(|member| !member.is_complete && member.last_message_at.is_none())
            .count()
    }

    /// Returns the streams in which [`resume`](Self::resume) has found a position, and those that
    /// it could not read. Call it before [`next`](Self::next).
    pub fn continued(&self) -> impl Iterator<Item = &StreamName> {
        let failed = self.updates.iter().filter_map(|(name, update)| match update {
            GroupUpdate::Unavailable(Unavailable::Storage(StorageError::Fenced)) => None,
            update => matches!(update, GroupUpdate::Unavailable(_)).then_some(name),
        });
        self.members.iter().filter(|(_, it)| it.is_resumed).map(|(name, _)| name).chain(failed)
    }

    /// Notes that a stream has changed.
    fn changed(&mut self, name: StreamName, seen: Seen) {
        let update = match seen {
            _ if self.is_added(&name) => return self.check(&name),
            Seen::At(_) => GroupUpdate::Appeared,
            Seen::Gone(_) if self.purpose == Purpose::Projection => GroupUpdate::Deleted,
            Seen::Gone(_) | Seen::Absent => return,
        };
        self.updates.push_back((name, update));
    }

    /// Gives a stream a turn, after its current read.
    pub(super) fn check(&mut self, name: &StreamName) {
        if self.needs_turn(name) {
            self.turns.add(name);
        }
    }

    /// Like [`check`](Self::check), for a stream that is not known to have news.
    fn check_later(&mut self, name: &StreamName) {
        if self.needs_turn(name) {
            self.turns.add_to_backlog(name);
        }
    }

    /// Marks a member as changed. If it is being read, the end of that read gives it a turn.
    fn needs_turn(&mut self, name: &StreamName) -> bool {
        self.members.get_mut(name).is_none_or(|member| {
            member.has_changed = true;
            !member.is_reading
        })
    }

    fn check_unknown(&mut self, names: &[StreamName]) {
        for name in names.iter().filter(|name| !self.members.contains_key(*name)) {
            self.turns.add_to_backlog(name);
        }
    }

    /// Checks all streams after a restart: the last commits before it may be unreported.
    fn check_all(&mut self) {
        let names: Vec<_> = self.members.keys().chain(self.watch.names()).cloned().collect();
        names.iter().for_each(|name| self.check_later(name));
        self.searches = self.watch.prefixes().map(|prefix| search(&self.keeper, prefix)).collect();
    }

    fn next_update(&mut self) -> Option<(StreamName, GroupUpdate)> {
        loop {
            let (name, update) = self.updates.pop_front()?;
            if !self.is_outdated(&name, &update) {
                return Some((name, update));
            }
        }
    }

    /// Whether the stream was added after this update was queued, so that the update may be about
    /// an earlier incarnation.
    fn is_outdated(&self, name: &StreamName, update: &GroupUpdate) -> bool {
        match update {
            GroupUpdate::Appeared | GroupUpdate::Missing => self.is_added(name),
            // A caller of `add` needs these, and receives them before any page of the new stream.
            GroupUpdate::Deleted | GroupUpdate::Stale => self.joining.contains_key(name),
            _ => false,
        }
    }

    /// Starts the work for the stream whose turn it is, if one can begin.
    fn begin_turn(&mut self) {
        let Some(name) = self.reads.take_turn(&mut self.turns) else { return };
        let work = match (self.members.get_mut(&name), self.joining.get(&name)) {
            (Some(member), _) => Work::read(member, self.page_bytes),
            (None, Some(from)) => Work::Join(*from),
            (None, None) => Work::Check,
        };
        self.reads.begin(&self.keeper, name, work);
    }

    fn finish_turn(&mut self, name: StreamName, outcome: Outcome) {
        match outcome {
            Outcome::Read(page) => self.finish_read(name, page),
            Outcome::Joined(from, found) if self.joining.get(&name) == Some(&from) => {
                self.admit(name, found);
            }
            // Another turn has overtaken this one, which may have seen a later state.
            Outcome::Joined(..) => self.check(&name),
            Outcome::Checked(_) if self.is_added(&name) => {}
            Outcome::Checked(Ok(true)) => self.updates.push_back((name, GroupUpdate::Appeared)),
            // The caller knows only that the stream was unavailable.
            Outcome::Checked(Ok(false)) if self.retries.has_failed(&name) => {
                self.fail(name, ReadError::NotFound, GroupUpdate::Missing);
            }
            Outcome::Checked(Ok(false)) => {}
            Outcome::Checked(Err(error)) => self.fail(name, error.into(), GroupUpdate::Missing),
        }
    }

    fn finish_read(&mut self, name: StreamName, page: ReadResult) {
        let Some(member) = self.members.get_mut(&name) else { return };
        member.is_reading = false;
        let page = match page {
            Ok(Some(page)) => page,
            Ok(None) => {
                self.remove(&name);
                let updates = [GroupUpdate::Deleted, GroupUpdate::Appeared];
                return self.updates.extend(updates.map(|update| (name.clone(), update)));
            }
            Err(ReadError::Trimmed(trimmed)) => {
                member.position = trimmed.earliest.position();
                self.turns.add(&name);
                return self.updates.push_back((name, GroupUpdate::Trimmed(trimmed.earliest)));
            }
            // The stream may have been created again.
            Err(_) if member.has_changed => return self.turns.add(&name),
            Err(error) => return self.fail(name, error, GroupUpdate::Deleted),
        };
        self.retries.forget(&name);
        if member.has_changed || !page.up_to_date {
            self.turns.add(&name);
        }
        let has_news = !page.chunks.is_empty() || (page.closed && !member.is_complete);
        (member.position, member.is_complete) = (page.next_offset.position(), page.closed);
        if has_news {
            self.updates.push_back((name, GroupUpdate::Page(page)));
        }
    }

    /// Handles a failed lookup or read. `absent` is the update for a stream that does not exist.
    fn fail(&mut self, name: StreamName, error: ReadError, absent: GroupUpdate) {
        let update = match error {
            // Another system owns the stream, so a retry cannot help.
            ReadError::Unavailable(why @ Unavailable::Storage(StorageError::Fenced)) => {
                self.retries.forget(&name);
                GroupUpdate::Unavailable(why)
            }
            ReadError::Unavailable(why) => {
                // Reported once, so that a caller that answers each report with `add` cannot spin.
                let is_reported = self.retries.has_failed(&name);
                self.retries.schedule(&name, &self.keeper);
                if is_reported {
                    return;
                }
                GroupUpdate::Unavailable(why)
            }
            error => {
                self.remove(&name);
                if matches!(error, ReadError::Stale(_)) { GroupUpdate::Stale } else { absent }
            }
        };
        self.updates.push_back((name, update));
    }

    /// Takes a stream out of the group. It remains watched.
    pub(super) fn remove(&mut self, name: &StreamName) {
        self.members.remove(name);
        self.joining.remove(name);
        self.retries.forget(name);
    }
}

impl fmt::Debug for GroupFollower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupFollower")
            .field("streams", &self.members.len())
            .finish_non_exhaustive()
    }
}
