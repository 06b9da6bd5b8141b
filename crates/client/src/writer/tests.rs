//! The machine against a model of a server behind a network that loses, delays, duplicates and
//! reorders requests and answers: what was confirmed is in the stream exactly once, in order.

use std::assert_matches;
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;

use super::machine::{BatchLimits, BatchOutcome, BatchResult, Epoch, Machine, Outcome, SendOrder};
use super::notes::Replay;

/// A minimal model of the protocol's rules for producers.
#[derive(Debug, Default)]
struct ModelServer {
    stream: Vec<u8>,
    state: Option<(u64, u64)>,
    closed_by: Option<(u64, u64)>,
    /// The item whose batch is refused before the producer is checked, as one that is too large.
    refused_item: Option<u64>,
}

#[derive(Debug, Clone)]
enum Reply {
    Written,
    Repeated(u64),
    Gap(u64),
    Stale(u64),
    Refused,
    Conflict,
}

impl ModelServer {
    fn receive(&mut self, order: &SendOrder) -> Reply {
        let epoch = order.epoch;
        let seq = order.seq;
        let mut items = order.body.chunks(item(0).len());
        if self.refused_item.is_some_and(|refused| items.any(|each| each == item(refused))) {
            return Reply::Refused;
        }
        match self.state {
            Some((known, last)) if epoch == known => {
                if seq <= last {
                    return Reply::Repeated(last);
                }
                if self.closed_by.is_some() {
                    return Reply::Conflict;
                }
                if seq > last + 1 {
                    return Reply::Gap(last + 1);
                }
            }
            Some((known, _)) if epoch < known => return Reply::Stale(known),
            // A new producer, or a new epoch.
            _ if self.closed_by.is_some() || (self.state.is_some() && seq != 0) => {
                return Reply::Conflict;
            }
            _ if seq != 0 => return Reply::Gap(0),
            _ => {}
        }
        self.state = Some((epoch, seq));
        self.stream.extend_from_slice(&order.body);
        if !order.body.is_empty() {
            let stored = self.stream.len() / item(0).len();
            assert_eq!(order.received.items, stored as u64, "the note counts the stored items");
        }
        if order.close {
            self.closed_by = Some((epoch, seq));
        }
        Reply::Written
    }
}

/// An order in progress: its copies in the network, and whether one may have been executed.
#[derive(Debug)]
struct Carried {
    order: SendOrder,
    in_doubt: bool,
}

#[derive(Debug, Clone)]
enum Step {
    /// Appends this number of items.
    Append(u8),
    LingerIsOver,
    /// A copy of a request arrives and its answer comes back.
    Deliver(Index),
    /// A copy arrives, its answer is lost, and the request is sent again.
    LoseAnswer(Index),
    /// A request is lost and sent again; the network may still deliver it later.
    Delay(Index),
    /// A copy that the writer has given up arrives.
    DeliverGhost(Index),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (1_u8..6).prop_map(Step::Append),
        2 => Just(Step::LingerIsOver),
        6 => any::<Index>().prop_map(Step::Deliver),
        2 => any::<Index>().prop_map(Step::LoseAnswer),
        2 => any::<Index>().prop_map(Step::Delay),
        2 => any::<Index>().prop_map(Step::DeliverGhost),
    ];
    prop::collection::vec(step, 0..120)
}

struct WriterSimulation {
    server: ModelServer,
    machine: Machine<u64>,
    carried: BTreeMap<u64, Carried>,
    ghosts: Vec<SendOrder>,
    appended: u64,
    confirmed: Vec<u64>,
    /// The items that the failure of the writer has reported.
    unwritten: Option<Vec<u64>>,
}

/// Items have a fixed size, so that the stream can be cut again.
fn item(number: u64) -> Bytes {
    format!("{number:04};").into()
}

impl WriterSimulation {
    fn new(limits: BatchLimits, server: ModelServer) -> Self {
        let mut machine = Machine::new(limits, 0, Replay::Nothing);
        if let Some((epoch, seq)) = server.state {
            machine.begin(Epoch::Taken { epoch, seq });
        }
        let carried = BTreeMap::new();
        let ghosts = Vec::new();
        let confirmed = Vec::new();
        Self { server, machine, carried, ghosts, appended: 0, confirmed, unwritten: None }
    }

    fn append(&mut self) {
        let is_accepted = self.machine.push(&item(self.appended), Some(self.appended));
        assert_eq!(is_accepted, self.unwritten.is_none());
        self.appended += u64::from(is_accepted);
    }

