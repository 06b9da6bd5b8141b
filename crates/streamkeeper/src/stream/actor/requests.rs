//! The requests of clients: decides each one, submits its record and prepares its reply.

use streamkeeper_protocol::Batch;
use streamkeeper_protocol::stream::{
    Append, AppendDecision, AppendRejection, ClaimDecision, Create, CreateDecision,
    CreateRejection, Fork, ForkGrant, ProducerState, Record, StreamId, StreamState, decide_append,
    decide_create, decide_delete, decide_fork, decide_release, decide_unexpired_append,
};
use streamkeeper_supervisor::ChildFailure;
use tokio::time::Instant;

use super::{Step, StreamActor};
use crate::crash::RequestKind;
use crate::error::{AppendError, CreateError, DeleteError, Unavailable};
use crate::request::{AppendOutcome, Appended, Created};
use crate::runtime::Reply;
use crate::stream::early::{AppendCall, is_gap};
use crate::stream::message::{CallError, ForkError, Permits};
use crate::stream::pending_reply::PendingReply;

impl StreamActor {
    pub(super) fn create(
        &mut self,
        creation: Create,
        permits: Permits,
        reply: Reply<Result<Created, CreateError>>,
    ) -> Step {
        self.expire()?;
        let answer = match decide_create(self.pending.get(), creation, self.now()) {
            Ok(CreateDecision::Write(record)) => {
                let answer = created_by(&record);
                let reply = PendingReply::Create { reply, answer, _permits: permits };
                return self.submit(record, reply);
            }
            Ok(CreateDecision::Exists) => {
                self.pending.get().map(exists).ok_or(CreateRejection::NotGranted)
            }
            Err(rejection) => Err(rejection),
        };
        let answer = answer.map_err(CreateError::from);
        self.commits.reply_in_order(PendingReply::Create { reply, answer, _permits: permits });
        Ok(())
    }

    /// Processes an append, then the appends that have waited for it.
    pub(super) fn append_in_order(&mut self, call: AppendCall) -> Step {
        let mut next = Some(call);
        while let Some(call) = next {
            let producer = call.append.producer.as_ref().filter(|_| !self.early.is_empty());
            let producer = producer.cloned();
            let is_accepted = self.append(call, true)?;
            let accepted = producer.filter(|_| is_accepted);
            next = accepted.and_then(|producer| self.early.take_successor(&producer));
        }
        Ok(())
    }

    /// Rejects the waiting appends whose predecessors are not on their way.
    pub(super) fn check_early_appends(&mut self) -> Step {
        self.request = Some(RequestKind::Append);
        let now = Instant::now();
        while let Some(call) = self.early.take_overdue(now, &self.environment.runtime) {
            match self.outage.refusal() {
                Some(why) => call.reply.send(Err(why.into())),
                None => _ = self.append(call, false)?,
            }
        }
        Ok(())
    }

    /// Processes an append and returns whether it was accepted. An append after a sequence gap
    /// waits if it may.
    fn append(&mut self, call: AppendCall, may_wait: bool) -> Result<bool, ChildFailure> {
        // The decision consumes a copy, because the append may have to wait.
        let append = Append::clone(&call.append);
        let now = self.now();
        let state = self.pending.seen_by(call.bound);
        let decision = if self.is_kept(now) {
            decide_unexpired_append(state, append, now)
        } else {
            decide_append(state, append, now)
        };
        let runtime = &self.environment.runtime;
        if may_wait && decision.as_ref().is_err_and(is_gap) && self.early.admits(&call, runtime) {
            self.early.add(call);
            return self.expire().map(|()| false);
        }
        // Every other stale epoch is at most the current one.
        if let Err(AppendRejection::StaleEpoch { current }) = &decision
            && call.append.producer.as_ref().is_some_and(|producer| producer.epoch > *current)
        {
            metrics::counter!("streamkeeper_future_epochs_refused_total").increment(1);
        }
        let is_accepted = matches!(
            decision,
            Ok(AppendDecision::Write(_)
                | AppendDecision::Claim(ClaimDecision { record: Some(_), .. }))
        );
        self.answer_append(decision, call.permits, call.reply)?;
        Ok(is_accepted)
    }

