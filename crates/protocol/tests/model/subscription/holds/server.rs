//! A subscription with its stored events and its streams, whose messages have one byte each.

use std::collections::BTreeMap;

use bytes::Bytes;
use streamkeeper_protocol::stream::{Epochs, StreamId};
use streamkeeper_protocol::subscription::{
    GrantedHold, HoldResult, Outcome, RandomBits, Replay, Seen, SubscriptionConfig,
    SubscriptionEvent, SubscriptionId, Tail, Tracker, WorkRequest, WorkResponse, encode_events,
};
use streamkeeper_protocol::{Offset, StreamName, Timestamp};
use uuid::Uuid;

use crate::subscription::model::name;

/// The lease in milliseconds.
pub(super) const LEASE: i64 = 6_000;

pub(super) struct Server {
    pub(super) tracker: Tracker,
    pub(super) streams: BTreeMap<StreamName, Tail>,
    /// The tails of which the subscription has heard.
    pub(super) heard: BTreeMap<StreamName, Tail>,
    pub(super) now: i64,
    /// The records of the subscription's log.
    pub(super) log: Vec<Bytes>,
    /// All events, including those that a snapshot has replaced.
    pub(super) events: Vec<SubscriptionEvent>,
    /// The responses that have not been sent, by worker.
    pub(super) responses: BTreeMap<String, WorkResponse>,
    lives: u128,
    seq: u64,
}

impl Server {
    pub(super) fn new() -> Self {
        let config =
            br#"{"type":"pull-wake","pattern":"e/*","wake_stream":"w","lease_ttl_ms":6000}"#;
        Self::with_config(SubscriptionConfig::from_json(config).unwrap())
    }

    pub(super) fn with_config(config: SubscriptionConfig) -> Self {
        let mut server = Self {
            tracker: Tracker::create(config, None, [], Timestamp::from_millis(0)),
            streams: BTreeMap::new(),
            heard: BTreeMap::new(),
            now: 1,
            log: Vec::new(),
            events: Vec::new(),
            responses: BTreeMap::new(),
            lives: 0,
            seq: 0,
        };
        server.settle();
        server
    }

    pub(super) fn at(&self) -> Timestamp {
        Timestamp::from_millis(self.now)
    }

    /// Appends messages, of which the subscription does not hear yet.
    pub(super) fn append_silently(&mut self, stream: &str, messages: u64) {
        self.lives += 1;
        let life =
            StreamId::new(Uuid::from_u128(((0x0190_0000_0000 + self.lives) << 16 | 0x7000) << 64));
        let appended_at = self.at();
        let new =
            Tail { life, position: 0, epochs: Some(Epochs::of(life)), appended_at, is_json: true };
        let tail = self.streams.entry(name(stream)).or_insert(new);
        tail.position += messages;
        tail.appended_at = appended_at;
    }

    pub(super) fn append(&mut self, stream: &str, messages: u64) {
        self.append_silently(stream, messages);
        self.heard.insert(name(stream), self.streams[&name(stream)].clone());
        self.tracker.see(&name(stream), Seen::At(self.streams[&name(stream)].clone()));
        self.settle();
    }

    pub(super) fn delete(&mut self, stream: &str) {
        if let Some(tail) = self.streams.remove(&name(stream)) {
            let life = tail.life;
            self.tracker.see(&name(stream), Seen::At(tail));
            self.tracker.see(&name(stream), Seen::Gone(life));
        }
        self.settle();
    }

    pub(super) fn offset(&self, stream: &str, position: u64) -> Offset {
        Epochs::of(self.streams[&name(stream)].life).offset(position)
    }

    /// Lets time pass, and settles only at the deadlines that the tracker names.
    pub(super) fn pass(&mut self, millis: i64) {
        let end = self.now + millis;
        while let Some(next) = self.tracker.deadline(self.at()).filter(|it| it.as_millis() <= end) {
            assert!(next > self.at(), "a deadline remains after its decision");
            self.now = next.as_millis();
            self.settle();
        }
        self.now = end;
    }

    pub(super) fn settle(&mut self) {
        self.tracker.settle(self.at(), RandomBits(self.events.len() as u128));
        let id = SubscriptionId::new("s").unwrap();
        self.responses.extend(self.tracker.take_responses(&id, self.at()));
        let events = self.tracker.take_events();
        self.log.extend(encode_events(&events).map(|batch| batch.payload().clone()));
        self.events.extend(events);
    }

    pub(super) fn compact(&mut self) {
        self.log = vec![self.tracker.snapshot_part(None).batch.unwrap().payload().clone()];
    }

    pub(super) fn restart(&mut self) {
        let before = self.tracker.state().clone();
        self.load();
        assert_eq!(self.tracker.state(), &before, "the log has the whole state");
        self.look_up();
    }

    /// Restarts with only the first records of the log.
    pub(super) fn restore(&mut self, records: usize) {
        self.log.truncate(records);
        self.load();
        self.look_up();
    }

    fn load(&mut self) {
        let mut replay = Replay::default();
        replay.apply(&self.log).unwrap();
        self.tracker = Tracker::load(replay.state.unwrap());
        self.responses.clear();
    }

    pub(super) fn look_up(&mut self) {
        self.tracker.forget_tails();
        self.heard = self.streams.clone();
        let linked = self.tracker.state().links.keys();
        let names: Vec<_> = linked.chain(self.streams.keys()).cloned().collect();
        for stream in names {
            let tail = self.streams.get(&stream).cloned();
            self.tracker.see(&stream, tail.map_or(Seen::Absent, Seen::At));
        }
        self.settle();
    }

    /// Sends a request with the next number, and returns its response unless it waits.
    pub(super) fn send(&mut self, request: WorkRequest) -> Option<WorkResponse> {
        self.seq += 1;
        let worker = request.worker.clone();
        self.responses.remove(&worker);
        self.tracker.accept(WorkRequest { seq: self.seq, ..request }, self.at()).unwrap();
        self.settle();
        self.responses.remove(&worker)
    }

    /// Returns all holds of a worker that asks for so many.
    pub(super) fn take(&mut self, worker: &str, capacity: usize) -> Vec<GrantedHold> {
        self.send(request(worker, capacity)).unwrap().granted
    }

    /// Sends one result, and returns the fences that remain held.
    pub(super) fn finish(
        &mut self,
        worker: &str,
        hold: &GrantedHold,
        outcome: Outcome,
    ) -> Vec<u64> {
        let results = vec![HoldResult { fence: hold.fence, outcome }];
        self.send(WorkRequest { results, ..request(worker, 0) }).unwrap().held
    }
}

pub(super) fn request(worker: &str, capacity: usize) -> WorkRequest {
    WorkRequest { worker: worker.to_owned(), capacity, ..WorkRequest::default() }
}
