//! The requests of retention: plan a removal, and remove the data.

use streamkeeper_protocol::stream::{
    Cut, Record, RetentionPlan, StreamId, StreamState, decide_delete, decide_truncate,
};

use super::{Step, StreamActor};
use crate::runtime::Reply;
use crate::stream::message::{CallError, Dropped, Removal};
use crate::stream::pending_reply::PendingReply;

impl StreamActor {
    pub(super) fn plan_compaction(
        &mut self,
        reply: Reply<Result<Option<RetentionPlan>, CallError>>,
    ) -> Step {
        self.expire()?;
        let plan = self.pending.get().and_then(|state| self.plan(state));
        self.notify_retention();
        self.commits.reply_in_order(PendingReply::Plan(reply, plan));
        Ok(())
    }

    pub(super) fn remove(
        &mut self,
        id: StreamId,
        removal: Removal,
        reply: Reply<Result<Option<Dropped>, CallError>>,
    ) -> Step {
        let state = self.pending.seen_by(Some(id));
        let Some((record, dropped)) = state.and_then(|state| self.decide_removal(state, removal))
        else {
            self.commits.reply_in_order(PendingReply::Remove(reply, None));
            return Ok(());
        };
        self.submit(record, PendingReply::Remove(reply, Some(dropped)))
    }

    fn plan(&self, state: &StreamState) -> Option<RetentionPlan> {
        let limits = self.environment.runtime.rules.limits(&self.environment.name, &state.config);
        limits.plan(state, self.now())
    }

    fn decide_removal(&self, state: &StreamState, removal: Removal) -> Option<(Record, Dropped)> {
        let trim =
            |cut: Cut| Some((decide_truncate(Some(state), cut)?, Dropped::before(cut, state)));
        match removal {
            Removal::Requested(cut) => trim(cut),
            Removal::BeyondLimits { cut, rules_version } => {
                trim(cut).filter(|_| rules_version == self.environment.runtime.rules.version())
            }
            // An append or a new rule may have saved the stream since the plan.
            Removal::IdleStream if self.plan(state) != Some(RetentionPlan::Delete) => None,
            Removal::IdleStream => {
                let record = decide_delete(Some(state), self.expiry_time()).ok()?;
                Some((record, Dropped::all_of(state)))
            }
        }
    }

    /// Notifies retention of the time at which the stream has messages to drop.
    pub(super) fn notify_retention(&mut self) {
        self.environment.hooks.due(self.pending.get());
    }
}
