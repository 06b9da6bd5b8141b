//! The requests and readers that wait for the next actor of a stream.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::error::Unavailable;
use crate::registry::guard::SlotGuard;
use crate::runtime::Reply;
use crate::stream::{CallError, Handle, Message};

/// Number of readers from which those that have given up are removed.
const MIN_SWEEP: usize = 16;

/// Someone who needs the actor of a stream.
pub(in crate::registry) enum Visitor {
    Request(Message),
    Reader(ReaderReply, Intent),
}

/// The reason for which a caller needs the view of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    /// To read or append. That renews a TTL, even if the stream has no actor.
    Use,
    /// For anything else, such as its metadata.
    Inspect,
}

type ReaderReply = Reply<Result<Source, CallError>>;

/// The origin of a reader's view.
#[derive(Debug)]
pub(crate) enum Source {
    Actor(Arc<Handle>),
    /// The stream is suspended, so the view was loaded from the storage.
    Storage(Box<Suspension>),
}

/// The state of a stream that is quarantined, or whose restart is further away than requests wait.
#[derive(Debug)]
pub(crate) struct Suspension {
    /// The error for new data.
    pub(in crate::registry) refusal: Unavailable,
    /// Cancelled when the suspension ends or data is removed.
    pub(in crate::registry) changed: CancellationToken,
    pub(in crate::registry) guard: Weak<SlotGuard>,
}

/// Cancels its tokens when it is dropped.
#[derive(Default)]
pub(super) struct Signal(CancellationToken);

/// The visitors of one stream. Requests keep their order.
#[derive(Default)]
pub(in crate::registry) struct WaitQueue {
    requests: VecDeque<Message>,
    readers: Vec<ReaderReply>,
    /// The arrival of the first visitor that uses the stream.
    first_use: Option<Instant>,
    /// Stops the task that limits the wait.
    timer: Option<Signal>,
}

impl Visitor {
    /// Whether the visit renews a TTL.
    pub(in crate::registry) fn is_use(&self) -> bool {
        match self {
            Self::Request(message) => message.is_use(),
            Self::Reader(_, intent) => *intent == Intent::Use,
        }
    }

    pub(in crate::registry) fn reject(self, why: &CallError) {
        match self {
            Self::Request(message) => message.reject(why),
            Self::Reader(reply, _) => reply.send(Err(why.clone())),
        }
    }
}

impl Source {
    /// Returns the actor, or the reason why a suspended stream has none.
    pub(crate) fn into_actor(self) -> Result<Arc<Handle>, Unavailable> {
        match self {
            Self::Actor(handle) => Ok(handle),
            Self::Storage(suspension) => Err(suspension.refusal),
        }
    }
}

impl Suspension {
    /// Whether the view that was loaded may be outdated.
    pub(crate) fn has_changed(&self) -> bool {
        self.changed.is_cancelled()
    }

    /// Completes when [`has_changed`](Self::has_changed) becomes true. Cancel safe.
    pub(crate) async fn changed(&self) {
        self.changed.cancelled().await;
    }
}

impl Signal {
    pub(super) fn token(&self) -> CancellationToken {
        self.0.clone()
    }
}

impl Drop for Signal {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl WaitQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.readers.is_empty()
    }

    /// Time for which the first read or append has waited; `None` if there is none.
    pub(in crate::registry) fn longest_use_wait(&self) -> Option<Duration> {
        self.first_use.map(|arrival| arrival.elapsed())
    }

    pub(super) fn push(&mut self, visitor: Visitor) {
        if visitor.is_use() {
            self.first_use.get_or_insert_with(Instant::now);
        }
        match visitor {
            Visitor::Request(message) => self.requests.push_back(message),
            Visitor::Reader(reply, _) => {
                if self.readers.len() >= MIN_SWEEP && self.readers.len().is_power_of_two() {
                    self.readers.retain(|reader| !reader.is_closed());
                }
                self.readers.push(reply);
            }
        }
    }

    /// Adds the requests of the previous actor, which arrived before all that wait here.
    pub(super) fn prepend(&mut self, mut requests: VecDeque<Message>) {
        if requests.iter().any(Message::is_use) {
            self.first_use.get_or_insert_with(Instant::now);
        }
        requests.append(&mut self.requests);
        self.requests = requests;
    }

    pub(super) fn has_creation(&self) -> bool {
        self.requests.iter().any(is_creation)
    }

    /// Takes the readers, and the requests before the first creation.
    pub(super) fn take_until_creation(&mut self) -> Self {
        let count = self.requests.iter().position(is_creation).unwrap_or(self.requests.len());
        let requests = self.requests.drain(..count).collect();
        Self { requests, readers: std::mem::take(&mut self.readers), ..Self::default() }
    }

    /// Returns the token of a new timer; `None` if one is running.
    pub(super) fn start_timer(&mut self) -> Option<CancellationToken> {
        self.timer.is_none().then(|| self.timer.insert(Signal::default()).token())
    }

    pub(super) fn stop_timer(&mut self) {
        self.timer = None;
    }

    /// Passes all visitors to an actor. Returns `false` and keeps the rest if the actor has ended.
    pub(super) fn pass_to(&mut self, handle: &Arc<Handle>) -> bool {
        while let Some(request) = self.requests.pop_front() {
            if let Some(request) = handle.send(request) {
                self.requests.push_front(request);
                return false;
            }
        }
        for reader in self.readers.drain(..) {
            reader.send(Ok(Source::Actor(handle.clone())));
        }
        true
    }

    /// Returns the visitors. Their uses must have been counted.
    pub(in crate::registry) fn into_visitors(self) -> impl Iterator<Item = Visitor> {
        let requests = self.requests.into_iter().map(Visitor::Request);
        requests.chain(self.readers.into_iter().map(|it| Visitor::Reader(it, Intent::Inspect)))
    }

    pub(in crate::registry) fn reject(self, why: &CallError) {
        self.into_visitors().for_each(|visitor| visitor.reject(why));
    }
}

fn is_creation(message: &Message) -> bool {
    matches!(message, Message::Create { .. })
}