    fn take_orders(&mut self, limits: BatchLimits) {
        while let Some(order) = self.machine.next_order() {
            let before = self.carried.insert(order.seq, Carried { order, in_doubt: false });
            assert!(before.is_none(), "an order is issued only once until its result is known");
        }
        assert!(self.carried.len() <= limits.max_in_flight);
        let in_flight: HashMap<_, _> =
            self.carried.values().map(|c| ((c.order.epoch, c.order.seq), &c.order.body)).collect();
        for ghost in &self.ghosts {
            if let Some(body) = in_flight.get(&(ghost.epoch, ghost.seq)) {
                assert_eq!(**body, ghost.body, "a batch that was sent is never split differently");
            }
        }
    }

    /// `lost`: the answer does not come back.
    fn deliver(&mut self, seq: u64, lost: bool) {
        let Some(carried) = self.carried.get_mut(&seq) else { return };
        let reply = self.server.receive(&carried.order);
        if lost {
            carried.in_doubt = true;
            return;
        }
        let Some(Carried { order, in_doubt }) = self.carried.remove(&seq) else { return };
        let kind = match reply {
            Reply::Written => BatchOutcome::Written,
            Reply::Repeated(last_seq) => {
                BatchOutcome::Repeated { last_seq, is_bound: false, error: "repeated" }
            }
            Reply::Gap(expected) => BatchOutcome::Gap { expected, error: "gap" },
            Reply::Stale(current) => BatchOutcome::Stale { current, error: "stale" },
            Reply::Refused => BatchOutcome::Failed("refused"),
            Reply::Conflict => BatchOutcome::Failed("conflict"),
        };
        let epoch = order.epoch;
        let seq = order.seq;
        match self.machine.complete(BatchResult { epoch, seq, kind, in_doubt }) {
            Outcome::Nothing => {}
            Outcome::Written(batch) => self.confirmed.extend(batch.receipts),
            Outcome::Failed { error, unwritten } => {
                assert_eq!(error, "refused");
                let items = unwritten.into_iter().flat_map(|(batch, _)| batch.receipts);
                self.unwritten = Some(items.collect());
                // The driver drops its requests.
                self.carried.clear();
            }
        }
    }

    fn run(&mut self, steps: &[Step], limits: BatchLimits) {
        for step in steps {
            let pick = |index: &Index, carried: &BTreeMap<u64, Carried>| {
                let seqs: Vec<_> = carried.keys().copied().collect();
                (!seqs.is_empty()).then(|| seqs[index.index(seqs.len())])
            };
            match step {
                Step::Append(count) => (0..*count).for_each(|_| self.append()),
                Step::LingerIsOver => self.machine.linger_expired(),
                Step::Deliver(index) => {
                    if let Some(seq) = pick(index, &self.carried) {
                        self.deliver(seq, false);
                    }
                }
                Step::LoseAnswer(index) => {
                    if let Some(seq) = pick(index, &self.carried) {
                        self.deliver(seq, true);
                    }
                }
                Step::Delay(index) => {
                    if let Some(seq) = pick(index, &self.carried)
                        && let Some(carried) = self.carried.get_mut(&seq)
                    {
                        carried.in_doubt = true;
                        self.ghosts.push(carried.order.clone());
                    }
                }
                Step::DeliverGhost(index) => {
                    if !self.ghosts.is_empty() {
                        let at = index.index(self.ghosts.len());
                        let ghost = self.ghosts.swap_remove(at);
                        self.server.receive(&ghost);
                    }
                }
            }
            self.take_orders(limits);
        }
    }

    /// The network becomes reliable, but answers in reverse order.
    fn finish(&mut self, limits: BatchLimits) {
        for _ in 0..10_000 {
            self.take_orders(limits);
            let Some(seq) = self.carried.keys().next_back().copied() else { break };
            self.deliver(seq, false);
        }
        assert!(self.machine.is_idle(), "everything is confirmed in the end");
        for ghost in std::mem::take(&mut self.ghosts) {
            self.server.receive(&ghost);
        }
    }
}

fn limits() -> impl Strategy<Value = BatchLimits> {
    (1_usize..5, 1_usize..40, 1_usize..6).prop_map(|(max_items, max_bytes, max_in_flight)| {
        BatchLimits { max_items, max_bytes, max_in_flight }
    })
}

