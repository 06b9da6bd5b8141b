//! Applies the limits of one stream: request a plan, find the cut, remove the data.
//!
//! Only the plan and the removal go through the stream's actor. The messages in between are read
//! from storage, page by page, so that no append is delayed.

use streamkeeper_protocol::stream::{Compaction, Cut, RetentionPlan, StreamId};
use streamkeeper_protocol::{StreamName, Timestamp};

use super::cut::find_cut;
use super::scheduler::Message as SchedulerMessage;
use super::summary::Removed;
use super::{RetentionSystem, stats};
use crate::registry::{CallError, Registry};
use crate::stream::{Dropped, Live, Message, Removal};

/// The time at which a removal is sent to the stream's actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Timing {
    Immediately,
    /// Together with the removals of other workers, so that they share a sync.
    InBatch,
}

/// Removes the data that the stream's limits no longer keep, if any.
pub(crate) async fn compact(
    retention: &RetentionSystem,
    name: &StreamName,
) -> Result<(), CallError> {
    let outcome = apply_limits(retention, name, Timing::Immediately).await;
    retention.log_removals();
    outcome
}

pub(super) async fn apply_limits(
    retention: &RetentionSystem,
    name: &StreamName,
    timing: Timing,
) -> Result<(), CallError> {
    let rules = &retention.registry.runtime.rules;
    loop {
        let rules_version = rules.version();
        match attempt(retention, name, timing, rules_version).await {
            Err(CallError::NotFound) => {
                retention.schedule.forget(name);
                return Ok(());
            }
            // The actor refuses a cut that was planned by other rules.
            Ok(()) if rules.version() != rules_version => {}
            outcome => return outcome,
        }
    }
}

async fn attempt(
    retention: &RetentionSystem,
    name: &StreamName,
    timing: Timing,
    rules_version: u64,
) -> Result<(), CallError> {
    let registry = &retention.registry;
    let Some((id, removal)) = prepare(registry, name, rules_version).await? else { return Ok(()) };
    if timing == Timing::InBatch {
        // If the scheduler has crashed, there is no batch to wait for.
        retention.ask(|turn| SchedulerMessage::Ready(name.clone(), turn)).await;
    }
    if removal == Removal::IdleStream && retention.has_refused_writer(name) {
        return Ok(());
    }
    let runtime = &registry.runtime;
    let rule = runtime.rules.of(name);
    // A restore names a time by the machine's clock.
    let began = runtime.clock.now().as_millis().saturating_add(runtime.clock.lag_millis());
    let removed = registry.call(name, |reply| Message::Remove { id, removal, reply }).await?;
    let Some(dropped @ Dropped { messages, bytes }) = removed else { return Ok(()) };
    let is_deleted = removal == Removal::IdleStream;
    let began = Timestamp::from_millis(began);
    retention.summary.lock().add(Removed { stream: name, rule, is_deleted, dropped, began });
    if is_deleted {
        tracing::debug!(stream = %name, messages, bytes, "deleted by a retention rule");
        retention.stats.deleted();
    } else {
        tracing::debug!(stream = %name, messages, bytes, "compacted");
        retention.stats.dropped(dropped);
    }
    Ok(())
}

/// Returns the removal that is due, and the incarnation that it is meant for.
async fn prepare(
    registry: &Registry,
    name: &StreamName,
    rules_version: u64,
) -> Result<Option<(StreamId, Removal)>, CallError> {
    let plan = registry.call(name, |reply| Message::PlanCompaction { reply }).await?;
    let Some(plan) = plan else { return Ok(None) };
    // The plan is returned only after everything it covers is visible to readers.
    let (_, view) = registry.find(name).await?;
    let Some(live) = view.live() else { return Ok(None) };
    let removal = match plan {
        RetentionPlan::Delete => Some(Removal::IdleStream),
        RetentionPlan::Trim(plan) if plan.id == live.id => {
            let cut = cut_of(registry, name, live, plan).await?;
            cut.map(|cut| Removal::BeyondLimits { cut, rules_version })
        }
        RetentionPlan::Trim(_) => None,
    };
    Ok(removal.map(|removal| (live.id, removal)))
}

/// Finds the cut of a requested trim, and truncates the stream there. `None` if the messages or the
/// stream have been dropped meanwhile.
pub(crate) async fn truncate(
    registry: &Registry,
    name: &StreamName,
    live: &Live,
    plan: Compaction,
) -> Result<Option<Dropped>, CallError> {
    let Some(cut) = cut_of(registry, name, live, plan).await? else { return Ok(None) };
    let removal = Removal::Requested(cut);
    let dropped = registry.call(name, |reply| Message::Remove { id: live.id, removal, reply });
    Ok(dropped.await?.inspect(|dropped| stats::count_trim(*dropped)))
}

async fn cut_of(
    registry: &Registry,
    name: &StreamName,
    live: &Live,
    plan: Compaction,
) -> Result<Option<Cut>, CallError> {
    let cut = find_cut(&*registry.runtime.storage, name, live, plan).await;
    cut.map_err(|error| CallError::Unavailable(error.into()))
}