    fn answer_append(
        &mut self,
        decision: Result<AppendDecision, AppendRejection>,
        permits: Permits,
        mut reply: Reply<Result<Appended, AppendError>>,
    ) -> Step {
        reply.taken();
        match decision {
            // A duplicate gets its original answer even if the stream is full.
            Ok(AppendDecision::Write(record)) if self.exceeds(&record) => {
                count_refusal("stream");
                let limit = self.environment.runtime.config.stream_bytes;
                let answer = Err(AppendError::OverLimit { limit });
                self.commits.reply_in_order(PendingReply::Append { reply, answer, permits });
                self.expire()
            }
            Ok(AppendDecision::Write(record)) => {
                let answer = Ok(self.appended_by(&record));
                self.write_append(record, PendingReply::Append { reply, answer, permits })
            }
            Ok(AppendDecision::Duplicate { producer }) => {
                let answer = Ok(self.unchanged(AppendOutcome::Duplicate, Some(producer)));
                self.answer_unchanged(PendingReply::Append { reply, answer, permits })
            }
            Ok(AppendDecision::RepeatedKey) => {
                let answer = Ok(self.unchanged(AppendOutcome::Duplicate, None));
                self.answer_unchanged(PendingReply::Append { reply, answer, permits })
            }
            Ok(AppendDecision::AlreadyClosed) => {
                let answer = Ok(self.unchanged(AppendOutcome::Closed, None));
                self.answer_unchanged(PendingReply::Append { reply, answer, permits })
            }
            Ok(AppendDecision::Claim(ClaimDecision { record, producer, note, .. })) => {
                let answer =
                    Ok(Appended { note, ..self.unchanged(AppendOutcome::Appended, producer) });
                let reply = PendingReply::Append { reply, answer, permits };
                match record {
                    Some(record) => self.write_append(record, reply),
                    None => self.answer_unchanged(reply),
                }
            }
            Err(rejection) => {
                match rejection {
                    AppendRejection::SizeLimit(_) => count_refusal("stream"),
                    AppendRejection::TooManyProducers => count_refusal("stream-producers"),
                    _ => {}
                }
                self.commits.reply_in_order(PendingReply::Append {
                    reply,
                    answer: Err(rejection.into()),
                    permits,
                });
                self.expire()
            }
        }
    }

    fn write_append(&mut self, record: Record, answer: PendingReply) -> Step {
        match self.record_run(&record)? {
            Ok(()) => self.submit(record, answer),
            Err(why) => {
                self.note_failure(answer.kind());
                answer.fail(why);
                Ok(())
            }
        }
    }

    /// Answers an accepted request that writes nothing, once all earlier records are durable.
    fn answer_unchanged(&mut self, answer: PendingReply) -> Step {
        self.commits.reply_in_order(answer);
        self.touch()
    }

    /// Submits the record of the run, if an append has its first messages. Both share a sync. The
    /// inner error means that storage has refused it, so the append must not be written.
    fn record_run(&mut self, append: &Record) -> Result<Result<(), Unavailable>, ChildFailure> {
        let state = self.pending.get().filter(|_| append.batch().is_some());
        let Some(record) = state.and_then(StreamState::run_record) else {
            return Ok(Ok(()));
        };
        let version = |actor: &Self| actor.pending.get().map(|state| state.version);
        let before = version(self);
        self.submit(record, PendingReply::None)?;
        if version(self) != before {
            return Ok(Ok(()));
        }
        let refusal = self.environment.runtime.storage.health().writable().err();
        Ok(Err(refusal.map_or(Unavailable::Overloaded, Unavailable::from)))
    }

