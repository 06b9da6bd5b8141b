//! Snapshots, which replace all earlier events of a subscription's log.
//!
//! A subscription has a cursor for each of its streams, so its state may not fit into one record.
//! Such a snapshot is written in parts: messages of the type `snapshot_links`, and then a
//! [`SubscriptionEvent::Snapshot`] without links. Parts that another event follows were interrupted
//! by a crash, and are ignored.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::holds::WITH_HOLDS;
use super::wire::{decode, encode};
use super::{
    Link, MAX_LINKED_STREAMS, MAX_NAMED_STREAMS, MalformedEvents, SubscriptionEvent,
    SubscriptionState, encode_events,
};
use crate::{Batch, StreamName};

/// Maximum number of links of a snapshot in one part. Older releases cannot read parts, and never
/// have more links.
const MAX_WHOLE_LINKS: usize = MAX_LINKED_STREAMS + MAX_NAMED_STREAMS;

/// Number of links in each part of a larger snapshot.
const LINKS_PER_PART: usize = 10_000;

/// A message of a subscription's log.
#[derive(Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Stored {
    SnapshotLinks {
        links: BTreeMap<StreamName, Link>,
    },
    #[serde(untagged)]
    Event(SubscriptionEvent),
}

/// One record of a snapshot.
#[doc(hidden)]
#[derive(Debug)]
pub struct SnapshotPart {
    /// The content of the record.
    pub batch: Option<Batch>,
    /// The stream after which the next part starts; `None` if the snapshot is complete.
    pub next: Option<StreamName>,
}

impl SnapshotPart {
    /// Encodes the part of a snapshot that starts after a stream.
    pub(super) fn of(state: &SubscriptionState, after: Option<&StreamName>) -> Self {
        if state.links.len() <= MAX_WHOLE_LINKS {
            return Self { batch: end_of_snapshot(state.snapshot(), state.version), next: None };
        }
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = state.links.range::<StreamName, _>((from, Bound::Unbounded));
        let links: BTreeMap<StreamName, Link> =
            rest.take(LINKS_PER_PART).map(|(name, link)| (name.clone(), link.clone())).collect();
        let next = links.keys().next_back().cloned();
        let batch = match next {
            Some(_) => encode(&[Stored::SnapshotLinks { links }]),
            None => {
                let snapshot = SubscriptionEvent::Snapshot { state: without_links(state) };
                end_of_snapshot(snapshot, state.version)
            }
        };
        Self { batch, next }
    }
}

/// Older releases ignore the members of a state that they do not know, but refuse an event.
fn end_of_snapshot(snapshot: SubscriptionEvent, version: u32) -> Option<Batch> {
    match version {
        WITH_HOLDS.. => encode_events(&[snapshot, SubscriptionEvent::Format { version }]),
        _ => encode_events(&[snapshot]),
    }
}

fn without_links(state: &SubscriptionState) -> Box<SubscriptionState> {
    Box::new(SubscriptionState {
        config: state.config.clone(),
        callback_url: state.callback_url.clone(),
        links: BTreeMap::new(),
        ended: state.ended.clone(),
        phase: state.phase.clone(),
        holds: state.holds.clone(),
        failing: state.failing.clone(),
        removed: state.removed.clone(),
        ..*state
    })
}

/// Computes the state of a subscription from its log, page by page.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Replay {
    /// The state so far; `None` before the creation or the first complete snapshot.
    pub state: Option<SubscriptionState>,
    /// The links of a snapshot that is not complete yet.
    links: BTreeMap<StreamName, Link>,
}

impl Replay {
    /// Applies whole messages of the log, in stored form.
    pub fn apply(&mut self, messages: &[Bytes]) -> Result<(), MalformedEvents> {
        for stored in decode(messages)? {
            match stored {
                Stored::SnapshotLinks { links } => self.links.extend(links),
                Stored::Event(SubscriptionEvent::Snapshot { mut state }) => {
                    state.links.append(&mut self.links);
                    self.state = Some(*state);
                }
                Stored::Event(SubscriptionEvent::Format { version }) if version > WITH_HOLDS => {
                    return Err(MalformedEvents(format!(
                        "they have version {version}, and this streamkeeper reads version \
                         {WITH_HOLDS} at most: use the newer streamkeeper"
                    )));
                }
                Stored::Event(event) => {
                    self.links.clear();
                    SubscriptionState::fold(&mut self.state, &event);
                }
            }
        }
        Ok(())
    }
}
