//! Frames are read as they were written, and any change is noticed.

use super::*;
use proptest::prelude::*;
use streamkeeper_protocol::stream::{
    Ancestor, Epochs, Expiry, Origin, Retention, StreamConfig, StreamState,
};
use streamkeeper_protocol::{
    Batch, ContentType, Offset, Producer, ProducerNote, StreamSeq, Timestamp, Ttl,
};
use uuid::Uuid;

fn id() -> impl Strategy<Value = StreamId> {
    any::<u128>().prop_map(|bits| StreamId::new(Uuid::from_u128(bits)))
}

fn time() -> impl Strategy<Value = Timestamp> {
    any::<i64>().prop_map(Timestamp::from_millis)
}

fn batch() -> impl Strategy<Value = Option<Batch>> {
    let messages = prop::collection::vec(prop::collection::vec(any::<u8>(), 1..40), 0..6);
    messages.prop_map(|messages| {
        let lengths: Vec<u32> = messages.iter().map(|message| message.len() as u32).collect();
        Batch::many(messages.concat().into(), lengths)
    })
}

fn producer() -> impl Strategy<Value = Producer> {
    ("[a-z]{1,9}", 0u64..1 << 53, 0u64..1 << 53).prop_map(|(id, epoch, seq)| {
        let epoch = epoch.to_string();
        let seq = seq.to_string();
        Producer::parse(Some(id.as_bytes()), Some(epoch.as_bytes()), Some(seq.as_bytes()))
            .unwrap()
            .unwrap()
    })
}

fn expiry() -> impl Strategy<Value = Expiry> {
    prop_oneof![
        Just(Expiry::Never),
        (0u64..99).prop_map(|seconds| Expiry::Ttl(Ttl::new(seconds).unwrap())),
        time().prop_map(Expiry::At),
    ]
}

fn origin() -> impl Strategy<Value = Origin> {
    let lineage = prop::collection::vec((id(), any::<u64>()), 0..4);
    (id(), any::<u64>(), any::<u64>(), lineage).prop_map(|(id, anchor, sub_offset, lineage)| {
        Origin {
            source: StreamName::new("the/source").unwrap(),
            source_id: id,
            anchor: Offset::new(anchor),
            sub_offset,
            earliest: sub_offset / 2,
            lineage: lineage.into_iter().map(|(id, until)| Ancestor { id, until }).collect(),
        }
    })
}

fn record() -> impl Strategy<Value = Record> {
    let text = ContentType::parse("text/plain; charset=utf-8").unwrap();
    prop_oneof![
        (id(), expiry(), prop::option::of(origin()), batch(), any::<bool>(), time()).prop_map(
            move |(id, expiry, origin, batch, closed, at)| Record::Created {
                id,
                config: StreamConfig {
                    content_type: text.clone(),
                    expiry,
                    retention: Retention {
                        max_bytes: std::num::NonZeroU64::new(u64::from(closed) * 7),
                        ..Default::default()
                    },
                    size_limit: std::num::NonZeroU64::new(at.as_millis() as u64 % 3),
                    folded: at.as_millis() % 2 == 0,
                },
                origin: origin.map(Box::new),
                batch,
                closed,
                at,
            }
        ),
        (batch(), prop::option::of(producer()), any::<bool>(), time()).prop_map(
            |(batch, producer, closes, at)| Record::Appended {
                batch,
                producer,
                note: ProducerNote::parse(b"7").ok().filter(|_| at.as_millis() % 2 == 0),
                seq: StreamSeq::parse(b"seq-1").ok().filter(|_| closes),
                closes,
                at,
            }
        ),
        time().prop_map(|at| Record::Touched { at }),
        any::<(u64, u64)>().prop_map(|(before, messages)| Record::Truncated { before, messages }),
        (id(), any::<u64>()).prop_map(|(fork, keeps)| Record::ForkAdded { fork, keeps }),
        id().prop_filter("no point", |id| !Epochs::is_point(*id))
            .prop_map(|fork| Record::ForkReleased { fork }),
        any::<u32>().prop_map(|position| {
            let point =
                Uuid::from_u64_pair(0x0190_0000_0000_8001, 0xa5 << 56 | u64::from(position));
            Record::RunStarted { point: StreamId::new(point) }
        }),
        Just(Record::SoftDeleted),
        Just(Record::Deleted),
    ]
}

fn frame() -> impl Strategy<Value = Frame> {
    prop_oneof![
        any::<u64>().prop_map(Frame::Mark),
        (id(), any::<u64>(), any::<u64>(), "[a-z/]{1,20}", record()).prop_map(
            |(id, follows, position, name, record)| {
                let (id, name) = match record {
                    Record::Created { id, .. } => (id, StreamName::new(&name).ok()),
                    _ => (id, None),
                };
                Frame::Record(RecordFrame { id, follows, position, name, record })
            }
        ),
    ]
}

