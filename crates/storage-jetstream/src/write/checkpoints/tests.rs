//! A race between a checkpoint and the sweeper, which the tests with NATS rarely meet.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use uuid::Uuid;

use super::*;
use crate::format::places::Place;
use crate::streams::index::IncarnationState;

/// The sequence number of the index page. The groups of the stream precede it.
const PAGE: u64 = 100;

fn group(sequence: u64) -> Place {
    Place::group(sequence..=sequence, sequence, 1)
}

fn next_step(checkpoints: &mut Checkpoints) -> Step {
    checkpoints.next_step(StepContext {
        now: Instant::now(),
        max_pages: 1,
        max_bytes: 1 << 20,
        pending: Default::default,
    })
}

/// Writes a checkpoint of one long stream, and calls `meanwhile` while its index page is in flight.
/// Returns the messages that the next owner deletes.
fn garbage_after_takeover(meanwhile: impl Fn(&Incarnation)) -> Vec<u64> {
    let id = StreamId::new(Uuid::from_u128(1));
    let name = StreamName::new("a").unwrap();
    let stream = Incarnation::new(id, name, 0, IncarnationState::default());
    stream.layout().places = (1..PAGE).map(group).collect();
    let mut checkpoints = Checkpoints::new(Listing::empty(0), Instant::now());
    checkpoints.add_stream(stream.clone());
    checkpoints.begin(PAGE);

    let Step::Fold(stretches) = next_step(&mut checkpoints) else { panic!("no index page") };
    meanwhile(&stream);
    checkpoints.page_written(&stream, &stretches[0].1, PAGE);
    assert!(matches!(next_step(&mut checkpoints), Step::Fold(stretches) if stretches.is_empty()));
    let Step::Write { body, .. } = next_step(&mut checkpoints) else { panic!("no body") };
    Listing::of(0, vec![PAGE + 1], &body).unwrap().summary.garbage
}

#[test]
fn the_next_owner_deletes_an_index_page_that_a_trim_has_overtaken() {
    let trimmed: Vec<Place> = (1..PAGE / 2).map(group).collect();
    let garbage = garbage_after_takeover(|stream| assert!(stream.layout().remove(&trimmed)));
    assert_eq!(garbage, [PAGE]);
}

#[test]
fn the_next_owner_keeps_an_index_page_that_is_in_use() {
    assert!(garbage_after_takeover(|_| {}).is_empty());
}
