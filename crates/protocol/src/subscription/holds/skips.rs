//! The rule that lets an operator skip a message without force: it must be the one that blocks its
//! stream.
//!
//! A failure belongs to a whole batch, so it proves that only for a batch of one message. The size
//! of a batch is never stored. After a restart, the next attempt provides the proof again.

use std::collections::{HashMap, HashSet};

use super::Subject;
use super::workers::Workers;
use crate::subscription::ledger::Ledger;
use crate::subscription::{SubscriptionState, UnsafeSkip};
use crate::{Offset, StreamName};

/// What is known of the messages at the cursors.
#[derive(Debug, Clone, Default)]
pub(super) struct SkipEvidence {
    /// The failing streams of which an attempt had only one message.
    failed_alone: HashSet<StreamName>,
    /// The streams whose cursors are where a skip has left them, with that position.
    skipped_to: HashMap<StreamName, u64>,
}

impl SkipEvidence {
    pub(super) fn note_failure_alone(&mut self, stream: &StreamName) {
        self.failed_alone.insert(stream.clone());
    }

    pub(super) fn note_seek(&mut self, stream: &StreamName, from: Offset, to: Offset) {
        if from.position() == to.position() {
            self.skipped_to.remove(stream);
        } else {
            self.skipped_to.insert(stream.clone(), to.position());
        }
    }

    /// Drops what belonged to an earlier cursor of a stream, or to failures that have ended.
    pub(super) fn update(&mut self, state: &SubscriptionState, stream: &StreamName) {
        if !state.failing.contains_key(stream) {
            self.failed_alone.remove(stream);
        }
        if let Some(position) = self.skipped_to.get(stream)
            && state.links.get(stream).is_none_or(|link| link.acked != *position)
        {
            self.skipped_to.remove(stream);
        }
    }

    /// Checks the skip of a pending stream's next message, which ends at `end`.
    pub(super) fn check(
        &self,
        ledger: &Ledger,
        workers: &Workers,
        stream: &StreamName,
        end: Offset,
    ) -> Result<(), UnsafeSkip> {
        let state = ledger.state();
        if state.config.is_webhook() {
            return Err(UnsafeSkip::Webhook);
        }
        let tail = ledger.linked_tail(stream).filter(|tail| tail.is_json);
        // The only pending message is alone in a batch of any size.
        let is_only = end.position() == tail.ok_or(UnsafeSkip::NotJson)?.position;
        if self.failed_alone.contains(stream) || (is_only && state.failing.contains_key(stream)) {
            return Ok(());
        }
        let hold = state.holds.get(stream).filter(|hold| hold.subject == Subject::Batch);
        if !hold.is_some_and(|hold| is_only || workers.has_alone(hold)) {
            return Err(UnsafeSkip::NotAlone);
        }
        // A worker takes the next message at once, so a repeated command would always find it running.
        if self.skipped_to.contains_key(stream) {
            return Err(UnsafeSkip::AfterSkip);
        }
        Ok(())
    }
}
