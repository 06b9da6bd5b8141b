//! Keeps the schedule up to date for one active stream.

use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Limits, RetentionRule, StreamState};

use super::schedule::{CompactionSchedule, DueSlot};
use crate::runtime::CurrentRules;
use crate::stream::Hooks;

/// Updates the schedule for one stream.
pub(crate) struct ScheduleHook {
    schedule: Arc<CompactionSchedule>,
    rules: Arc<CurrentRules>,
    stream: StreamName,
    slot: Option<DueSlot>,
    /// The stream's rule, so that an append need not search for it.
    rule: Option<Box<RetentionRule>>,
    /// The version of the rules in which `rule` was found; `None` before the first update.
    version: Option<u64>,
}

impl ScheduleHook {
    pub(crate) fn new(
        schedule: &Arc<CompactionSchedule>,
        rules: &Arc<CurrentRules>,
        stream: &StreamName,
    ) -> Self {
        Self {
            schedule: schedule.clone(),
            rules: rules.clone(),
            stream: stream.clone(),
            slot: None,
            rule: None,
            version: None,
        }
    }

    fn update(&mut self, state: Option<&StreamState>) {
        let version = Some(self.rules.version());
        let has_new_rules = std::mem::replace(&mut self.version, version) != version;
        if has_new_rules {
            self.rule = self.rules.of(&self.stream).map(Box::new);
        }
        let state = state.filter(|state| !state.soft_deleted);
        let limits = state.map(|state| Limits::of(&state.config, self.rule.as_deref()));
        match state.zip(limits.filter(Limits::removes_data)) {
            Some((state, limits)) => {
                let slot = self.slot.get_or_insert_with(|| self.schedule.slot(&self.stream));
                slot.set(limits.due(state));
            }
            // An earlier incarnation, or an earlier rule, may have left a slot.
            None if self.slot.take().is_some() || has_new_rules => {
                self.schedule.forget(&self.stream);
            }
            None => {}
        }
    }
}

impl Hooks for ScheduleHook {
    fn due(&mut self, state: Option<&StreamState>) {
        self.update(state);
        // An update by outdated rules may have overwritten the result of the scan for the new ones.
        while self.version != Some(self.rules.version()) {
            self.update(state);
        }
    }
}
