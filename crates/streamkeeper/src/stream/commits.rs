//! The commits in flight: records that were submitted and are not durable yet, in order.
//!
//! A reply is sent only after the records that it depends on are durable. That includes duplicates,
//! rejections and confirmations that a stream exists, so these replies wait in the same queue.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};

use streamkeeper_protocol::stream::{Origin, StreamId};
use streamkeeper_storage::{Chunk, Commit};

use super::completions::{CommitNotifier, Completions, Outcome};
use super::pending_reply::PendingReply;
use super::view::View;
use crate::error::Unavailable;

/// A fork that has ended, with the source that holds a reference for it.
pub(crate) type EndedFork = (Box<Origin>, StreamId);

/// The effects of a record on other parts of the system, once it is durable.
#[derive(Debug, Default)]
pub(super) struct Effect {
    /// New messages for the tail cache.
    pub(super) chunk: Option<Chunk>,
    /// The view to publish.
    pub(super) view: Option<Arc<View>>,
    /// Whether the record truncates messages in the tail cache.
    pub(super) truncates: bool,
    pub(super) ended_fork: Option<EndedFork>,
}

/// A commit whose outcome the storage has reported.
pub(super) struct SettledCommit {
    pub(super) outcome: Outcome,
    pub(super) effect: Effect,
    pub(super) reply: PendingReply,
}

struct InFlight {
    /// The effect of the commit; `None` for a reply that only depends on earlier commits.
    effect: Option<Effect>,
    reply: PendingReply,
}

/// The commits in flight, and the replies that wait for them.
pub(super) struct Commits {
    queue: VecDeque<InFlight>,
    /// The outcomes of the oldest commits in the queue.
    completions: Arc<Completions>,
}

impl Commits {
    pub(super) fn new(notifier: CommitNotifier) -> Self {
        Self { queue: VecDeque::new(), completions: Completions::new(notifier) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Number of commits and of replies that wait for them.
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Number of commits.
    pub(super) fn records(&self) -> usize {
        self.queue.iter().filter(|entry| entry.effect.is_some()).count()
    }

    /// The forks that the commits end.
    pub(super) fn ending_forks(&self) -> impl Iterator<Item = EndedFork> {
        self.queue.iter().filter_map(|entry| entry.effect.as_ref()?.ended_fork.clone())
    }

    /// Frees the memory of an empty queue. Most queues are empty most of the time.
    pub(super) fn shrink(&mut self) {
        if self.queue.is_empty() {
            self.queue = VecDeque::new();
        }
    }

    /// Adds a commit that the storage has accepted.
    pub(super) fn add(&mut self, commit: Commit, effect: Effect, reply: PendingReply) {
        self.push(InFlight { effect: Some(effect), reply });
        let completions = self.completions.clone();
        commit.on_outcome(move |outcome| completions.report(outcome));
    }

    /// Adds a commit that is durable already, but must be published after earlier ones.
    pub(super) fn add_durable(&mut self, effect: Effect, reply: PendingReply) {
        self.add(Commit::ready(Ok(())), effect, reply);
    }

    /// Sends a reply as soon as every earlier commit is durable.
    pub(super) fn reply_in_order(&mut self, reply: PendingReply) {
        if self.queue.is_empty() {
            reply.send();
        } else {
            self.push(InFlight { effect: None, reply });
        }
    }

    fn push(&mut self, entry: InFlight) {
        // Most streams never have two entries.
        if self.queue.capacity() == 0 {
            self.queue.reserve_exact(1);
        }
        self.queue.push_back(entry);
    }

    /// Completes when the oldest commit has an outcome.
    pub(super) fn poll_outcome(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.queue.is_empty() { Poll::Pending } else { self.completions.poll(context) }
    }

    /// Removes the oldest commit if it has an outcome. The caller then sends or fails the replies
    /// that depend on it.
    pub(super) fn next_settled(&mut self) -> Option<SettledCommit> {
        self.queue.front()?;
        let outcome = self.completions.pop()?;
        let InFlight { effect, reply } = self.queue.pop_front()?;
        debug_assert!(effect.is_some(), "an outcome belongs to a commit, not to a waiting reply");
        Some(SettledCommit { outcome, effect: effect.unwrap_or_default(), reply })
    }

    /// Sends the replies that waited only for commits that are durable now.
    pub(super) fn send_dependent_replies(&mut self) {
        while let Some(reply) = self.next_dependent_reply() {
            reply.send();
        }
    }

    /// Fails the replies that depend on a commit that has failed.
    pub(super) fn fail_dependent_replies(&mut self, why: &Unavailable) {
        while let Some(reply) = self.next_dependent_reply() {
            reply.fail(why.clone());
        }
    }

    fn next_dependent_reply(&mut self) -> Option<PendingReply> {
        self.queue.front().filter(|entry| entry.effect.is_none())?;
        self.queue.pop_front().map(|entry| entry.reply)
    }

    pub(super) fn fail_all(&mut self, why: &Unavailable) {
        for entry in self.queue.drain(..) {
            entry.reply.fail(why.clone());
        }
    }

    /// Moves all commits and replies to a new owner.
    pub(super) fn take(&mut self) -> Self {
        Self { queue: std::mem::take(&mut self.queue), completions: self.completions.clone() }
    }
}