proptest! {
    #[test]
    fn every_item_is_in_the_stream_once_and_in_order(
        steps in steps(), limits in limits(), close: bool, claim in claim(),
    ) {
        let server = ModelServer { state: claim, ..ModelServer::default() };
        let mut sim = WriterSimulation::new(limits, server);
        sim.run(&steps, limits);
        if close {
            prop_assert!(sim.machine.close());
        } else {
            sim.machine.stop();
        }
        sim.finish(limits);
        let expected: Vec<u8> =
            (0..sim.appended).flat_map(|number| item(number).to_vec()).collect();
        prop_assert_eq!(&sim.server.stream, &expected);
        sim.confirmed.sort_unstable();
        prop_assert_eq!(&sim.confirmed, &(0..sim.appended).collect::<Vec<_>>());
        prop_assert_eq!(sim.machine.settled(), sim.appended);
        prop_assert_eq!(sim.server.closed_by.is_some(), close);
    }

    #[test]
    fn every_batch_before_a_refused_one_is_stored_and_confirmed(
        steps in steps(), limits in limits(), claim in claim(), refused in 0_u64..30,
    ) {
        let server =
            ModelServer { state: claim, refused_item: Some(refused), ..ModelServer::default() };
        let mut sim = WriterSimulation::new(limits, server);
        sim.run(&steps, limits);
        while sim.appended <= refused {
            sim.append();
        }
        sim.machine.stop();
        sim.finish(limits);
        let stored = sim.machine.settled();
        prop_assert!(stored <= refused && refused < stored + limits.max_items as u64);
        let expected: Vec<u8> = (0..stored).flat_map(|number| item(number).to_vec()).collect();
        prop_assert_eq!(&sim.server.stream, &expected);
        sim.confirmed.sort_unstable();
        prop_assert_eq!(&sim.confirmed, &(0..stored).collect::<Vec<_>>());
        prop_assert_eq!(sim.unwritten, Some((stored..sim.appended).collect()));
    }
}

/// The epoch and the sequence number of the writer's claim, if it has made one.
fn claim() -> impl Strategy<Value = Option<(u64, u64)>> {
    prop::option::of((0_u64..3, 0_u64..3))
}

const ONE_EACH: BatchLimits = BatchLimits { max_items: 1, max_bytes: 100, max_in_flight: 3 };

