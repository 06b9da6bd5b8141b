//! Table tests for the precedence of errors, and for the differences that a repeated creation may
//! have.

use std::assert_matches;
use std::num::NonZeroU64;

use streamkeeper_protocol::stream::{
    Append, AppendDecision, AppendRejection, Create, CreateDecision, CreateRejection, Cut,
    DeleteRejection, Expiry, ForkRequest, MAX_PRODUCERS, Mismatch, Origin, ProducerState, Record,
    Retention, StreamState, decide_append, decide_create, decide_delete, decide_expire,
    decide_truncate,
};
use streamkeeper_protocol::{IfMatch, Offset, Producer};

use crate::words::*;

/// Creates a text stream with one message, a producer at epoch 2 and sequence number 5, and a
/// `Stream-Seq`.
fn used(closed: bool) -> StreamState {
    let appended = Record::Appended {
        batch: batch("abc"),
        producer: Some(producer("p", 2, 5)),
        note: None,
        seq: Some(seq("m")),
        closes: closed,
        at: at(0),
    };
    folded(&[created(1, None, None), appended])
}

/// Creates an append with the errors that the arguments select.
fn wrong(producer: Option<Producer>, type_wrong: bool, seq_wrong: bool) -> Append {
    Append {
        content_type: Some(typed(if type_wrong { "text/html" } else { "text/plain" })),
        producer,
        seq: Some(seq(if seq_wrong { "a" } else { "z" })),
        ..append("x")
    }
}

/// Checks the precedence: duplicate and stale epoch, closure, the producer's sequence, the content
/// type, `Stream-Seq`. Only the first error is reported.
#[test]
fn the_error_with_the_highest_precedence_is_returned() {
    let duplicate = ProducerState { epoch: 2, last_seq: 5 };
    let closed = AppendRejection::Closed { next_offset: Offset::new(3) };
    let mismatch = AppendRejection::ContentTypeMismatch {
        expected: typed("text/plain"),
        received: typed("text/html"),
    };
    let gap = AppendRejection::SequenceGap { expected: 6, received: 8 };
    let unknown_gap = AppendRejection::SequenceGap { expected: 0, received: 8 };
    let p = |epoch, seq| Some(producer("p", epoch, seq));
    let q = producer("q", 0, 8);
    for is_closed in [false, true] {
        let state = used(is_closed);
        for (type_wrong, seq_wrong) in [(false, false), (false, true), (true, false), (true, true)]
        {
            let after_producer = match (is_closed, type_wrong, seq_wrong) {
                (true, _, _) => Some(closed.clone()),
                (_, true, _) => Some(mismatch.clone()),
                (_, _, true) => Some(AppendRejection::SeqRegression),
                _ => None,
            };
            let unless_closed =
                |error: &AppendRejection| Some(if is_closed { &closed } else { error }.clone());
            let table = [
                (p(2, 4), Some(None)),
                (p(2, 5), Some(None)),
                (p(1, 9), Some(Some(AppendRejection::StaleEpoch { current: 2 }))),
                (p(2, 8), Some(unless_closed(&gap))),
                (Some(q.clone()), Some(unless_closed(&unknown_gap))),
                (p(3, 1), Some(unless_closed(&AppendRejection::EpochNotAtZero))),
                (p(2, 6), after_producer.clone().map(Some)),
                (p(3, 0), after_producer.clone().map(Some)),
                (None, after_producer.clone().map(Some)),
            ];
            for (producer, expected) in table {
                let append = wrong(producer.clone(), type_wrong, seq_wrong);
                let decision = decide_append(Some(&state), append.clone(), at(1));
                match expected {
                    Some(None) => {
                        let expected = AppendDecision::Duplicate { producer: duplicate };
                        assert_eq!(decision, Ok(expected), "{append:?}");
                    }
                    Some(Some(rejection)) => assert_eq!(decision, Err(rejection), "{append:?}"),
                    None => {
                        assert_matches!(decision, Ok(AppendDecision::Write(_)), "{append:?}")
                    }
                }
            }
        }
    }
}

