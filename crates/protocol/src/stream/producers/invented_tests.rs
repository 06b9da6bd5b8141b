//! Invented producers, as the writers of a stream see them.

use std::assert_matches;

use uuid::Uuid;

use super::invented::{ALWAYS_KEPT, MAX_EPOCH_LEAD};
use super::*;
use crate::Batch;
use crate::stream::{
    Append, AppendDecision, AppendRejection, Record, StreamConfig, StreamId, StreamState,
    decide_append,
};

const MINUTE: i64 = 60_000;
const DAY: i64 = 24 * 60 * MINUTE;
const KEPT: u64 = ALWAYS_KEPT as u64;

/// A stream and its clock.
struct Stream {
    state: StreamState,
    now: i64,
}

#[derive(Debug, PartialEq)]
enum Reply {
    Written,
    Duplicate,
    Rejected(AppendRejection),
}

fn named(id: &str, epoch: u64) -> Producer {
    Producer { id: ProducerId::parse(id.as_bytes()).unwrap(), epoch, seq: 0 }
}

fn old_command(number: u64) -> Producer {
    named(&format!("cli-{number:016x}"), 0)
}

impl Stream {
    fn new() -> Self {
        let now = 20_000 * DAY;
        let created = Record::Created {
            id: StreamId::new(Uuid::from_u128(1)),
            config: StreamConfig::default(),
            origin: None,
            batch: None,
            closed: false,
            at: Timestamp::from_millis(now),
        };
        let mut state = None;
        StreamState::fold(&mut state, &created);
        Self { state: state.unwrap(), now }
    }

    fn append(&mut self, producer: &Producer) -> Reply {
        let append = Append {
            content_type: Some(self.state.config.content_type.clone()),
            batch: Batch::one("x".into()),
            producer: Some(producer.clone()),
            ..Append::default()
        };
        match decide_append(Some(&self.state), append, Timestamp::from_millis(self.now)) {
            Ok(AppendDecision::Write(record)) => {
                self.state.apply(&record);
                Reply::Written
            }
            Ok(_) => Reply::Duplicate,
            Err(rejection) => Reply::Rejected(rejection),
        }
    }

    /// Asks for an epoch, and returns the producer of the first append.
    fn begin(&mut self, number: u64) -> Producer {
        let id = ProducerId::temporary(number);
        let reply = self.append(&Producer { id: id.clone(), epoch: 0, seq: MAX_PRODUCER_NUMBER });
        let Reply::Rejected(AppendRejection::StaleEpoch { current }) = reply else {
            panic!("{reply:?}")
        };
        Producer { id, epoch: current + 1, seq: 0 }
    }

    /// Lets temporary producers append once each, with this many milliseconds between them.
    fn run(&mut self, numbers: std::ops::Range<u64>, interval: i64) -> Vec<Producer> {
        let mut producers = Vec::new();
        for number in numbers {
            self.now += interval;
            let producer = self.begin(number);
            assert_eq!(self.append(&producer), Reply::Written, "{number}");
            producers.push(producer);
        }
        producers
    }
}

#[test]
fn a_run_each_minute_leaves_a_small_state_and_no_retry_is_written() {
    let mut stream = Stream::new();
    let runs = stream.run(0..3 * KEPT, MINUTE);
    assert_eq!(stream.state.producers.len(), ALWAYS_KEPT);
    let (forgotten, kept) = runs.split_at(2 * ALWAYS_KEPT);
    // The clock may move in either direction.
    for jump in [0, 400 * DAY, -800 * DAY] {
        stream.now += jump;
        for run in forgotten {
            let reply = stream.append(run);
            assert_matches!(reply, Reply::Rejected(AppendRejection::StaleEpoch { .. }));
        }
        assert!(kept.iter().all(|run| stream.append(run) == Reply::Duplicate));
    }
}

#[test]
fn no_retry_is_written_whatever_the_clock_and_the_epochs_are() {
    let mut stream = Stream::new();
    let ahead = Producer { epoch: (stream.now + 3 * DAY) as u64, ..stream.begin(u64::MAX) };
    assert_eq!(stream.append(&ahead), Reply::Written);
    let mut runs = vec![ahead];
    for (nth, interval) in (0..).zip([MINUTE, 0, -MINUTE, 10 * MINUTE, -20 * MINUTE]) {
        runs.extend(stream.run(nth * KEPT..(nth + 1) * KEPT, interval));
        assert!(runs.iter().all(|run| stream.append(run) != Reply::Written), "{interval}");
    }
    assert!(stream.state.producers.len() < runs.len());
}

#[test]
fn a_quiet_stream_forgets_nobody_and_accepts_a_late_first_append() {
    let mut stream = Stream::new();
    let late = stream.begin(u64::MAX);
    let runs = stream.run(0..KEPT - 1, DAY);
    assert_eq!(stream.append(&runs[0]), Reply::Duplicate);
    assert_eq!(stream.append(&late), Reply::Written);
}

#[test]
fn a_producer_that_keeps_appending_is_not_forgotten() {
    let mut stream = Stream::new();
    let mut pipe = stream.begin(u64::MAX);
    for round in 0..6 {
        assert_eq!(stream.append(&pipe), Reply::Written);
        pipe.seq += 1;
        stream.run(round * 500..(round + 1) * 500, MINUTE);
    }
}

