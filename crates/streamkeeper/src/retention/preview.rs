//! Computes what rules would remove, without starting an actor or changing anything.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{
    Compaction, Expiry, Limits, RetentionPlan, RetentionRules, StreamState,
};
use streamkeeper_storage::StorageError;
use streamkeeper_storage::forks::{self, ForkFacts};

use super::cut::find_cut;
use crate::runtime::Runtime;
use crate::stream::{Dropped, Incarnation, TailCache, View};

/// Maximum number of streams that are examined concurrently.
const STREAMS_AT_ONCE: usize = 8;

/// One page of the [preview](crate::RetentionScheduler::preview) of a rule.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RulePreview {
    /// The streams that the rule would apply to, sorted by name. May be empty before the last page.
    pub streams: Vec<StreamPreview>,
    /// The value of `after` for the next page; `None` on the last page.
    pub next: Option<String>,
}

/// The effect that a rule would have on one stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StreamPreview {
    /// The name of the stream.
    pub name: StreamName,
    /// The kind of the effect.
    pub effect: RuleEffect,
    /// The number of messages that would be removed, without those that a fork has inherited.
    pub removed_messages: u64,
    /// The number of bytes that would be removed, in stored form.
    pub removed_bytes: u64,
    /// The part of `removed_bytes` that remains in the storage: its forks can read it, or it is a
    /// fork's inherited data, which belongs to the source.
    #[serde(default)]
    pub shared_bytes: u64,
    /// The present size of the stream's messages in bytes.
    pub bytes: u64,
}

/// The kind of effect that a rule would have on a stream now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RuleEffect {
    /// The stream is within its limits.
    Keep,
    /// The stream is a folded table, which no rule trims.
    KeepTable,
    /// The oldest messages would be dropped.
    Trim,
    /// The whole stream would be deleted.
    Delete,
}

/// Examines at most `limit` of the streams whose names follow `after`, under new rules. Only
/// streams that are `wanted` are reported. All of those must have the `prefix`.
pub(crate) async fn preview(
    runtime: &Runtime,
    rules: &RetentionRules,
    prefix: &str,
    wanted: &(dyn Fn(&StreamName) -> bool + Sync),
    after: Option<&StreamName>,
    limit: usize,
) -> Result<RulePreview, StorageError> {
    let mut names = runtime.storage.list(prefix, after, limit).await?;
    let next = names.last().filter(|_| names.len() >= limit).map(ToString::to_string);
    names.retain(wanted);
    let previews = futures::stream::iter(names).map(|name| examine(runtime, rules, name));
    let previews: Vec<_> = previews.buffered(STREAMS_AT_ONCE).try_collect().await?;
    Ok(RulePreview { streams: previews.into_iter().flatten().collect(), next })
}

/// Returns the effect on one stream; `None` if this system cannot remove anything from it.
async fn examine(
    runtime: &Runtime,
    rules: &RetentionRules,
    name: StreamName,
) -> Result<Option<StreamPreview>, StorageError> {
    let state = match runtime.storage.load_without_producers(&name).await {
        Ok(Some(state)) if !state.soft_deleted => state,
        Ok(_) | Err(StorageError::Fenced | StorageError::Corrupt(_)) => return Ok(None),
        Err(error) => return Err(error),
    };
    let now = runtime.clock.now();
    let limits = Limits::of(&state.config, rules.of(&name));
    // The stream may exist only because its present rule suspends its expiry.
    let expires = limits.expiry != Expiry::Never
        && state.is_expired(now)
        && runtime.rules.suspend_expiry(&name);
    let plan = if expires { Some(RetentionPlan::Delete) } else { limits.plan(&state, now) };
    let (effect, removed) = match plan {
        Some(RetentionPlan::Delete) => (RuleEffect::Delete, Dropped::all_of(&state)),
        Some(RetentionPlan::Trim(plan)) => {
            (RuleEffect::Trim, trimmed_by(runtime, &name, &state, plan).await?)
        }
        None if state.config.folded => (RuleEffect::KeepTable, Dropped::default()),
        None => (RuleEffect::Keep, Dropped::default()),
    };
    Ok(Some(StreamPreview {
        name,
        effect,
        removed_messages: removed.messages,
        removed_bytes: removed.bytes,
        shared_bytes: shared_bytes(runtime, &state, removed.bytes).await?,
        bytes: state.stored_bytes(),
    }))
}

/// Returns how many of the oldest `bytes` of a stream it shares with its source or its forks.
async fn shared_bytes(
    runtime: &Runtime,
    state: &StreamState,
    bytes: u64,
) -> Result<u64, StorageError> {
    if bytes == 0 {
        return Ok(0);
    }
    let mut family = BTreeMap::from([(state.id, ForkFacts::from(state))]);
    let mut descendants: Vec<_> = state.forks.keys().copied().collect();
    while let Some(id) = descendants.pop() {
        // A fork that is not found, as on another node, counts as reading all that it may.
        let Some(name) = runtime.storage.name_of(id) else { continue };
        let fork = match runtime.storage.load_without_producers(&name).await {
            Ok(Some(fork)) if fork.id == id => fork,
            Ok(_) | Err(StorageError::Fenced | StorageError::Corrupt(_)) => continue,
            Err(error) => return Err(error),
        };
        if family.insert(id, ForkFacts::from(&fork)).is_none() {
            descendants.extend(fork.forks.keys());
        }
    }
    let removed = state.earliest..state.earliest + bytes;
    let of_source = state.own_start().min(removed.end).saturating_sub(removed.start);
    Ok(of_source + forks::inherited_bytes(state.id, removed, |id| family.get(&id).cloned()))
}

async fn trimmed_by(
    runtime: &Runtime,
    name: &StreamName,
    state: &StreamState,
    plan: Compaction,
) -> Result<Dropped, StorageError> {
    let incarnation = Incarnation::of(state, TailCache::none(), Arc::default());
    let view = View::of(Some(state), Some(&incarnation));
    let Some(live) = view.live() else { return Ok(Dropped::default()) };
    let cut = find_cut(&*runtime.storage, name, live, plan).await?;
    Ok(cut.map_or_else(Dropped::default, |cut| Dropped::before(cut, state)))
}