/// Checks that retries are recognized however late they arrive, and that a stream with the maximum
/// number of producers still serves all of them.
#[test]
fn a_full_stream_takes_no_new_producer_and_forgets_none() {
    let mut state = used(false);
    let once = ProducerState { epoch: 0, last_seq: 0 };
    for number in state.producers.len()..MAX_PRODUCERS {
        let id = producer(&format!("old {number}"), 0, 0).id;
        assert!(state.producers.restore(id, once, at(number as i64)));
    }
    let decide = |id, epoch, seq, is_wrong| {
        let append = wrong(Some(producer(id, epoch, seq)), is_wrong, is_wrong);
        decide_append(Some(&state), append, at(i64::MAX))
    };
    // Rejected for any sequence number: after a gap error, a client would send the append again.
    for seq in [0, 1, 40] {
        assert_eq!(
            decide("new", 0, seq, seq == 1),
            Err(AppendRejection::TooManyProducers),
            "{seq}"
        );
    }
    for invented in ["sk-temporary-0123456789abcdef", "cli-0123456789abcdef"] {
        assert_matches!(decide(invented, 0, 0, false), Ok(AppendDecision::Write(_)));
    }
    for id in ["old 1", "old 10001", &format!("old {}", MAX_PRODUCERS - 1)] {
        assert_eq!(decide(id, 0, 0, true), Ok(AppendDecision::Duplicate { producer: once }));
        for (epoch, seq) in [(0, 1), (1, 0)] {
            assert_matches!(decide(id, epoch, seq, false), Ok(AppendDecision::Write(_)));
        }
    }
    let plain = decide_append(Some(&state), append("x"), at(1));
    assert_matches!(plain, Ok(AppendDecision::Write(_)), "without a producer");
}

/// Checks the precedence: missing stream, closure, content type, `If-Match` with a producer, tail,
/// `Stream-Seq`.
#[test]
fn a_precondition_is_checked_after_the_type_and_before_the_sequence() {
    let open = used(false);
    let closed = used(true);
    let hit = IfMatch::tail(Offset::new(3));
    let miss = IfMatch::tail(Offset::new(2));
    let when = |if_match: &IfMatch, producer, type_wrong, seq_wrong| Append {
        if_match: Some(if_match.clone()),
        ..wrong(producer, type_wrong, seq_wrong)
    };
    let next_offset = Offset::new(3);
    let both = AppendRejection::IfMatchWithProducer;
    let other = AppendRejection::TailMismatch { id: open.id, next_offset };
    let table = [
        (None, when(&miss, None, true, true), Some(AppendRejection::NotFound)),
        (
            Some(&closed),
            when(&miss, None, true, true),
            Some(AppendRejection::Closed { next_offset }),
        ),
        // This precedes even duplicates and stale epochs, because the producer is not checked.
        (Some(&open), when(&hit, Some(producer("p", 2, 5)), false, true), Some(both.clone())),
        (Some(&open), when(&miss, Some(producer("p", 1, 0)), false, true), Some(both)),
        (Some(&open), when(&miss, None, false, true), Some(other)),
        (Some(&open), when(&hit, None, false, true), Some(AppendRejection::SeqRegression)),
        (Some(&open), when(&hit, None, false, false), None),
    ];
    for (state, append, expected) in table {
        let decision = decide_append(state, append.clone(), at(1));
        assert_eq!(decision.err(), expected, "{append:?}");
    }
    let typed = decide_append(Some(&open), when(&miss, None, true, true), at(1));
    assert_matches!(typed, Err(AppendRejection::ContentTypeMismatch { .. }));
    let closing = Append { batch: None, close: true, if_match: Some(miss), ..append("") };
    assert_eq!(
        decide_append(Some(&open), closing, at(1)),
        Err(AppendRejection::TailMismatch { id: open.id, next_offset })
    );
}

/// Checks the wording, by which existing clients recognize the rejection.
#[test]
fn a_stream_seq_that_does_not_grow_is_a_conflict() {
    assert!(AppendRejection::SeqRegression.to_string().contains("sequence conflict"));
}

