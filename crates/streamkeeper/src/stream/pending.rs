//! The pending state of a stream: its state after all submitted records, durable or not.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::stream::{Record, StreamId, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::{Chunk, Entry};

use super::commits::Effect;
use super::hooks::Environment;
use super::last_access::LastAccess;
use super::tail_cache::TailCache;
use super::view::{Incarnation, View};

/// The state against which the actor decides.
pub(super) struct PendingState {
    /// `None` while the stream does not exist.
    state: Option<StreamState>,
    /// The part that all views of the current incarnation share.
    incarnation: Option<Arc<Incarnation>>,
}

impl PendingState {
    /// Creates the state of an actor that starts.
    pub(super) fn recover(stored: Option<StreamState>, environment: &Environment) -> Self {
        let mut pending = Self { state: None, incarnation: None };
        pending.replace(stored, None, environment);
        if let Some((state, access)) = pending.get().zip(pending.last_access()) {
            access.recover(state, &environment.runtime);
        }
        pending.apply_reads();
        pending
    }

    /// Replaces the state by the stored one. `published` keeps its tail cache if it is the same
    /// incarnation.
    pub(super) fn replace(
        &mut self,
        stored: Option<StreamState>,
        published: Option<Arc<Incarnation>>,
        environment: &Environment,
    ) {
        let producers = self.chosen_producers();
        self.state = stored;
        self.note_producers(producers, environment);
        let run = environment.runtime.storage.run(&environment.name);
        if let Some((state, run)) = self.state.as_mut().zip(run) {
            state.enter(run);
        }
        self.incarnation = self.state.as_ref().map(|state| {
            let published = published.filter(|incarnation| incarnation.id == state.id);
            published.unwrap_or_else(|| new_incarnation(state, environment))
        });
    }

    pub(super) fn get(&self) -> Option<&StreamState> {
        self.state.as_ref()
    }

    /// The state, unless a request is bound to another incarnation.
    pub(super) fn seen_by(&self, bound: Option<StreamId>) -> Option<&StreamState> {
        self.get().filter(|state| bound.is_none_or(|bound| bound == state.id))
    }

    /// Creates a view of the state. It may be published once the state is durable.
    pub(super) fn view(&self) -> Arc<View> {
        View::of(self.get(), self.incarnation.as_ref())
    }

    /// Creates the entry that stores a record after all submitted ones.
    pub(super) fn entry(&self, name: &StreamName, record: Record) -> Entry {
        let id = match (&record, self.get()) {
            (Record::Created { id, .. }, _) => *id,
            (_, Some(state)) => state.id,
            (_, None) => unreachable!("only a creation is decided without a stream"),
        };
        debug_assert!(
            self.get().is_none_or(|state| state.id == id),
            "a stream ends before its successor is created"
        );
        let follows = self.get().map_or(0, |state| state.version);
        Entry { name: name.clone(), id, follows, record }
    }

    /// Applies a submitted record. Returns the effect to publish when it is durable.
    pub(super) fn apply(&mut self, record: Record, environment: &Environment) -> Effect {
        let ending = self.get().filter(|state| state.origin.is_some() && state.ends_with(&record));
        let ended_fork = ending.and_then(|state| Some((state.origin.clone()?, state.id)));
        let producers = self.chosen_producers();
        StreamState::fold(&mut self.state, &record);
        self.note_producers(producers, environment);
        match &record {
            Record::Created { at, .. } => {
                // Readers see the previous incarnation until this one is durable.
                self.incarnation = self.get().map(|state| new_incarnation(state, environment));
                self.last_access().into_iter().for_each(|access| access.record(*at));
            }
            Record::Appended { at, .. } | Record::Touched { at } if self.has_sliding_expiry() => {
                self.last_access().into_iter().for_each(|access| access.record(*at));
            }
            _ => {}
        }
        let is_visible = !matches!(record, Record::Touched { .. });
        let truncates = matches!(record, Record::Truncated { .. });
        let chunk = self.get().zip(record.into_batch());
        let chunk =
            chunk.map(|(state, batch)| Chunk { position: state.tail - batch.size(), batch });
        Effect { chunk, view: is_visible.then(|| self.view()), truncates, ended_fork }
    }

    /// Extends the TTL by the reads, which update the time of the last use only in memory.
    pub(super) fn apply_reads(&mut self) {
        if self.has_sliding_expiry()
            && let Some((state, incarnation)) = self.state.as_mut().zip(self.incarnation.as_ref())
        {
            state.touch(incarnation.access.latest());
        }
    }

    /// Number of the producers that count towards the limit of a stream that can be written.
    fn chosen_producers(&self) -> usize {
        let open = self.get().filter(|state| !state.closed && !state.soft_deleted);
        open.map_or(0, |state| state.producers.chosen_count())
    }

    fn note_producers(&self, before: usize, environment: &Environment) {
        environment.runtime.many_producers.note(&environment.name, before, self.chosen_producers());
    }

    pub(super) fn has_sliding_expiry(&self) -> bool {
        self.get().is_some_and(|state| state.config.expiry.slides())
    }

    pub(super) fn last_access(&self) -> Option<&Arc<LastAccess>> {
        self.incarnation.as_ref().map(|incarnation| &incarnation.access)
    }

    /// Updates the time of the last use. Returns whether it must be stored now.
    pub(super) fn note_use(&self, now: Timestamp) -> bool {
        let incarnation = self.incarnation.as_ref();
        incarnation.is_some_and(|it| it.access.note(now, it.config.expiry))
    }

    /// Counts an append that the storage cannot take as a use.
    pub(super) fn note_refused_use(&self, now: Timestamp) {
        if let Some(incarnation) = &self.incarnation {
            incarnation.access.renew(now, Duration::ZERO, incarnation.config.expiry);
        }
    }

    /// Time of the last use, stored or in memory.
    pub(super) fn last_use(&self) -> Timestamp {
        let stored = self.get().map_or(Timestamp::MIN, |state| state.touched_at);
        self.last_access().map_or(stored, |access| access.latest().max(stored))
    }

    /// Time at which the stream expires unless it is used.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let state = self.get().filter(|state| !state.soft_deleted)?;
        state.config.expiry.deadline(self.last_use())
    }
}

fn new_incarnation(state: &StreamState, environment: &Environment) -> Arc<Incarnation> {
    let access = environment.host.last_access().of_incarnation(state.id);
    Incarnation::of(state, TailCache::new(&environment.runtime), access)
}
