//! The calls of a history, and their effect on one stream.

use std::collections::BTreeSet;

use todc_utils::Specification;

/// A request. Each message is a number that occurs only once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    Create(u32),
    Append(u32),
    /// An append as the entry of a batch.
    BatchAppend(u32),
    Delete,
    Read,
}

/// The response to a call that may have had an effect, or has seen the stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    Exists,
    NotFound,
    Found(Vec<u32>),
    /// 503 `outcome_unknown`: a node has stopped waiting for the owner.
    Abandoned,
    /// The storage has failed, or no response has arrived.
    Unknown,
}

/// The messages of a stream; `None` if it does not exist.
type Content = Option<Vec<u32>>;

/// Runs a call. Returns its outcome, and the content after it.
fn run(call: Call, content: &Content) -> (Outcome, Content) {
    match (call, content) {
        (Call::Create(message), None) => (Outcome::Done, Some(vec![message])),
        (_, None) => (Outcome::NotFound, None),
        (Call::Create(_), Some(_)) => (Outcome::Exists, content.clone()),
        (Call::Append(message) | Call::BatchAppend(message), Some(messages)) => {
            (Outcome::Done, Some([messages, &[message][..]].concat()))
        }
        (Call::Delete, Some(_)) => (Outcome::Done, None),
        (Call::Read, Some(messages)) => (Outcome::Found(messages.clone()), content.clone()),
    }
}

/// A stream. A write with an unknown outcome may have no effect, so the state is the set of all
/// possible contents.
pub(super) struct StreamModel;

impl Specification for StreamModel {
    type State = BTreeSet<Content>;
    type Operation = (Call, Outcome);

    fn init() -> Self::State {
        BTreeSet::from([None])
    }

    fn apply((call, seen): &Self::Operation, before: &Self::State) -> (bool, Self::State) {
        let results = before.iter().map(|content| run(*call, content));
        let after: Self::State = if matches!(seen, Outcome::Abandoned | Outcome::Unknown) {
            results.map(|(_, content)| content).chain(before.iter().cloned()).collect()
        } else {
            results.filter(|(outcome, _)| outcome == seen).map(|(_, content)| content).collect()
        };
        (!after.is_empty(), after)
    }
}
