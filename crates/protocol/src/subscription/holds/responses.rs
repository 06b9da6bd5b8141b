//! The responses that tell workers of their holds.

use std::ops::Bound;

use sha2::{Digest, Sha256};

use super::workers::Worker;
use super::{GrantedHold, Subject, WorkResponse};
use crate::subscription::config::millis;
use crate::subscription::{SubscriptionId, SubscriptionState};
use crate::{StreamName, Timestamp};

/// Maximum number of grants in a response.
const MAX_GRANTS: usize = 1_000;

/// The response to a worker that knows its holds up to the fence `after`.
pub(super) fn response(
    state: &SubscriptionState,
    id: &SubscriptionId,
    worker: &Worker,
    after: u64,
    is_idle: bool,
) -> WorkResponse {
    let new = worker.holds().range((Bound::Excluded(after), Bound::Unbounded));
    let granted = new.take(MAX_GRANTS).filter_map(|(_, stream)| granted(state, id, stream));
    WorkResponse {
        lease_ms: millis(worker.lease()),
        held: worker.holds().keys().copied().collect(),
        granted: granted.collect(),
        is_idle,
    }
}

fn granted(
    state: &SubscriptionState,
    id: &SubscriptionId,
    stream: &StreamName,
) -> Option<GrantedHold> {
    let hold = state.holds.get(stream)?;
    let (removal, others) = match hold.subject {
        Subject::Notice { others } => (state.removed.first(stream), others),
        _ => (None, 0),
    };
    Some(GrantedHold {
        stream: stream.clone(),
        fence: hold.fence,
        offset: hold.offset,
        attempt: state.failures_of(stream).saturating_add(1),
        producer: producer(id, state.created_at, stream),
        removed: removal.map(|removal| removal.end.unwrap_or(removal.offset)),
        others,
        batch: None,
    })
}

/// The id under which workers write the output for a stream. Outputs store it, so it must never
/// change.
fn producer(id: &SubscriptionId, created_at: Timestamp, stream: &StreamName) -> String {
    let digest = Sha256::new()
        .chain_update(created_at.as_millis().to_be_bytes())
        .chain_update(id.as_str())
        .chain_update([0])
        .chain_update(stream.as_str())
        .finalize();
    let bits = digest.iter().take(16).fold(0u128, |bits, byte| bits << 8 | u128::from(*byte));
    format!("sk-work-{bits:032x}")
}