#[test]
fn absence_and_emptiness_come_before_everything() {
    let append = wrong(Some(producer("p", 1, 9)), true, true);
    assert_eq!(decide_append(None, append.clone(), at(1)), Err(AppendRejection::NotFound));
    let mut gone = used(true);
    gone.forks.insert(id(7), 0);
    gone.apply(&Record::SoftDeleted);
    assert_eq!(decide_append(Some(&gone), append.clone(), at(1)), Err(AppendRejection::Gone));
    let empty = Append { batch: None, ..append };
    assert_eq!(decide_append(Some(&used(true)), empty.clone(), at(1)), Err(AppendRejection::Empty));
}

#[test]
fn a_mere_closing_needs_no_type_and_is_idempotent() {
    let closing = Append { content_type: None, batch: None, close: true, ..append("") };
    let odd = Append { content_type: Some(typed("image/png")), ..closing.clone() };
    for close in [&closing, &odd] {
        let open = decide_append(Some(&used(false)), close.clone(), at(1));
        assert_matches!(open, Ok(AppendDecision::Write(_)));
        let closed = decide_append(Some(&used(true)), close.clone(), at(1));
        assert_eq!(closed, Ok(AppendDecision::AlreadyClosed));
    }
    // With a producer, its own checks decide: the append is a duplicate or comes too late.
    let again = Append { producer: Some(producer("p", 2, 5)), ..closing.clone() };
    let decision = decide_append(Some(&used(true)), again.clone(), at(1));
    assert_matches!(decision, Ok(AppendDecision::Duplicate { .. }));
    for late in [producer("p", 2, 6), producer("p", 3, 0), producer("q", 0, 0)] {
        let late = Append { producer: Some(late), ..closing.clone() };
        let closed = AppendRejection::Closed { next_offset: Offset::new(3) };
        assert_eq!(decide_append(Some(&used(true)), late.clone(), at(1)), Err(closed));
    }
}

#[test]
fn messages_need_a_type_even_of_a_stream_without_one() {
    let untyped = Append { content_type: None, ..append("x") };
    let decision = decide_append(Some(&used(false)), untyped.clone(), at(1));
    assert_eq!(decision, Err(AppendRejection::MissingContentType));
}

#[test]
fn offsets_end_where_their_tokens_do() {
    let ends = |until| {
        let origin = Origin {
            source: name("s"),
            source_id: id(9),
            anchor: Offset::new(until),
            sub_offset: 0,
            earliest: 0,
            lineage: vec![streamkeeper_protocol::stream::Ancestor { id: id(9), until }].into(),
        };
        folded(&[created(1, Some(origin), None)])
    };
    let last = 9_999_999_999_999_999;
    let roomy = decide_append(Some(&ends(last - 4)), append("abc"), at(1));
    assert_matches!(roomy, Ok(AppendDecision::Write(_)));
    for tail in [last - 3, last - 1] {
        let full = decide_append(Some(&ends(tail)), append("abc"), at(1));
        assert_eq!(full, Err(AppendRejection::OffsetsExhausted));
        let closing = Append { batch: None, close: true, ..append("") };
        let closed = decide_append(Some(&ends(tail)), closing.clone(), at(1));
        assert_matches!(closed, Ok(AppendDecision::Write(_)), "it can be closed");
    }
}

fn at_most(messages: u64) -> Retention {
    Retention { max_messages: NonZeroU64::new(messages), ..Default::default() }
}