    /// Whether a record would exceed the stream's size limit.
    fn exceeds(&self, record: &Record) -> bool {
        let limit = self.environment.runtime.config.stream_bytes;
        let Some(state) = self.pending.get().filter(|_| limit > 0) else { return false };
        let more = record.batch().map_or(0, Batch::size);
        more > 0 && state.tail.saturating_sub(state.earliest).saturating_add(more) > limit
    }

    pub(super) fn delete(
        &mut self,
        bound: Option<StreamId>,
        reply: Reply<Result<(), DeleteError>>,
    ) -> Step {
        match decide_delete(self.pending.seen_by(bound), self.expiry_time()) {
            Ok(record) => self.submit(record, PendingReply::Delete(reply, Ok(()))),
            Err(rejection) => {
                self.commits.reply_in_order(PendingReply::Delete(reply, Err(rejection.into())));
                self.expire()
            }
        }
    }

    pub(super) fn fork(
        &mut self,
        fork: &Fork,
        reply: Reply<Result<Box<ForkGrant>, ForkError>>,
    ) -> Step {
        match decide_fork(self.pending.get(), fork, self.expiry_time()) {
            Ok(grant) => {
                self.submit(grant.record.clone(), PendingReply::Fork(reply, Ok(Box::new(grant))))
            }
            Err(rejection) => {
                self.commits.reply_in_order(PendingReply::Fork(reply, Err(rejection.into())));
                self.expire()
            }
        }
    }

    pub(super) fn release(&mut self, fork: StreamId, reply: Reply<Result<(), CallError>>) -> Step {
        match decide_release(self.pending.get(), fork) {
            Some(record) => self.submit(record, PendingReply::Release(reply)),
            None => {
                self.commits.reply_in_order(PendingReply::Release(reply));
                Ok(())
            }
        }
    }

    /// The id of the pending state. Only an existing stream accepts an append.
    fn pending_id(&self) -> StreamId {
        self.pending.get().map_or(StreamId::new(uuid::Uuid::nil()), |state| state.id)
    }

    fn appended_by(&self, record: &Record) -> Appended {
        let state = self.pending.get();
        let (closes, producer) = match record {
            Record::Appended { closes, producer, .. } => (*closes, producer.as_ref()),
            _ => (false, None),
        };
        let producer = producer.filter(|producer| !producer.id.is_key());
        let added = record.batch().map(|batch| batch.size());
        let next_offset = state.map(|state| state.epochs.offset(state.tail + added.unwrap_or(0)));
        Appended {
            id: self.pending_id(),
            outcome: if closes && added.is_none() {
                AppendOutcome::Closed
            } else {
                AppendOutcome::Appended
            },
            next_offset: next_offset.unwrap_or_default(),
            closed: closes,
            producer: producer.map(|p| ProducerState { epoch: p.epoch, last_seq: p.seq }),
            note: None,
        }
    }

    fn unchanged(&self, outcome: AppendOutcome, producer: Option<ProducerState>) -> Appended {
        let state = self.pending.get();
        Appended {
            id: self.pending_id(),
            outcome,
            next_offset: state.map_or_default(StreamState::next_offset),
            closed: state.is_some_and(|state| state.closed),
            producer,
            note: None,
        }
    }
}

/// Counts an append that was rejected because of a quota.
fn count_refusal(quota: &'static str) {
    metrics::counter!("streamkeeper_quota_refusals_total", "quota" => quota).increment(1);
}

fn exists(state: &StreamState) -> Created {
    Created {
        id: state.id,
        fresh: false,
        content_type: state.config.content_type.clone(),
        next_offset: state.next_offset(),
        closed: state.closed,
    }
}

fn created_by(record: &Record) -> Result<Created, CreateError> {
    let mut state = None;
    StreamState::fold(&mut state, record);
    let state = state.ok_or(CreateRejection::NotGranted)?;
    Ok(Created { fresh: true, ..exists(&state) })
}
