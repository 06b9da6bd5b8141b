//! One stream of a group: finding it, reading its next page, and the news that is reported of it.

use streamkeeper_protocol::stream::{Epochs, StreamId};
use streamkeeper_protocol::{Offset, ReadFrom, StreamName, Timestamp};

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
    /// A loss of data has undone messages that a [resumed](crate::server::GroupFollower::resume)
    /// reader had, or the close. The next page begins at this offset.
    Replaced(Offset),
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

/// What a reader that continues has of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resumed {
    /// The messages before a position.
    At(u64),
    /// The messages before a position, and the news that the stream was closed there.
    Closed(u64),
    /// Messages that the stream has lost. It continues at this position.
    Lost(u64),
}

/// How far a group has returned one of its streams.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct GroupPlace {
    /// The incarnation of the stream.
    pub id: StreamId,
    /// The [branch](Epochs::branch) of the position. So a position in lost data is never taken for
    /// one in the data that replaces it.
    pub branch: StreamId,
    /// The position after the last returned message.
    pub position: u64,
    /// Whether the end of the closed stream was returned.
    pub is_complete: bool,
    /// The time of the last message, if the stream was closed when it joined.
    pub last_message_at: Option<Timestamp>,
}

/// A stream in a group, and the position up to which its messages were returned.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: StreamId,
    pub(super) epochs: Epochs,
    pub(super) position: u64,
    /// Whether a read is in progress.
    pub(super) is_reading: bool,
    /// Whether a change was reported that no read has seen.
    pub(super) has_changed: bool,
    /// Whether the end of the closed stream was returned.
    pub(super) is_complete: bool,
    /// See [`GroupPlace::last_message_at`].
    pub(super) last_message_at: Option<Timestamp>,
    /// Whether the reader had a position in the stream before.
    pub(super) is_resumed: bool,
}

/// A stream that was found, and the position where its reader begins.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) member: Member,
    /// The reasons why the reader does not begin where it has asked.
    pub(super) notices: Vec<GroupUpdate>,
    /// Whether there is something to read.
    pub(super) has_news: bool,
}

impl Streamkeeper {
    /// Finds a stream that joins a group. `known` takes precedence over `start`.
    pub(super) async fn find_member(
        &self,
        name: &StreamName,
        intent: Intent,
        known: impl Fn(StreamId, &Epochs) -> Option<Resumed>,
        start: impl Fn(StreamId) -> ReadFrom,
    ) -> Result<Found, ReadError> {
        self.settle(name).await;
        let (_lease, live) = self.find_live_for(name, Intent::Inspect).await?;
        let resumed = known(live.id, &live.epochs);
        let is_complete = live.closed && resumed == Some(Resumed::Closed(live.tail));
        // Otherwise a reader that never ends would keep finished streams from expiring.
        if intent == Intent::Use && !is_complete {
            self.find_live_for(name, intent).await?;
        }
        let mut notices = Vec::new();
        let from = match resumed {
            None => start(live.id),
            Some(Resumed::At(position)) => ReadFrom::At(live.offset(position)),
            Some(Resumed::Closed(position) | Resumed::Lost(position)) => {
                let offset = live.offset(position.min(live.tail));
                notices.extend((!is_complete).then_some(GroupUpdate::Replaced(offset)));
                ReadFrom::At(offset)
            }
        };
        let request = self.resolve(name, from, &live, MOST_BYTES_BACK).await;
        let position = match request.and_then(|request| Ok(live.start(request.from)?)) {
            Err(ReadError::Trimmed(trimmed)) => {
                notices.push(GroupUpdate::Trimmed(trimmed.earliest));
                trimmed.earliest.position()
            }
            position => position?,
        };
        let member = Member {
            id: live.id,
            epochs: live.epochs.clone(),
            position,
            is_reading: false,
            has_changed: false,
            is_complete,
            last_message_at: live.closed.then_some(live.appended_at),
            is_resumed: resumed.is_some(),
        };
        let has_news = live.tail > position || (live.closed && !is_complete);
        Ok(Found { member, notices, has_news })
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
