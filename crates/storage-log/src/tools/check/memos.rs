//! Repairs the server's memos.
//!
//! Every kind of repair leaves a damaged memo as a stream without a message. The server takes that
//! for a lost memo, and replaces it. It could not write to a marked stream, would take a dropped
//! one for a memo that never existed, and would believe the older memo in a truncated one.

use std::borrow::Cow;

use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::MEMOS_PREFIX;

use super::catalog::Catalog;
use super::outcome::Outcome;
use super::report::Repaired;
use crate::codec;

/// Returns the outcomes for all damaged memos, and adds them to the report.
pub(super) fn emptied(catalog: &Catalog, report: &mut Repaired) -> Vec<(StreamId, Outcome)> {
    let fold = &catalog.fold;
    let mut lost = Vec::new();
    for (id, stream) in &fold.streams {
        if stream.is_memo() && (stream.lost().is_some() || stream.marked().is_some()) {
            let state = stream.state().map(Cow::into_owned).or_else(|| created(*id));
            lost.extend(stream.name.clone().zip(state));
        }
    }
    // Only the record that creates a stream contains its name.
    for memo in &fold.damaged_memos {
        let name = StreamName::stored(&format!("{MEMOS_PREFIX}{memo}")).ok();
        let id = StreamId::new(uuid::Uuid::from_u128(u128::from(catalog.env.draw())));
        lost.extend(name.filter(|name| !fold.has(name)).zip(created(id)));
    }
    let mut outcomes = Vec::new();
    for (name, mut state) in lost {
        state.earliest = state.tail;
        state.dropped = state.messages;
        state.marks.marks.clear();
        report.truncated.push(format!("`{name}`: this note is lost; the server will replace it"));
        outcomes.push((state.id, Outcome::Kept { name, state: codec::encode_state(&state) }));
    }
    outcomes
}

fn created(id: StreamId) -> Option<StreamState> {
    let config = StreamConfig::default();
    let at = Timestamp::from_millis(0);
    let record = Record::Created { id, config, origin: None, batch: None, closed: false, at };
    let mut state = None;
    StreamState::fold(&mut state, &record);
    state
}
