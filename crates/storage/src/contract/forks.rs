//! Sources whose messages only their forks still read.

use streamkeeper_protocol::stream::{Fork, Numbered, Record, StreamState, decide_fork};
use streamkeeper_protocol::{Batch, Timestamp};

use super::writer::{ALL, Writer, append_record};
use crate::Storage;

const MESSAGE_BYTES: u64 = 100;
/// Number of messages per append, and in the ring buffer after a trim.
const BATCH: u64 = 20;

/// A ring buffer is forked at distant positions, and its forks are trimmed, forked and deleted.
/// Whatever the backend drops in between, each fork reads what it inherits, and the number of the
/// message at each fork point is right if the backend knows it.
pub async fn forks_read_and_number_what_they_inherit(storage: &impl Storage) {
    let mut ring = Writer::created(storage, "ring").await;
    turn(&mut ring, 3).await;
    let mut whole = fork(&mut ring, "whole", 55).await;
    turn(&mut ring, 15).await;
    let mut trimmed = fork(&mut ring, "trimmed", 360).await;
    turn(&mut ring, 15).await;
    let mut deleted = fork(&mut ring, "deleted", 660).await;
    let mut grandchild = fork(&mut deleted, "grandchild", 645).await;
    turn(&mut ring, 15).await;
    trim(&mut whole, 42).await;
    trim(&mut trimmed, 360).await;
    deleted.write(Record::SoftDeleted).await;
    trim(&mut grandchild, 641).await;

    for is_deleted in [false, true] {
        if is_deleted {
            ring.write(Record::SoftDeleted).await;
        }
        let unread = storage.unread_ranges(ring.id);
        for (first, end) in [(42, 55), (360, 360), (641, 645)] {
            let from = first * MESSAGE_BYTES;
            let until = end * MESSAGE_BYTES;
            assert_eq!(ring.text(from, until, ALL).await, messages(first, end));
            assert!(unread.iter().all(|range| range.end <= from || until <= range.start));
            match rest_after_number(&ring, until).await {
                Some((found, rest)) => {
                    assert_eq!(found.position, found.messages * MESSAGE_BYTES);
                    assert_eq!(rest, messages(found.messages, end), "the rest can be counted");
                }
                None => assert_eq!(unread, [], "messages are counted across dropped ones"),
            }
        }
    }
}

/// The numbered boundary before a position, and the messages from there to the position. Asks again
/// if the boundary has moved meanwhile: a backend may drop messages in the background.
async fn rest_after_number(source: &Writer<'_>, until: u64) -> Option<(Numbered, String)> {
    let search = async || {
        let found = source.storage.numbered_before(None, source.id, until).await;
        found.expect("the search succeeds")
    };
    loop {
        let found = search().await?;
        let rest = source.text(found.position, until, ALL).await;
        if search().await == Some(found) {
            return Some((found, rest));
        }
    }
}

fn messages(first: u64, end: u64) -> String {
    (first..end).map(|number| format!("{number:0100}")).collect()
}

fn state<'a>(writer: &'a Writer<'_>) -> &'a StreamState {
    writer.state.as_ref().expect("the stream exists")
}

/// Appends batches, and trims all earlier messages after each.
async fn turn(ring: &mut Writer<'_>, batches: u64) {
    for _ in 0..batches {
        let first = state(ring).messages;
        let lengths = vec![MESSAGE_BYTES as u32; BATCH as usize];
        let batch = Batch::many(messages(first, first + BATCH).into(), lengths);
        ring.write(append_record(batch, None, None, false)).await;
        trim(ring, first).await;
    }
}

async fn trim(writer: &mut Writer<'_>, number: u64) {
    let before = number * MESSAGE_BYTES;
    let messages = before.saturating_sub(state(writer).own_start()) / MESSAGE_BYTES;
    writer.write(Record::Truncated { before, messages }).await;
}

/// Forks a stream before the message with a number.
async fn fork<'a>(source: &mut Writer<'a>, name: &str, number: u64) -> Writer<'a> {
    let mut fork = Writer::new(source.storage, name);
    let request = Fork {
        id: fork.id,
        source: source.name.clone(),
        source_id: source.id,
        content_type: None,
        anchor: Some(state(source).epochs.offset(number * MESSAGE_BYTES)),
        sub_offset: 0,
        sub_bytes: 0,
    };
    let grant = decide_fork(Some(state(source)), &request, Timestamp::from_millis(2));
    let grant = grant.expect("the source has this position");
    source.write(grant.record).await;
    fork.write(fork.creation(Some(grant.origin), None)).await;
    fork
}
