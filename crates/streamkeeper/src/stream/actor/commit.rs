//! The way of a record: to the storage, and once it is durable, to the readers.

use streamkeeper_protocol::stream::Record;

use super::{Step, StreamActor};
use crate::stream::commits::{Effect, SettledCommit};
use crate::stream::outage::{is_passing, outcome_after};
use crate::stream::pending_reply::PendingReply;
use crate::stream::view::View;

impl StreamActor {
    /// Submits a record. When it is durable, its effect is published and the reply is sent.
    pub(super) fn submit(&mut self, record: Record, reply: PendingReply) -> Step {
        // The storage writes one copy, and the actor applies the other. They share their bytes.
        let entry = self.pending.entry(&self.environment.name, record.clone());
        let commit = match self.environment.runtime.storage.commit(entry).try_outcome() {
            Ok(Err(error)) => return self.refused(error, &record, reply),
            Ok(Ok(())) => None,
            Err(commit) => Some(commit),
        };
        let effect = self.apply(record);
        match commit {
            Some(commit) => self.commits.add(commit, effect, reply),
            None if self.commits.is_empty() => self.durable(effect, reply),
            None => self.commits.add_durable(effect, reply),
        }
        Ok(())
    }

    /// Applies a submitted record to the pending state.
    fn apply(&mut self, record: Record) -> Effect {
        let is_creation = matches!(record, Record::Created { .. });
        let effect = self.pending.apply(record, &self.environment);
        if is_creation {
            self.timer.stop();
            self.start_timer();
        }
        effect
    }

    /// Processes all outcomes that the storage has reported.
    pub(super) fn take_outcomes(&mut self) -> Step {
        while let Some(SettledCommit { outcome, effect, reply }) = self.commits.next_settled() {
            self.request = reply.kind();
            match outcome_after(self.outage.error(), outcome) {
                Ok(()) => {
                    self.durable(effect, reply);
                    self.commits.send_dependent_replies();
                }
                Err(error) if is_passing(&error) => self.not_written(error, effect, reply),
                Err(error) => {
                    // Later commits depend on the failed one, so they fail too.
                    reply.fail(error.clone().into());
                    self.commits.fail_all(&error.clone().into());
                    return self.handle_permanent_failure(&error);
                }
            }
        }
        Ok(())
    }

    fn durable(&mut self, effect: Effect, reply: PendingReply) {
        self.storage_works();
        self.publish(effect, reply);
    }

    /// Publishes a durable change to readers, and answers the request that caused it.
    pub(super) fn publish(&mut self, effect: Effect, reply: PendingReply) {
        if let Some((origin, id)) = effect.ended_fork {
            self.environment.host.fork_ended(*origin, id);
        }
        let Some(view) = effect.view else { return reply.send() };
        if cfg!(debug_assertions) {
            view.assert_follows(&self.readers.view(), effect.chunk.as_ref());
        }
        let id_of = |view: &View| view.live().map(|live| live.incarnation.id);
        if effect.chunk.is_none() && id_of(&view) != id_of(&self.readers.view()) {
            self.environment.host.incarnation_changed();
        }
        if let (Some(chunk), View::Live(live)) = (effect.chunk, &*view) {
            live.remember(chunk);
        }
        self.environment.hooks.published(&view, reply.trace());
        if matches!(*view, View::SoftDeleted) && self.readers.view().live().is_some() {
            self.check_forks();
        }
        self.readers.publish(view.clone());
        if let (true, View::Live(live)) = (effect.truncates, &*view) {
            live.recent.truncate_before(live.earliest);
        }
        self.notify_retention();
        // The task that is woken last runs next (see `streamkeeper_scheduling`). Followers can
        // wait: unlike a writer or a long-poll, they hold up no further request.
        self.readers.notify_followers();
        reply.send();
        self.readers.answer_waiters(&view);
    }

    /// Lets the host release the forks that this stream refers to and that no longer exist.
    pub(super) fn check_forks(&self) {
        if let Some(state) = self.pending.get() {
            self.environment.host.check_forks(state);
        }
    }
}