fn encode(frame: &Frame) -> Vec<u8> {
    // Encoded after other bytes, as in a batch.
    let mut bytes = b"before".to_vec();
    match frame {
        Frame::Mark(durable) => encode_mark(&mut bytes, *durable),
        Frame::Record(record) => encode_record(&mut bytes, record),
    }
    let mut bytes = bytes.split_off(6);
    seal(&mut bytes, Salt(7).at(99));
    bytes
}

fn open(bytes: &[u8]) -> Option<Frame> {
    let header: [u8; HEADER_BYTES] = bytes.get(..HEADER_BYTES)?.try_into().ok()?;
    let body = bytes.get(HEADER_BYTES..HEADER_BYTES + body_length(header)?)?;
    let intact = is_intact(header, body, Salt(7).at(99));
    let framed = &bytes[..HEADER_BYTES + body.len()];
    assert_eq!(verify(&mut framed.to_vec(), Salt(7).at(99)), intact);
    intact.then(|| decode(&Bytes::copy_from_slice(body)).ok()).flatten()
}

proptest! {
    #[test]
    fn what_is_written_is_read(frame in frame()) {
        prop_assert_eq!(open(&encode(&frame)), Some(frame));
    }

    #[test]
    fn messages_are_read_without_the_rest(frame in frame()) {
        let bytes = encode(&frame);
        let messages = decode_messages(&bytes[HEADER_BYTES..]).unwrap();
        let Frame::Record(frame) = &frame else {
            prop_assert_eq!(messages, None);
            return Ok(());
        };
        let messages = messages.unwrap();
        prop_assert_eq!(messages.id, frame.id);
        prop_assert_eq!(messages.creates, frame.name.is_some());
        prop_assert_eq!(messages.position, frame.position);
        let batch = frame.record.batch();
        prop_assert_eq!(messages.payload, batch.map_or(&[][..], |batch| batch.payload()));
        let mut lengths = Lengths::from(vec![7]);
        let mut expected = Lengths::from(vec![7]);
        messages.read_lengths(&mut lengths).unwrap();
        expected.extend(batch.into_iter().flat_map(Batch::lengths));
        prop_assert_eq!(lengths, expected);
    }

    #[test]
    fn a_frame_that_contradicts_its_record_is_noticed(frame in frame(), other in id()) {
        let Frame::Record(mut frame) = frame else { return Ok(()) };
        prop_assert!(frame.is_consistent());
        let is_creation = frame.name.is_some();
        let is_readable = |frame: &RecordFrame| {
            let bytes = encode(&Frame::Record(frame.clone()));
            decode_messages(&bytes[HEADER_BYTES..]).is_ok()
        };
        frame.id = other;
        prop_assert_eq!((frame.is_consistent(), is_readable(&frame)), (!is_creation, !is_creation));
        frame.name = StreamName::new("other").ok().filter(|_| !is_creation);
        prop_assert_eq!((frame.is_consistent(), is_readable(&frame)), (false, false));
    }

    #[test]
    fn a_changed_bit_is_noticed(frame in frame(), at in any::<prop::sample::Index>(), bit in 0..8) {
        let mut bytes = encode(&frame);
        let at = at.index(bytes.len());
        bytes[at] ^= 1u8 << bit;
        prop_assert_eq!(open(&bytes), None);
    }

    #[test]
    fn decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = decode(&Bytes::from(bytes.clone()));
        let messages = decode_messages(&bytes);
        let _ = messages.map(|read| read.map(|it| it.read_lengths(&mut Lengths::default())));
        let _ = crate::codec::decode_state(&bytes);
    }

    #[test]
    fn states_are_written_and_read(records in prop::collection::vec(record(), 1..20)) {
        let mut state = None;
        for record in &records {
            // Very large lengths would overflow here; they are tested with frames.
            let small = !matches!(record, Record::Created { origin: Some(_), .. });
            if small {
                StreamState::fold(&mut state, record);
            }
            if let Some(state) = &state {
                let bytes = crate::codec::encode_state(state);
                prop_assert_eq!(crate::codec::decode_state(&bytes), Ok(state.clone()));
                prop_assert_eq!(crate::codec::bounds(&bytes), Ok((state.kept(), state.tail)));
                let extent = crate::codec::Extent::read(&bytes);
                prop_assert_eq!(extent, Ok(crate::codec::Extent::of(state)));
            }
        }
    }
}

#[test]
fn zeros_are_no_frame() {
    assert_eq!(open(&[0; 64]), None);
}
