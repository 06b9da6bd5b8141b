//! The commit pipeline: records that were submitted to storage and are not durable yet, in order.
//!
//! An answer is sent only after the records that it depends on are durable. This includes
//! duplicates, rejections and confirmations that a stream exists.

use std::collections::VecDeque;
use std::sync::Arc;

use streamkeeper_protocol::stream::{Compaction, ForkGrant, Origin, StreamId};
use streamkeeper_storage::Chunk;

use super::compaction::Dropped;
use super::message::{ForkError, Permits};
use super::view::View;
use crate::error::{AppendError, CreateError, DeleteError, Unavailable};
use crate::request::{Appended, Created};
use crate::runtime::Reply;
use crate::trace_parent::TraceContext;

/// A response that is sent once its commit is durable. Holds the request's permits until then.
pub(crate) enum PendingReply {
    /// No response: the commit does not belong to a request.
    None,
    Create {
        reply: Reply<Result<Created, CreateError>>,
        answer: Result<Created, CreateError>,
        _permits: Permits,
    },
    Append {
        reply: Reply<Result<Appended, AppendError>>,
        answer: Result<Appended, AppendError>,
        permits: Permits,
    },
    Delete(Reply<Result<(), DeleteError>>, Result<(), DeleteError>),
    Fork(Reply<Result<Box<ForkGrant>, ForkError>>, Result<Box<ForkGrant>, ForkError>),
    Release(Reply<Result<(), Unavailable>>),
    Plan(Reply<Result<Option<Compaction>, Unavailable>>, Option<Compaction>),
    Truncate(Reply<Result<Option<Dropped>, Unavailable>>, Option<Dropped>),
}

/// The effects of a record on other parts of the system, once it is durable.
#[derive(Debug)]
pub(crate) struct Effect {
    /// New messages for the tail cache.
    pub(crate) chunk: Option<Chunk>,
    /// The view to publish.
    pub(crate) view: Option<Arc<View>>,
    /// Whether the record truncates messages in the tail cache.
    pub(crate) truncates: bool,
    /// An ended incarnation whose reference on its source must be released.
    pub(crate) released: Option<(Box<Origin>, StreamId)>,
}

/// One entry of the pipeline.
pub(crate) struct InFlight {
    /// The effect of the commit; `None` for an answer that only waits for earlier commits.
    pub(crate) effect: Option<Effect>,
    pub(crate) answer: PendingReply,
}

/// Commits in flight and the answers that wait for them.
#[derive(Default)]
pub(crate) struct Pipeline {
    queue: VecDeque<InFlight>,
}

impl Pipeline {
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Number of commits in flight and of answers that wait for them.
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Frees the memory of an empty pipeline. Most streams' pipelines are empty most of the time.
    pub(crate) fn shrink(&mut self) {
        if self.queue.is_empty() {
            self.queue = VecDeque::new();
        }
    }

    /// Adds an entry at the end. Allocates space for one entry first, because most streams never
    /// have two.
    fn push(&mut self, entry: InFlight) {
        if self.queue.capacity() == 0 {
            self.queue.reserve_exact(1);
        }
        self.queue.push_back(entry);
    }

    /// Sends the answer as soon as every earlier commit is durable.
    pub(crate) fn answer(&mut self, answer: PendingReply) {
        if self.queue.is_empty() {
            answer.send()
        } else {
            self.push(InFlight { effect: None, answer })
        }
    }

    /// Adds a submitted commit.
    pub(crate) fn submitted(&mut self, effect: Effect, answer: PendingReply) {
        self.push(InFlight { effect: Some(effect), answer });
    }

    /// Removes the oldest commit, which is now durable.
    pub(crate) fn durable(&mut self) -> Option<(Effect, PendingReply)> {
        let entry = self.queue.pop_front()?;
        Some((entry.effect?, entry.answer))
    }

    /// Sends the answers that waited only for commits that are durable now.
    pub(crate) fn send_answers(&mut self) {
        while self.queue.front().is_some_and(|entry| entry.effect.is_none()) {
            if let Some(entry) = self.queue.pop_front() {
                entry.answer.send();
            }
        }
    }

    /// Fails the oldest commit, which was not written, and the answers that depend on it. Returns
    /// the source that it would have released.
    pub(crate) fn refused(&mut self, why: &Unavailable) -> Option<(Box<Origin>, StreamId)> {
        let mut released = None;
        if let Some(entry) = self.queue.pop_front() {
            entry.answer.fail(why.clone());
            released = entry.effect.and_then(|effect| effect.released);
        }
        while self.queue.front().is_some_and(|entry| entry.effect.is_none()) {
            if let Some(entry) = self.queue.pop_front() {
                entry.answer.fail(why.clone());
            }
        }
        released
    }

    /// Fails all entries.
    pub(crate) fn fail(&mut self, why: &Unavailable) {
        for entry in self.queue.drain(..) {
            entry.answer.fail(why.clone());
        }
    }
}

impl PendingReply {
    /// The trace of the request that is answered.
    pub(crate) fn trace(&self) -> Option<&Arc<TraceContext>> {
        match self {
            Self::Append { permits, .. } => permits.trace.as_ref(),
            _ => None,
        }
    }

    /// Sends the answer. The receiver may be gone.
    pub(crate) fn send(self) {
        match self {
            Self::None => {}
            Self::Create { reply, answer, .. } => reply.send(answer),
            Self::Append { reply, answer, .. } => reply.send(answer),
            Self::Delete(reply, answer) => reply.send(answer),
            Self::Fork(reply, answer) => reply.send(answer),
            Self::Release(reply) => reply.send(Ok(())),
            Self::Plan(reply, plan) => reply.send(Ok(plan)),
            Self::Truncate(reply, dropped) => reply.send(Ok(dropped)),
        }
    }

    /// Sends an error instead of the answer.
    pub(crate) fn fail(self, why: Unavailable) {
        match self {
            Self::None => {}
            Self::Create { reply, .. } => fail(reply, why),
            Self::Append { reply, .. } => fail(reply, why),
            Self::Delete(reply, _) => fail(reply, why),
            Self::Fork(reply, _) => fail(reply, why),
            Self::Release(reply) => fail(reply, why),
            Self::Plan(reply, _) => fail(reply, why),
            Self::Truncate(reply, _) => fail(reply, why),
        }
    }
}

fn fail<T, E: From<Unavailable>>(reply: Reply<Result<T, E>>, why: Unavailable) {
    reply.send(Err(why.into()));
}
