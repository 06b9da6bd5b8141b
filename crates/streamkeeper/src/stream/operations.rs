//! Request handling of a stream: decides each request, submits its record and prepares the answer.

use streamkeeper_protocol::Batch;
use streamkeeper_protocol::stream::{
    Append, AppendDecision, AppendRejection, CreateDecision, CreateRejection, ExtendedCreate, Fork,
    ForkGrant, ProducerState, Record, StreamId, StreamState, decide_append, decide_delete,
    decide_expire, decide_extended_create, decide_fork, decide_release,
};
use streamkeeper_supervisor::ChildFailure;

use super::actor::State;
use super::early::{AppendCall, is_gap};
use super::message::{ForkError, Permits};
use super::pipeline::PendingReply;
use crate::error::{AppendError, CreateError, DeleteError, Unavailable};
use crate::request::{AppendOutcome, Appended, Created};
use crate::runtime::Reply;

impl State {
    pub(super) fn create(
        &mut self,
        creation: ExtendedCreate,
        permits: Permits,
        reply: Reply<Result<Created, CreateError>>,
    ) -> Result<(), ChildFailure> {
        self.expire()?;
        let now = self.runtime.clock.now();
        match decide_extended_create(self.pending.as_ref(), creation, now) {
            Ok(CreateDecision::Write(record)) => {
                let answer = created_by(&record);
                self.submit(record, PendingReply::Create { reply, answer, _permits: permits })
            }
            Ok(CreateDecision::Exists) => {
                let answer = self.pending.as_ref().map(exists).ok_or(CreateRejection::NotGranted);
                let answer = answer.map_err(CreateError::from);
                self.pipeline.answer(PendingReply::Create { reply, answer, _permits: permits });
                Ok(())
            }
            Err(rejection) => {
                self.pipeline.answer(PendingReply::Create {
                    reply,
                    answer: Err(rejection.into()),
                    _permits: permits,
                });
                Ok(())
            }
        }
    }

    /// Processes an append, then the appends that have waited for it.
    pub(super) fn append_in_order(&mut self, call: AppendCall) -> Result<(), ChildFailure> {
        let mut next = Some(call);
        while let Some(call) = next {
            let producer = match (&self.early, &call.append.producer) {
                (Some(_), Some(producer)) => Some(producer.clone()),
                _ => None,
            };
            let is_accepted = self.append(call, true)?;
            let accepted = producer.filter(|_| is_accepted);
            next = accepted.and_then(|producer| self.take_successor(&producer));
        }
        Ok(())
    }

    /// Processes an append and returns whether it was accepted. An append after a sequence gap
    /// waits if it may.
    pub(super) fn append(
        &mut self,
        call: AppendCall,
        may_wait: bool,
    ) -> Result<bool, ChildFailure> {
        let now = self.runtime.clock.now();
        // Clone the append, because it may have to wait or to be sent again.
        let decision = decide_append(self.seen_by(call.bound), Append::clone(&call.append), now);
        let call = match &decision {
            Err(rejection) if may_wait && is_gap(rejection) => match self.wait_for_earlier(call) {
                None => return self.expire().map(|()| false),
                Some(call) => call,
            },
            _ => call,
        };
        let is_accepted = matches!(decision, Ok(AppendDecision::Write(_)));
        self.answer_append(decision, call.permits, call.reply)?;
        Ok(is_accepted)
    }

    fn answer_append(
        &mut self,
        decision: Result<AppendDecision, AppendRejection>,
        permits: Permits,
        mut reply: Reply<Result<Appended, AppendError>>,
    ) -> Result<(), ChildFailure> {
        reply.taken();
        match decision {
            // A duplicate gets its original answer even if the stream is full.
            Ok(AppendDecision::Write(record)) if self.exceeds(&record) => {
                count_refusal("stream");
                let limit = self.runtime.config.stream_bytes;
                let answer = Err(AppendError::OverLimit { limit });
                self.pipeline.answer(PendingReply::Append { reply, answer, permits });
                self.expire()
            }
            Ok(AppendDecision::Write(record)) => {
                let answer = Ok(self.appended_by(&record));
                let answer = PendingReply::Append { reply, answer, permits };
                match self.record_restore()? {
                    Ok(()) => self.submit(record, answer),
                    Err(why) => {
                        answer.fail(why);
                        Ok(())
                    }
                }
            }
            Ok(AppendDecision::Duplicate { producer }) => {
                let answer = self.unchanged(AppendOutcome::Duplicate, Some(producer));
                self.pipeline.answer(PendingReply::Append { reply, answer: Ok(answer), permits });
                self.touched()
            }
            Ok(AppendDecision::AlreadyClosed) => {
                let answer = self.unchanged(AppendOutcome::Closed, None);
                self.pipeline.answer(PendingReply::Append { reply, answer: Ok(answer), permits });
                self.touched()
            }
            Err(rejection) => {
                match rejection {
                    AppendRejection::SizeLimit(_) => count_refusal("stream"),
                    AppendRejection::Full => count_refusal("stream-producers"),
                    _ => {}
                }
                self.pipeline.answer(PendingReply::Append {
                    reply,
                    answer: Err(rejection.into()),
                    permits,
                });
                self.expire()
            }
        }
    }