#[test]
fn a_burst_is_remembered_for_an_hour_up_to_a_limit() {
    let mut stream = Stream::new();
    let runs = stream.run(0..100_001, 1);
    assert_eq!(stream.state.producers.len(), 100_000);
    assert_matches!(stream.append(&runs[0]), Reply::Rejected(_));
    assert_eq!(stream.append(&runs[1]), Reply::Duplicate);
}

#[test]
fn the_ids_of_old_commands_and_of_subscriptions_are_kept_for_a_week() {
    let subscription = |number| {
        let id = ProducerId::of_subscription(StreamId::new(Uuid::from_u64_pair(0, number)));
        Producer { id, epoch: 3, seq: 0 }
    };
    for invent in [old_command, subscription] {
        let mut stream = Stream::new();
        for number in 0..2 * KEPT {
            assert_eq!(stream.append(&invent(number)), Reply::Written);
        }
        stream.now += 7 * DAY - 1;
        stream.append(&named("first", 0));
        assert_eq!(stream.append(&invent(0)), Reply::Duplicate);
        stream.now += 1;
        stream.append(&named("second", 0));
        assert_eq!(stream.state.producers.len(), ALWAYS_KEPT + 2);
    }
}

#[test]
fn ids_that_only_resemble_invented_ones_are_never_forgotten() {
    let chosen = [
        named("cli-0123456789abcdef", 1),
        named("cli-0123456789ABCDEF", 0),
        named("cli-0123456789abcde", 0),
        named("cli-backup-of-monday", 0),
        named("sk-temporary-1", 0),
        named("subscription-0123456789abcdef0123456789abcdef", 0),
    ];
    let mut stream = Stream::new();
    // A named producer begins with epoch 0.
    stream.append(&Producer { epoch: 0, ..chosen[0].clone() });
    assert!(chosen.iter().all(|producer| stream.append(producer) == Reply::Written));
    for number in 0..2 * KEPT {
        stream.run(number..number + 1, DAY);
        stream.append(&old_command(number));
    }
    assert!(chosen.iter().all(|producer| stream.append(producer) == Reply::Duplicate));
    assert_eq!(stream.state.producers.chosen_count(), chosen.len());
    let now = Timestamp::from_millis(stream.now + 7 * DAY);
    assert_eq!(stream.state.producers.in_use(now).count(), chosen.len());
}

#[test]
fn no_writer_can_use_up_the_epochs_of_others() {
    for lead in [0, MAX_EPOCH_LEAD, MAX_EPOCH_LEAD + 1, MAX_PRODUCER_NUMBER] {
        let mut stream = Stream::new();
        let epoch = (stream.now.unsigned_abs() + lead).min(MAX_PRODUCER_NUMBER);
        // Half of them are known producers, which raise their epochs.
        stream.run(0..KEPT / 2, 0);
        for number in KEPT / 2..KEPT {
            let reply =
                stream.append(&Producer { id: ProducerId::temporary(number), epoch, seq: 0 });
            assert_eq!(reply == Reply::Written, lead <= MAX_EPOCH_LEAD, "{lead}");
        }
        for number in 0..KEPT / 2 {
            stream.append(&Producer { id: ProducerId::temporary(number), epoch, seq: 0 });
        }
        assert!(stream.run(KEPT..KEPT + 1, 1)[0].epoch <= MAX_PRODUCER_NUMBER, "{lead}");
    }
}

fn key(number: u64) -> Producer {
    // Scattered like hashes, which would take most of the time.
    let hash = u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    Producer { id: ProducerId::of_key(hash), epoch: 0, seq: 0 }
}

#[test]
fn a_key_is_remembered_for_a_week_and_counts_towards_no_limit() {
    let mut stream = Stream::new();
    assert!((0..2 * KEPT).all(|number| stream.append(&key(number)) == Reply::Written));
    let producers = &stream.state.producers;
    assert_eq!(producers.chosen_count(), 0);
    assert_eq!(producers.in_use(Timestamp::from_millis(stream.now)).count(), 0);
    stream.now += 7 * DAY - 1;
    stream.append(&named("first", 0));
    assert_eq!(stream.append(&key(0)), Reply::Duplicate);
    stream.now += 1;
    stream.append(&named("second", 0));
    assert_eq!(stream.state.producers.key_count(), ALWAYS_KEPT);
    assert_eq!(stream.append(&key(KEPT)), Reply::Duplicate);
    assert_eq!(stream.append(&key(KEPT - 1)), Reply::Written);
}

#[test]
fn exactly_the_newest_keys_remain_and_displace_no_producer_while_the_clock_stands_still() {
    let mut stream = Stream::new();
    let temporary = stream.run(0..2 * KEPT, 0);
    assert!((0..100_100).all(|number| stream.append(&key(number)) == Reply::Written));
    for number in 0..200 {
        assert_eq!(stream.state.producers.get(&key(number).id).is_some(), number >= 100);
    }
    assert_eq!(stream.state.producers.key_count(), 100_000);
    assert!(temporary.iter().all(|producer| stream.append(producer) == Reply::Duplicate));
}
