//! Records what clients of a cluster see, and checks that it is linearizable: each call seems to
//! take effect at one moment between its request and its response.
//!
//! A write with an unknown outcome may take effect at any later time, or never. The exception is a
//! write that a node has abandoned because the owner was paused. It must not take effect once a
//! later owner has answered a read.
//!
//! ```text
//! clients   send random calls, never repeat one, and record their outcomes
//! model     the effect of each call on a stream
//! ```

mod clients;
mod model;

use std::ops::Range;
use std::time::Duration;

use todc_utils::{Action, History, WGLChecker};
use tokio::time::Instant;

pub(crate) use self::clients::Recording;
use self::model::{Call, Outcome, StreamModel};

/// A call of one client to one stream.
#[derive(Debug, Clone)]
struct Recorded {
    call: Call,
    outcome: Outcome,
    /// From the request to the response.
    time: Range<Instant>,
}

/// The time until which a call can take effect; `None` if there is no limit. `all` are the calls of
/// its stream, and `pauses` the times in which a node was paused.
fn deadline(one: &Recorded, all: &[Recorded], pauses: &[Range<Instant>]) -> Option<Instant> {
    match one.outcome {
        Outcome::Unknown => None,
        Outcome::Abandoned => {
            let pause = pauses.iter().find(|pause| pause.contains(&one.time.end))?;
            // The paused node cannot have answered these.
            let reads = all.iter().filter(|read| {
                read.call == Call::Read
                    && pause.contains(&read.time.start)
                    && pause.contains(&read.time.end)
            });
            // A write that began after such an answer was not sent to the paused node.
            if reads.clone().any(|read| read.time.end < one.time.start) {
                return None;
            }
            // The write precedes the takeover, so these reads must see its effect.
            let later = reads.map(|read| read.time.start).filter(|start| *start > one.time.start);
            later.min().map(|start| start - Duration::from_nanos(1))
        }
        _ => Some(one.time.end),
    }
}

/// Checks the calls of one stream. There must be at least one.
fn is_linearizable(all: &[Recorded], pauses: &[Range<Instant>]) -> bool {
    let never = all.iter().map(|one| one.time.end).max().expect("a call") + Duration::from_secs(1);
    let mut actions = Vec::new();
    for (id, one) in all.iter().enumerate() {
        let operation = (one.call, one.outcome.clone());
        let end = deadline(one, all, pauses).unwrap_or(never);
        actions.push((one.time.start, id, Action::Call(operation.clone())));
        actions.push((end, id, Action::Response(operation)));
    }
    // Calls that touch in time count as concurrent.
    actions.sort_by_key(|(time, _, action)| (*time, matches!(action, Action::Response(_))));
    let actions = actions.into_iter().map(|(_, id, action)| (id, action));
    WGLChecker::<StreamModel>::is_linearizable(History::from_actions(actions.collect()))
}

#[test]
fn an_abandoned_write_may_take_effect_only_until_a_later_owner_has_answered() {
    let begin = Instant::now();
    let at = |second| begin + Duration::from_secs(second);
    let recorded = |start, end, call, outcome| Recorded { call, outcome, time: at(start)..at(end) };
    let history = |write: Outcome, first: &[u32], second: &[u32]| {
        [
            recorded(0, 1, Call::Create(1), Outcome::Done),
            recorded(3, 5, Call::Append(2), write),
            recorded(6, 7, Call::Read, Outcome::Found(first.to_vec())),
            recorded(10, 11, Call::Read, Outcome::Found(second.to_vec())),
        ]
    };
    let pauses = [at(2)..at(8)];
    assert!(is_linearizable(&history(Outcome::Abandoned, &[1], &[1]), &pauses));
    assert!(is_linearizable(&history(Outcome::Abandoned, &[1, 2], &[1, 2]), &pauses));
    assert!(!is_linearizable(&history(Outcome::Abandoned, &[1], &[1, 2]), &pauses));
    assert!(is_linearizable(&history(Outcome::Abandoned, &[1], &[1, 2]), &[]));
    assert!(is_linearizable(&history(Outcome::Unknown, &[1], &[1, 2]), &pauses));
    assert!(!is_linearizable(&history(Outcome::Unknown, &[1, 2], &[1]), &pauses));
    assert!(!is_linearizable(&history(Outcome::Done, &[1], &[1, 2]), &pauses));
}