    /// Submits the record of a restore, if the next append is the first one after it. The inner
    /// error means that storage has refused it, so the append must not be written.
    fn record_restore(&mut self) -> Result<Result<(), Unavailable>, ChildFailure> {
        let Some(record) = self.pending.as_ref().and_then(StreamState::restore_record) else {
            return Ok(Ok(()));
        };
        let version = |actor: &Self| actor.pending.as_ref().map(|state| state.version);
        let before = version(self);
        self.submit(record, PendingReply::None)?;
        if version(self) != before {
            return Ok(Ok(()));
        }
        let refusal = self.runtime.storage.health().writable().err();
        Ok(Err(refusal.map_or(Unavailable::Overloaded, Unavailable::from)))
    }

    /// Whether a record would exceed the stream's size limit.
    fn exceeds(&self, record: &Record) -> bool {
        let limit = self.runtime.config.stream_bytes;
        let Some(state) = self.pending.as_ref().filter(|_| limit > 0) else { return false };
        let more = record.batch().map_or(0, Batch::size);
        more > 0 && state.tail.saturating_sub(state.earliest).saturating_add(more) > limit
    }

    /// The pending state, unless a request is bound to another incarnation.
    fn seen_by(&self, bound: Option<StreamId>) -> Option<&StreamState> {
        self.pending.as_ref().filter(|state| bound.is_none_or(|bound| bound == state.id))
    }

    pub(super) fn delete(
        &mut self,
        bound: Option<StreamId>,
        reply: Reply<Result<(), DeleteError>>,
    ) -> Result<(), ChildFailure> {
        match decide_delete(self.seen_by(bound), self.runtime.clock.now()) {
            Ok(record) => self.submit(record, PendingReply::Delete(reply, Ok(()))),
            Err(rejection) => {
                self.pipeline.answer(PendingReply::Delete(reply, Err(rejection.into())));
                self.expire()
            }
        }
    }

    pub(super) fn fork(
        &mut self,
        fork: &Fork,
        reply: Reply<Result<Box<ForkGrant>, ForkError>>,
    ) -> Result<(), ChildFailure> {
        match decide_fork(self.pending.as_ref(), fork, self.runtime.clock.now()) {
            Ok(grant) => {
                self.submit(grant.record.clone(), PendingReply::Fork(reply, Ok(Box::new(grant))))
            }
            Err(rejection) => {
                self.pipeline.answer(PendingReply::Fork(reply, Err(rejection.into())));
                self.expire()
            }
        }
    }

    pub(super) fn release(
        &mut self,
        fork: StreamId,
        reply: Reply<Result<(), Unavailable>>,
    ) -> Result<(), ChildFailure> {
        match decide_release(self.pending.as_ref(), fork) {
            Some(record) => self.submit(record, PendingReply::Release(reply)),
            None => {
                self.pipeline.answer(PendingReply::Release(reply));
                Ok(())
            }
        }
    }

    /// Records the time of the last use, which readers have updated in memory.
    pub(super) fn record_access(&mut self) -> Result<(), ChildFailure> {
        match &self.pending {
            Some(state) if !state.soft_deleted && !state.is_expired(self.runtime.clock.now()) => {
                self.submit(Record::Touched { at: self.last_use() }, PendingReply::None)
            }
            _ => Ok(()),
        }
    }

    /// Ends the stream if it has expired; otherwise makes sure that the timer is running.
    pub(super) fn expire(&mut self) -> Result<(), ChildFailure> {
        if let Some(record) = decide_expire(self.pending.as_ref(), self.runtime.clock.now()) {
            self.disarm();
            return self.submit(record, PendingReply::None);
        }
        self.arm();
        Ok(())
    }

    /// Counts a request that changes nothing as a use of the stream.
    fn touched(&mut self) -> Result<(), ChildFailure> {
        let Some(incarnation) = &self.incarnation else { return Ok(()) };
        if incarnation.access.note(self.runtime.clock.now(), incarnation.config.expiry) {
            self.record_access()
        } else {
            Ok(())
        }
    }

    /// The id of the pending state. Only an existing stream accepts an append.
    fn pending_id(&self) -> StreamId {
        self.pending.as_ref().map_or(StreamId::new(uuid::Uuid::nil()), |state| state.id)
    }

    fn appended_by(&self, record: &Record) -> Appended {
        let state = self.pending.as_ref();
        let (closes, producer) = match record {
            Record::Appended { closes, producer, .. } => (*closes, producer.as_ref()),
            _ => (false, None),
        };
        let added = record.batch().map(|batch| batch.size());
        let next_offset =
            state.map(|state| state.incarnation().offset(state.tail + added.unwrap_or(0)));
        Appended {
            id: self.pending_id(),
            outcome: added.map_or(AppendOutcome::Closed, |_| AppendOutcome::Appended),
            next_offset: next_offset.unwrap_or_default(),
            closed: closes,
            producer: producer.map(|p| ProducerState { epoch: p.epoch, last_seq: p.seq }),
        }
    }

    fn unchanged(&self, outcome: AppendOutcome, producer: Option<ProducerState>) -> Appended {
        let state = self.pending.as_ref();
        Appended {
            id: self.pending_id(),
            outcome,
            next_offset: state.map(StreamState::next_offset).unwrap_or_default(),
            closed: state.is_some_and(|state| state.closed),
            producer,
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
