//! One stream of a group: finding it, reading its next page, and the news that is reported of it.

use std::sync::Arc;

use streamkeeper_protocol::stream::{Ancestor, Incarnation, StreamId, Trimmed};
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};

use crate::keeper::read::follower::same_incarnation;
use crate::keeper::read::page_request::MOST_BYTES_BACK;
use crate::registry::Intent;
use crate::stream::Message;
use crate::{Page, ReadError, Streamkeeper, Unavailable};

/// News of one stream in a group.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum GroupUpdate {
    /// The next messages. There are none if the page only reports that the stream was
    /// [closed](Page::closed).
    Page(Page),
    /// A stream exists that is watched but not in the group: it is new, or was never
    /// [added](crate::server::GroupFollower::add). Reported again with each change, and after each restart
    /// of the system, until it is added.
    Appeared,
    /// Retention has dropped messages that were not returned. The next page begins at this offset.
    Trimmed(Offset),
    /// The stream cannot be read at the moment. The group tries again with a
    /// [backoff](crate::LISTENER_BACKOFF), and does not report further failures of the same outage.
    /// A stream that was being added [appears](Self::Appeared) when you should add it again.
    Unavailable(Unavailable),
    /// The stream does not exist and was not added. It is watched: once it is created, it has
    /// [appeared](Self::Appeared).
    Missing,
    /// The stream was deleted or has expired, and has left the group. It is watched like a missing
    /// one.
    Deleted,
    /// The offset to begin at belongs to an earlier stream. The stream was not added.
    Stale,
}

/// A stream in a group, and the position up to which its messages were returned.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: StreamId,
    pub(super) epochs: Option<Arc<[Ancestor]>>,
    pub(super) position: u64,
    /// Whether a read is in progress.
    pub(super) is_reading: bool,
    /// Whether a change was reported that no read has seen.
    pub(super) has_changed: bool,
    /// Whether the end of the closed stream was returned.
    pub(super) is_complete: bool,
    /// Whether the stream was closed when it joined.
    pub(super) was_closed: bool,
    /// Whether the reader had a position in the stream before.
    pub(super) is_resumed: bool,
}

/// A stream that was found, and the position where its reader begins.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) member: Member,
    /// Retention has dropped the requested start, or a restore has lost it. The reader begins at
    /// the earliest message, or at the restored end.
    pub(super) trimmed: Option<Trimmed>,
    /// Whether there is something to read.
    pub(super) has_news: bool,
}

/// A stream with the parts that have an epoch of their own.
pub(super) fn named(id: StreamId, epochs: Option<&Arc<[Ancestor]>>) -> Incarnation<'_> {
    Incarnation { id, lineage: epochs.map_or(&[], |epochs| epochs) }
}

impl Streamkeeper {
    /// Finds a stream that joins a group. `known` returns the reader's position in a branch, which
    /// takes precedence over `start`.
    pub(super) async fn find_member(
        &self,
        name: &StreamName,
        intent: Intent,
        known: impl Fn(StreamId) -> Option<u64>,
        start: impl Fn(StreamId) -> ReadFrom,
    ) -> Result<Found, ReadError> {
        self.settle(name).await;
        let (_lease, live) = self.find_live_for(name, intent).await?;
        let branches = named(live.id, live.epochs.as_ref()).branches();
        let resumed = branches.filter_map(|(branch, until)| Some((known(branch)?, until))).last();
        let at = |(position, until): (u64, u64)| ReadFrom::At(Offset::new(position.min(until)));
        let from = resumed.map_or_else(|| start(live.id), at);
        let is_lost = resumed.is_some_and(|(position, until)| position > until);
        let request = self.resolve(name, from, &live, MOST_BYTES_BACK).await;
        let begin = request.and_then(|request| Ok(live.start(request.from)?));
        let (position, trimmed) = match begin {
            Ok(position) => {
                (position, is_lost.then(|| Trimmed { earliest: live.offset(position) }))
            }
            Err(ReadError::Trimmed(trimmed)) => (trimmed.earliest.position(), Some(trimmed)),
            Err(error) => return Err(error),
        };
        let member = Member {
            id: live.id,
            epochs: live.epochs.clone(),
            position,
            is_reading: false,
            has_changed: false,
            is_complete: false,
            was_closed: live.closed,
            is_resumed: resumed.is_some(),
        };
        Ok(Found { member, trimmed, has_news: live.tail > position || live.closed })
    }

    /// Reads the next page of a stream. `None`: another stream has taken its name.
    pub(super) async fn read_member(
        &self,
        name: &StreamName,
        id: StreamId,
        position: u64,
        page_bytes: u64,
    ) -> Result<Option<Page>, ReadError> {
        let (_, live) = self.find_live(name).await?;
        if same_incarnation(&live, id).is_err() {
            return Ok(None);
        }
        let from = ReadFrom::At(live.offset(position));
        self.current_page(name, &live, from, page_bytes).await.map(Some)
    }

    /// Waits until readers can see all changes of a stream that were reported, which is a moment
    /// later: the answer of its actor comes after them.
    pub(in crate::keeper::read) async fn settle(&self, name: &StreamName) {
        if let Some(handle) = self.system.registry.running(name) {
            // If the actor has ended, the next one begins with what is durable.
            handle.ask(|reply| Message::Follow { reply }).await;
        }
    }
}
