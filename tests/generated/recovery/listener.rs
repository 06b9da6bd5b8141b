//! The subjects `Listener` and `subscribe_actor`.

use std::sync::Arc;

use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use rand::RngExt;
use streamkeeper::supervisor::{ChildSpec, StandardPolicy};
use streamkeeper::{ListenerStatus, Message, PendingUpdate, ReadError, ReadFrom, Update};
use tokio::time::sleep;

use super::environment::{DOWNTIME, Environment, Feed};
use super::faults::{Fault, Faults, Step};
use super::ledger::FIRST;
use super::network::Link;
use super::{Case, Subject, Sweep};

const STREAM: &str = "chat";

/// These subjects have no network. They are cheap, so each fault is tried three times.
pub(super) const LINKS: &[Link] = &[Link::Embedded; 3];

/// The end of live reads is final for a reader within the process.
pub(super) fn temporary_faults() -> Vec<Fault> {
    Fault::all_but(&[Fault::EndLiveReads])
}

#[test]
fn a_listener_recovers_from_a_fault_at_each_step() {
    let subject: Subject = |case, faults| listened(case, faults).boxed_local();
    Sweep::new(subject, LINKS, temporary_faults()).check();
}

#[test]
fn a_subscribed_actor_recovers_from_a_fault_at_each_step() {
    let subject: Subject = |case, faults| subscribed(case, faults).boxed_local();
    Sweep::new(subject, LINKS, temporary_faults()).check();
}

/// The messages that are not erased.
pub(super) fn numbers(messages: &[Message]) -> Vec<u64> {
    messages.iter().filter_map(|message| message.text().parse().ok()).collect()
}

async fn start(case: &Case, faults: Arc<Faults>) -> Arc<Environment> {
    let feed = if case.random().random_ratio(1, 4) { Feed::Late } else { Feed::Existing };
    let env = Environment::start(case, faults, &[STREAM], feed).await;
    env.count_reads_as_requests();
    env
}

async fn listened(case: Case, faults: Arc<Faults>) {
    let env = start(&case, faults).await;
    let ledger = env.ledger(STREAM);
    let mut listener = env.keeper.listener().wait_for_stream();
    let from_now = case.seed.is_multiple_of(2);
    listener.listen(STREAM, if from_now { ReadFrom::Now } else { ReadFrom::Start });
    if !from_now {
        env.expect_all_messages(&case);
    }
    let next_at_start = ledger.entries().next;
    let mut has_streamed = false;
    let mut first_wanted = if from_now { next_at_start } else { FIRST };
    loop {
        let update = tokio::select! {
            biased;
            () = env.until_kill() => {
                listener.stop();
                // Such a listener resumes at the earliest message, as documented.
                if !has_streamed {
                    first_wanted = FIRST;
                }
                sleep(DOWNTIME).await;
                listener.resume();
                continue;
            }
            update = listener.next() => update,
        };
        // A listener cannot repeat an update, so the step only matters for its other faults.
        let _ = env.faults.step(Step::Handler, async {}).await;
        match update {
            Some(Update::Status(ListenerStatus::Streaming)) => {
                has_streamed = true;
                ledger.due_from_now();
            }
            Some(Update::Status(_)) => {}
            Some(Update::Data(messages)) => {
                let messages = numbers(&messages);
                if messages.iter().any(|message| *message < first_wanted) {
                    env.faults.report("`now` is resolved once", format!("{messages:?}"));
                }
                let _running = ledger.begin(&messages);
                ledger.finish(&messages);
            }
            Some(Update::Error(ReadError::Trimmed(trimmed))) => {
                ledger.entries().is_gap_reported = true;
                listener.listen(STREAM, trimmed.earliest);
            }
            Some(Update::Complete) => break,
            end => {
                return env.faults.report("a temporary failure ends no loop", format!("{end:?}"));
            }
        }
    }
    // In a stream that is created later, the listener begins at the earliest message that it finds.
    let has_existed = next_at_start > FIRST;
    if from_now && has_existed && case.plan.count(&[Fault::KillSubject]) == 0 {
        ledger.due_from(next_at_start);
    }
    ledger.due_from_now();
    env.until_handled(STREAM).await;
}

async fn subscribed(case: Case, faults: Arc<Faults>) {
    let env = start(&case, faults).await;
    env.expect_all_messages(&case);
    let actor = Projection { env: env.clone(), from: Arc::new(Mutex::new(ReadFrom::Start)) };
    let child = ChildSpec::actor("actor", StandardPolicy::transient(), move || (actor.clone(), ()));
    env.supervise(child).await;
    env.until_handled(STREAM).await;
}

/// An actor that stores its offset with its result, and crashes if that fails.
#[derive(Clone)]
struct Projection {
    env: Arc<Environment>,
    from: Arc<Mutex<ReadFrom>>,
}

impl Projection {
    fn subscribe(&self, myself: &ActorRef<PendingUpdate>) {
        let from = *self.from.lock();
        self.env.keeper.subscribe_actor(STREAM, from, myself, |update| update);
    }

    async fn apply(&self, messages: &[Message]) -> Result<(), ActorProcessingErr> {
        let ledger = self.env.ledger(STREAM);
        let numbers = numbers(messages);
        // After a crash, `Start` would lead to another message if the stream is trimmed meanwhile.
        *self.from.lock() = ReadFrom::At(messages[0].start);
        let _running = ledger.begin(&numbers);
        let commit = async {
            ledger.finish(&numbers);
            *self.from.lock() = ReadFrom::At(messages.last().unwrap().offset);
        };
        let result = self.env.faults.step(Step::Handler, commit).await;
        result.map_err(|injected| format!("{injected:?}").into())
    }
}

impl Actor for Projection {
    type Msg = PendingUpdate;
    type State = ();
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<PendingUpdate>,
        (): (),
    ) -> Result<(), ActorProcessingErr> {
        self.subscribe(&myself);
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<PendingUpdate>,
        update: PendingUpdate,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        let ledger = self.env.ledger(STREAM);
        match update.take() {
            Update::Data(messages) => self.apply(&messages).await?,
            Update::Status(_) => {}
            Update::Complete => ledger.due_from_now(),
            Update::Error(ReadError::Trimmed(trimmed)) => {
                ledger.entries().is_gap_reported = true;
                *self.from.lock() = ReadFrom::At(trimmed.earliest);
                self.subscribe(&myself);
            }
            Update::Error(error) => {
                self.env.faults.report("a temporary failure ends no loop", error.to_string());
            }
        }
        Ok(())
    }
}