#[test]
fn a_rejected_creation_names_the_difference() {
    let origin = Origin {
        source: name("s"),
        source_id: id(9),
        anchor: Offset::new(4),
        sub_offset: 1,
        earliest: 0,
        lineage: vec![].into(),
    };
    let plain = || Create { content_type: Some(typed("text/plain")), ..create() };
    let forked = |source: &str, offset: Option<u64>, sub_offset| {
        let offset = offset.map(Offset::new);
        let fork = ForkRequest { source: name(source), offset, sub_offset, granted: None };
        Create { fork: Some(fork), ..create() }
    };
    let stream = folded(&[created(1, None, None)]);
    let fork = folded(&[created(1, Some(origin), None)]);
    let yes = Ok(CreateDecision::Exists);
    let no = |mismatch| Err(CreateRejection::Conflict(mismatch));
    let table = [
        (&stream, plain(), yes.clone()),
        (&stream, Create { batch: batch("other"), ..plain() }, yes.clone()),
        (&stream, Create { content_type: Some(typed("TEXT/plain;x=y")), ..plain() }, yes.clone()),
        (&stream, Create { expiry: Some(Expiry::Never), ..plain() }, yes.clone()),
        (&stream, create(), no(Mismatch::ContentType)),
        (
            &stream,
            Create { content_type: Some(typed("text/html")), ..plain() },
            no(Mismatch::ContentType),
        ),
        (&stream, Create { expiry: Some(ttl(1)), ..plain() }, no(Mismatch::Expiry)),
        (&stream, Create { expiry: Some(Expiry::At(at(1))), ..plain() }, no(Mismatch::Expiry)),
        (&stream, Create { retention: Some(Retention::default()), ..plain() }, yes.clone()),
        (&stream, Create { retention: Some(at_most(1)), ..plain() }, no(Mismatch::Retention)),
        (&stream, Create { size_limit: NonZeroU64::new(1), ..plain() }, no(Mismatch::SizeLimit)),
        (&stream, Create { closed: true, ..plain() }, no(Mismatch::Closed)),
        (&stream, forked("s", None, 0), no(Mismatch::Origin)),
        (&fork, forked("s", Some(4), 1), yes.clone()),
        (&fork, forked("s", None, 1), yes.clone()),
        (&fork, Create { content_type: Some(typed("text/plain")), ..forked("s", None, 1) }, yes),
        (&fork, forked("s", Some(4), 0), no(Mismatch::Origin)),
        (&fork, forked("s", Some(5), 1), no(Mismatch::Origin)),
        (&fork, forked("t", Some(4), 1), no(Mismatch::Origin)),
        (&fork, plain(), no(Mismatch::Origin)),
        (&fork, Create { expiry: Some(ttl(1)), ..forked("s", None, 1) }, no(Mismatch::Expiry)),
    ];
    for (state, create, expected) in table {
        assert_eq!(decide_create(Some(state), create.clone(), at(0)), expected, "{create:?}");
    }
    let unknown = decide_create(None, forked("s", None, 0), at(0));
    assert_eq!(unknown, Err(CreateRejection::NotGranted));
}

#[test]
fn a_stream_ends_in_one_way_and_once() {
    let mut state = Some(folded(&[created(1, None, None)]));
    assert_eq!(decide_delete(state.as_ref(), at(0)), Ok(Record::Deleted));
    assert_eq!(decide_expire(state.as_ref(), at(i64::MAX)), None);
    StreamState::fold(&mut state, &Record::ForkAdded { fork: id(2), keeps: 0 });
    assert_eq!(decide_delete(state.as_ref(), at(0)), Ok(Record::SoftDeleted));
    StreamState::fold(&mut state, &Record::SoftDeleted);
    if let Some(state) = &mut state {
        state.config.expiry = ttl(1);
    }
    assert_eq!(decide_expire(state.as_ref(), at(i64::MAX)), None, "it has ended already");
    assert_eq!(decide_delete(state.as_ref(), at(i64::MAX)), Err(DeleteRejection::Gone));
    StreamState::fold(&mut state, &Record::ForkReleased { fork: id(3) });
    assert!(state.is_some(), "a fork of another stream does not count");
    StreamState::fold(&mut state, &Record::ForkReleased { fork: id(2) });
    assert_eq!(state, None);
    for record in [Record::Deleted, Record::SoftDeleted, Record::Touched { at: at(1) }] {
        StreamState::fold(&mut state, &record);
        assert_eq!(state, None, "nothing follows the end but a creation");
    }
}

#[test]
fn truncation_moves_forward_and_not_past_the_tail() {
    let mut state = Some(used(false));
    let cut = |before| Cut { before, messages: 1 };
    assert_eq!(decide_truncate(state.as_ref(), cut(0)), None);
    assert_eq!(decide_truncate(state.as_ref(), cut(99)), None, "not of this incarnation");
    let record = decide_truncate(state.as_ref(), cut(3)).unwrap();
    assert_eq!(record, Record::Truncated { before: 3, messages: 1 });
    StreamState::fold(&mut state, &record);
    assert_eq!(decide_truncate(state.as_ref(), cut(2)), None);
    assert_eq!(decide_truncate(None, cut(2)), None);
    assert_eq!(state.unwrap().earliest, 3);
}
