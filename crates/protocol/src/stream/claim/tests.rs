//! Claims, and the notes that they return.

use std::assert_matches;

use uuid::Uuid;

use super::*;
use crate::stream::{AppendDecision, StreamConfig, StreamId, decide_append};
use crate::{Batch, ContentType, ProducerId};

const HOUR: i64 = 3_600_000;

#[derive(Clone)]
struct Stream {
    state: StreamState,
    id: ProducerId,
    now: i64,
}

fn note(text: &str) -> Option<ProducerNote> {
    ProducerNote::parse(text.as_bytes()).ok()
}

impl Stream {
    fn new() -> Self {
        let now = 1_800_000_000_000;
        let created = Record::Created {
            id: StreamId::new(Uuid::from_u128(7)),
            config: StreamConfig::default(),
            origin: None,
            batch: None,
            closed: false,
            at: Timestamp::from_millis(now),
        };
        let mut state = None;
        StreamState::fold(&mut state, &created);
        Self { state: state.unwrap(), id: ProducerId::parse(b"job").unwrap(), now }
    }

    fn send(
        &mut self,
        epoch: u64,
        seq: u64,
        append: Append,
    ) -> Result<AppendDecision, AppendRejection> {
        let producer = Some(Producer { id: self.id.clone(), epoch, seq });
        let append = Append { producer, ..append };
        let decision = decide_append(Some(&self.state), append, Timestamp::from_millis(self.now))?;
        if let AppendDecision::Write(record)
        | AppendDecision::Claim(ClaimDecision { record: Some(record), .. }) = &decision
        {
            self.state.apply(record);
        }
        Ok(decision)
    }

    fn claim(&mut self, epoch: u64, seq: u64) -> Result<ClaimDecision, AppendRejection> {
        match self.send(epoch, seq, Append { claim: true, note: note("0"), ..Append::default() })? {
            AppendDecision::Claim(claim) => Ok(claim),
            other => panic!("{other:?}"),
        }
    }

    fn offer(&mut self) -> u64 {
        self.claim(ASKING_EPOCH, 0).unwrap().producer.unwrap().epoch
    }

    fn note(&mut self) -> Option<ProducerNote> {
        self.claim(ASKING_EPOCH, 0).unwrap().note
    }

    /// Claims an epoch with sequence number 10.
    fn begin(&mut self) -> u64 {
        let epoch = self.offer();
        self.claim(epoch, 10).unwrap();
        epoch
    }
}

fn message(text: &str) -> Append {
    let content_type = Some(ContentType::default());
    Append { content_type, batch: Batch::one("x".into()), note: note(text), ..Append::default() }
}

#[test]
fn a_claim_returns_the_last_note_and_supersedes_the_earlier_writer() {
    let mut stream = Stream::new();
    assert_eq!(stream.note(), note("0"));
    assert!(stream.state.producers.is_empty(), "asking stores nothing");
    let first = stream.begin();
    stream.send(first, 11, message("1")).unwrap();
    let second = stream.offer();
    stream.send(first, 12, message("2")).unwrap();
    stream.send(first, 12, message("duplicate")).unwrap();
    assert_eq!(stream.claim(second, 5).unwrap().note, note("2"));
    let stale = Err(AppendRejection::StaleEpoch { current: second });
    assert_eq!(stream.send(first, 13, message("3")), stale);
    assert_matches!(stream.send(second, 6, message("3")), Ok(AppendDecision::Write(_)));
}

#[test]
fn a_repeated_or_late_claim_changes_nothing() {
    let mut stream = Stream::new();
    let late = stream.offer();
    stream.now += 1;
    let epoch = stream.begin();
    let before = stream.state.clone();
    let stale = Err(AppendRejection::StaleEpoch { current: epoch });
    assert_eq!(stream.claim(epoch, 10).unwrap().record, None);
    assert_eq!(stream.claim(late, 3), stale);
    assert_eq!(stream.claim(epoch, 3), stale, "a rival with the same offer");
    assert_eq!(stream.state, before);
}

#[test]
fn a_note_lasts_until_data_is_appended_without_one() {
    let mut stream = Stream::new();
    let epoch = stream.begin();
    stream.send(epoch, 11, Append { note: note("done"), ..Append::default() }).unwrap();
    assert_eq!((stream.note(), stream.state.tail), (note("done"), 0));

    let mut closed = stream.clone();
    closed.send(epoch, 12, Append { close: true, ..Append::default() }).unwrap();
    let unchanged = ClaimDecision { record: None, producer: None, note: note("done") };
    assert_eq!(closed.claim(epoch + 1, 0), Ok(unchanged));

    stream.send(epoch, 12, message("")).unwrap();
    stream.begin();
    assert_eq!(stream.note(), None, "a claim does not make the count known");
}

#[test]
fn a_restore_brings_back_no_epoch_and_fails_the_next_append() {
    // The clock may be behind the stored epoch, and may go back with the restore.
    for (before, after) in [(0, 2_000), (-HOUR, 2_000), (0, -HOUR), (-HOUR, -HOUR)] {
        let mut stream = Stream::new();
        stream.begin();
        stream.now += before;
        let mut restored = stream.clone();
        let lost = stream.begin();
        restored.now += after;
        assert_eq!(restored.send(lost, 11, message("1")), Err(AppendRejection::EpochNotAtZero));
        assert_ne!(restored.begin(), lost);
    }
}

#[test]
fn later_offers_are_higher_while_the_clock_is_behind() {
    let mut stream = Stream::new();
    let epoch = stream.begin();
    stream.now -= HOUR;
    let earlier = stream.offer();
    stream.now += 1;
    assert!(epoch < earlier && earlier < stream.offer());
}

#[test]
fn a_temporary_producer_starts_with_the_offer() {
    let mut stream = Stream { id: ProducerId::temporary(1), ..Stream::new() };
    for step in [0, 0, -HOUR] {
        stream.now += step;
        let epoch = stream.offer();
        assert_matches!(stream.send(epoch, 0, message("")), Ok(AppendDecision::Write(_)));
    }
}

#[test]
fn a_claim_asks_for_nothing_else() {
    let claim = Append { claim: true, ..Append::default() };
    let closing = Append { close: true, ..claim.clone() };
    for invalid in [closing, Append { claim: true, ..message("") }] {
        assert_eq!(Stream::new().send(1, 0, invalid), Err(AppendRejection::InvalidClaim));
    }
    let decide = |append| decide_append(Some(&Stream::new().state), append, Timestamp::MIN);
    assert_eq!(decide(claim), Err(AppendRejection::InvalidClaim));
    assert_eq!(decide(message("1")), Err(AppendRejection::NoteWithoutProducer));
}
