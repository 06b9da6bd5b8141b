//! Compares the packed index with a list of records.

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
enum Change {
    Push {
        size: u32,
        distance: u64,
        framing: u32,
        begins_segment: bool,
    },
    /// Keeps this many of the last bytes.
    Keep(u64),
    CompactFirstSegment,
}

fn change() -> impl Strategy<Value = Change> {
    let large = LARGE_BYTES as u32;
    let size =
        prop_oneof![20 => 1..200u32, 4 => 1..large, 1 => large - 1..=large, 1 => 1..u32::MAX];
    let distance = prop_oneof![1..200_000u64, any::<u64>()];
    let push = (size, distance, any::<u32>(), prop::bool::weighted(0.03)).prop_map(
        |(size, distance, framing, begins_segment)| Change::Push {
            size,
            distance,
            framing,
            begins_segment,
        },
    );
    prop_oneof![
        40 => push,
        2 => (0..3 * LARGE_BYTES).prop_map(Change::Keep),
        1 => Just(Change::CompactFirstSegment),
    ]
}

/// The records that a read takes together, by their definition.
fn groups(records: &[JournalRef]) -> Vec<Vec<JournalRef>> {
    let key = |record: &JournalRef| (record.segment, record.first / LARGE_BYTES);
    let is_small = |record: &JournalRef| u64::from(record.size) < LARGE_BYTES;
    let together = |a: &JournalRef, b: &JournalRef| key(a) == key(b) && is_small(a) && is_small(b);
    records.chunk_by(together).map(<[_]>::to_vec).collect()
}

proptest! {
    #[test]
    fn the_index_contains_the_same_records_as_a_list(changes in prop::collection::vec(change(), 0..120)) {
        let mut index = JournalIndex::default();
        let mut list: Vec<JournalRef> = Vec::new();
        let mut last = JournalRef { first: 0, size: 0, segment: 0, offset: 0, length: 0 };
        for change in changes {
            match change {
                Change::Push { size, distance, framing, begins_segment } => {
                    let segment = last.segment + u64::from(begins_segment);
                    let offset = last.offset.wrapping_add(distance);
                    let length = size.wrapping_add(framing);
                    last = JournalRef { first: last.end(), size, segment, offset, length };
                    index.push(last);
                    list.push(last);
                }
                Change::Keep(bytes) => {
                    let position = last.end().saturating_sub(bytes);
                    index.truncate(position);
                    list.retain(|record| record.end() > position);
                }
                Change::CompactFirstSegment => {
                    let first = list.first().map(|record| record.segment);
                    index.drop_segments(|segment| Some(segment) == first);
                    list.retain(|record| Some(record.segment) != first);
                }
            }
            let unpacked = |group: &Group| group.records().collect::<Vec<_>>();
            let found: Vec<_> = index.groups_from(0).iter().map(unpacked).collect();
            prop_assert_eq!(found, groups(&list));
            prop_assert_eq!(&index, &list.iter().copied().collect());
        }
    }
}

#[test]
fn a_token_takes_about_six_bytes_until_it_is_compacted() {
    const TOKENS: u64 = 5_000;
    // The records of a thousand other streams lie between two tokens.
    let token =
        |n| JournalRef { first: 70 * n, size: 70, segment: 0, offset: 120_000 * n, length: 120 };
    let mut index: JournalIndex = (0..TOKENS).map(token).collect();
    let bytes = |index: &JournalIndex| {
        let packed: usize = index.0.iter().map(|group| group.packed.capacity()).sum();
        (packed + index.0.capacity() * size_of::<Group>()) as u64
    };
    assert!(bytes(&index) < 7 * TOKENS, "{}", bytes(&index));
    index.drop_segments(|_| true);
    assert_eq!(bytes(&index), 0);
}
