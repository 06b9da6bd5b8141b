//! The work that a group does for a stream in its turn. Usually one stream is read at a time. If
//! its read stalls, others continue beside it.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{ReadFrom, StreamName};
use streamkeeper_storage::StorageError;
use tokio::time::Instant;

use super::member::{Found, Member};
use super::turns::Turns;
use crate::registry::Intent;
use crate::{Page, ReadError, Streamkeeper};

/// Maximum number of concurrent reads. The last one is reserved for streams with news, because the
/// retries of unavailable streams could occupy all.
const READS_AT_ONCE: usize = 4;

/// Time after which a read no longer delays other streams. It may wait for a restart of its stream.
const STALLED: Duration = Duration::from_millis(20);

/// The next page of a stream; `None` if another stream has taken its name.
pub(super) type ReadResult = Result<Option<Page>, ReadError>;

pub(super) enum Work {
    /// Reads the next page of a member.
    Read { id: StreamId, position: u64, page_bytes: u64, has_changed: bool },
    /// Looks up a stream that joins at this position.
    Join(ReadFrom),
    /// Checks whether a watched stream exists. Starts no actor.
    Check,
}

/// The result of each kind of [`Work`].
pub(super) enum Outcome {
    Read(ReadResult),
    Joined(ReadFrom, Result<Found, ReadError>),
    Checked(Result<bool, StorageError>),
}

impl Work {
    /// Returns the next read of a member, and marks the member as being read.
    pub(super) fn read(member: &mut Member, page_bytes: u64) -> Self {
        member.is_reading = true;
        let has_changed = std::mem::take(&mut member.has_changed);
        Self::Read { id: member.id, position: member.position, page_bytes, has_changed }
    }

    async fn run(self, keeper: Streamkeeper, name: StreamName) -> (StreamName, Outcome) {
        // The rare kinds are boxed, to keep the future of a read small.
        let outcome = match self {
            Self::Read { id, position, page_bytes, has_changed } => {
                if has_changed {
                    keeper.settle(&name).await;
                }
                Outcome::Read(keeper.read_member(&name, id, position, page_bytes).await)
            }
            Self::Join(from) => {
                let lookup = keeper.find_member(&name, Intent::Inspect, |_, _| None, |_| from);
                let mut found = Box::pin(lookup).await;
                // A change may have been reported during the lookup.
                found.iter_mut().for_each(|found| found.member.has_changed = true);
                Outcome::Joined(from, found)
            }
            Self::Check => {
                // The report of its creation may have been ignored a moment ago.
                Box::pin(keeper.settle(&name)).await;
                Outcome::Checked(Box::pin(keeper.system.registry.is_readable(&name)).await)
            }
        };
        (name, outcome)
    }
}

/// The work that is running.
#[derive(Default)]
pub(super) struct Reads {
    running: FuturesUnordered<BoxFuture<'static, (StreamName, Outcome)>>,
    /// The stream of the latest read while that runs, and the time of its start.
    latest: Option<(StreamName, Instant)>,
}

impl Reads {
    /// Returns the time until the next turn can begin; `None` if no stream can have one.
    pub(super) fn time_to_turn(&self, turns: &Turns<StreamName>) -> Option<Duration> {
        let has_turn = if self.has_room_for_backlog() {
            !turns.is_empty()
        } else {
            turns.has_news() && self.running.len() < READS_AT_ONCE
        };
        let running_for = self.latest.as_ref().map_or(STALLED, |(_, start)| start.elapsed());
        has_turn.then(|| STALLED.saturating_sub(running_for))
    }

    /// Takes the stream whose turn can begin now.
    pub(super) fn take_turn(&self, turns: &mut Turns<StreamName>) -> Option<StreamName> {
        self.time_to_turn(turns).filter(Duration::is_zero)?;
        if self.has_room_for_backlog() { turns.next() } else { turns.next_with_news() }
    }

    fn has_room_for_backlog(&self) -> bool {
        self.running.len() < READS_AT_ONCE - 1
    }

    pub(super) fn begin(&mut self, keeper: &Streamkeeper, name: StreamName, work: Work) {
        self.latest = Some((name.clone(), Instant::now()));
        self.running.push(work.run(keeper.clone(), name).boxed());
    }

    /// Waits for the end of a read; `None` if there is none. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<(StreamName, Outcome)> {
        let (name, outcome) = self.running.next().await?;
        self.latest.take_if(|(latest, _)| *latest == name);
        Some((name, outcome))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }
}