fn result(seq: u64, kind: BatchOutcome<&'static str>, in_doubt: bool) -> BatchResult<&'static str> {
    BatchResult { epoch: 0, seq, kind, in_doubt }
}

#[test]
fn nothing_is_pipelined_before_the_first_confirmation() {
    let mut machine = Machine::<()>::new(ONE_EACH, 0, Replay::Nothing);
    (0..5).for_each(|number| assert!(machine.push(&item(number), None)));
    assert_eq!(machine.next_order().map(|order| order.seq), Some(0));
    assert_eq!(machine.next_order(), None);
    machine.complete(result(0, BatchOutcome::Written, false));
    let seqs: Vec<_> = std::iter::from_fn(|| machine.next_order()).map(|o| o.seq).collect();
    assert_eq!(seqs, [1, 2, 3]);
}

/// The outcome of a result for a writer of epoch 0 that has sent one batch.
fn first_result(kind: BatchOutcome<&'static str>, in_doubt: bool) -> Outcome<(), &'static str> {
    let mut machine = Machine::new(ONE_EACH, 0, Replay::Nothing);
    machine.push(&item(0), None);
    machine.next_order();
    machine.complete(result(0, kind, in_doubt))
}

#[test]
fn an_epoch_that_was_used_before_is_an_error() {
    let repeated = |last_seq| BatchOutcome::Repeated { last_seq, is_bound: true, error: "used" };
    // An attempt whose answer was lost, and then its repetition.
    assert_matches!(first_result(repeated(0), true), Outcome::Written(_));
    // Never sent before; or sent, but the server knows more than this writer has sent.
    for (last_seq, in_doubt) in [(0, false), (5, false), (5, true)] {
        let outcome = first_result(repeated(last_seq), in_doubt);
        let Outcome::Failed { error: "used", unwritten } = outcome else { panic!("{outcome:?}") };
        assert_eq!(unwritten[0].1, in_doubt);
    }
}

#[test]
fn a_duplicate_of_a_batch_that_was_sent_once_needs_a_binding() {
    for (is_bound, in_doubt, is_written) in
        [(false, false, false), (false, true, true), (true, false, true)]
    {
        let mut machine = Machine::<()>::new(ONE_EACH, 0, Replay::Nothing);
        (0..2).for_each(|number| assert!(machine.push(&item(number), None)));
        machine.next_order();
        machine.complete(result(0, BatchOutcome::Written, false));
        machine.next_order();
        let repeated = BatchOutcome::Repeated { last_seq: 1, is_bound, error: "used" };
        let outcome = machine.complete(result(1, repeated, in_doubt));
        assert_eq!(matches!(outcome, Outcome::Written(_)), is_written, "{outcome:?}");
    }
}

#[test]
fn a_guessed_epoch_rises_only_until_a_batch_may_be_stored() {
    let stale = |current| BatchOutcome::Stale { current, error: "stale" };
    for (has_written, in_doubt) in [(false, false), (false, true), (true, false)] {
        let mut machine = Machine::<()>::new(ONE_EACH, 0, Replay::Nothing);
        machine.begin(Epoch::Guessed(0));
        (0..2).for_each(|number| assert!(machine.push(&item(number), None)));
        if has_written {
            machine.next_order();
            machine.complete(result(0, BatchOutcome::Written, false));
        }
        let seq = machine.next_order().unwrap().seq;
        machine.complete(result(seq, stale(4), in_doubt));
        let next = machine.next_order().map(|order| (order.epoch, order.seq, order.body));
        assert_eq!(next, (!has_written && !in_doubt).then(|| (5, 0, item(0))));
    }
}

#[test]
fn a_gap_in_front_is_a_loss_of_the_server() {
    let mut machine = Machine::<()>::new(ONE_EACH, 0, Replay::Nothing);
    (0..2).for_each(|number| assert!(machine.push(&item(number), None)));
    machine.next_order();
    machine.complete(result(0, BatchOutcome::Written, false));
    machine.next_order();
    let gap = BatchOutcome::Gap { expected: 0, error: "gap" };
    assert_matches!(machine.complete(result(1, gap, false)), Outcome::Failed { error: "gap", .. });
}

#[test]
fn batches_after_a_rejected_one_were_not_written() {
    let mut machine = Machine::<u64>::new(ONE_EACH, 0, Replay::Nothing);
    (0..5).for_each(|number| assert!(machine.push(&item(number), Some(number))));
    machine.next_order();
    machine.complete(result(0, BatchOutcome::Written, false));
    while machine.next_order().is_some() {}
    let outcome = machine.complete(result(2, BatchOutcome::Failed("too large"), false));
    assert!(matches!(outcome, Outcome::Nothing) && machine.next_order().is_none());
    let outcome = machine.abort("stopped");
    let Outcome::Failed { unwritten, .. } = outcome else { panic!("{outcome:?}") };
    let doubts: Vec<_> =
        unwritten.iter().map(|(batch, doubt)| (batch.receipts[0], *doubt)).collect();
    // 1 is under way; 2 was refused, so 3 cannot have been accepted; 4 was never sent.
    assert_eq!(doubts, [(1, true), (2, false), (3, false), (4, false)]);
    assert!(!machine.push(&item(9), None) && machine.next_order().is_none());
}

#[test]
fn a_failed_batch_waits_for_earlier_ones_unless_it_is_misplaced() {
    for (kind, ends) in [
        (BatchOutcome::Failed("failed"), false),
        (BatchOutcome::Stale { current: 1, error: "stale" }, false),
        (BatchOutcome::Misplaced("replaced"), true),
    ] {
        let mut machine = Machine::<()>::new(ONE_EACH, 0, Replay::Nothing);
        machine.begin(Epoch::Taken { epoch: 0, seq: 0 });
        (0..2).for_each(|number| assert!(machine.push(&item(number), None)));
        while machine.next_order().is_some() {}
        let outcome = machine.complete(result(2, kind, false));
        assert_eq!(matches!(outcome, Outcome::Failed { .. }), ends, "{outcome:?}");
        machine.complete(result(1, BatchOutcome::Written, false));
        assert_eq!(machine.next_order().map(|order| order.seq), (!ends).then_some(2));
    }
}

#[test]
fn closing_takes_the_last_batch_along() {
    let mut machine =
        Machine::<()>::new(BatchLimits { max_items: 10, ..ONE_EACH }, 0, Replay::Nothing);
    machine.push(&item(0), None);
    assert!(machine.close() && !machine.push(&item(1), None) && !machine.close());
    let order = machine.next_order().unwrap();
    assert!(order.close && order.body == item(0));
    let mut empty = Machine::<()>::new(ONE_EACH, 0, Replay::Nothing);
    assert!(empty.close());
    let order = empty.next_order().unwrap();
    assert!(order.close && order.body.is_empty());
}
