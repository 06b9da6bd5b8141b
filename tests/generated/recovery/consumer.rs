//! The subject `Consumer`, alone and as a child.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::RngExt;
use rand::seq::IndexedRandom;
use streamkeeper_client::consumer::{ConsumerError, ConsumerExit, OffsetStore};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{
    BatchHandler, Consumer, ConsumerBuilder, DataBatch, Live, Stream, StreamOffset,
};
use streamkeeper_http::HttpConfig;
use tokio::time::sleep;

use super::environment::{DOWNTIME, Environment, Feed};
use super::faults::{Fault, Faults, Step};
use super::ledger::Ledger;
use super::network::{self, Link};
use super::{Case, Subject, Sweep};

const STREAM: &str = "orders";

#[test]
fn a_consumer_recovers_from_a_fault_at_each_step() {
    let subject: Subject = |case, faults| stopped_and_started(case, faults).boxed_local();
    Sweep::new(subject, Link::BOTH, Fault::ALL.to_vec()).check();
}

#[test]
fn a_supervised_consumer_recovers_from_a_fault_at_each_step() {
    let subject: Subject = |case, faults| supervised(case, faults).boxed_local();
    Sweep::new(subject, Link::BOTH, Fault::ALL.to_vec()).check();
}

async fn stopped_and_started(case: Case, faults: Arc<Faults>) {
    let program = Program::new(&case, faults).await;
    let env = &program.env;
    loop {
        let consumer = program.builder().start(program.clone());
        let is_done = tokio::select! {
            () = env.until_handled(STREAM) => true,
            () = env.until_kill() => false,
        };
        match env.stopped(consumer.stop()).await {
            ConsumerExit::Stopped { .. } | ConsumerExit::EndOfStream { .. } => {}
            // The caller learns that the last batch will be repeated.
            ConsumerExit::Failed(ConsumerError::Offsets(_)) => program.ledger().forget_unrecorded(),
            exit => env.faults.report("a temporary failure ends no loop", format!("{exit:?}")),
        }
        if is_done {
            return;
        }
        sleep(DOWNTIME).await;
    }
}

async fn supervised(case: Case, faults: Arc<Faults>) {
    let program = Program::new(&case, faults).await;
    let env = program.env.clone();
    let (child, _) = Consumer::child_spec("consumer", move || {
        program.ledger().forget_unrecorded();
        (program.builder(), program.clone())
    });
    let supervisor = env.supervise(child).await;
    env.until_handled(STREAM).await;
    let report = supervisor.shutdown(super::DEADLINE).await;
    // An offset store that is down may delay the end beyond the child's timeout.
    if !report.is_clean() && case.plan.count(&[Fault::Outage, Fault::LongOutage]) == 0 {
        env.faults.report("`stop` returns", format!("{report:?}"));
    }
}

/// The options, the handler and the offset store of a consumer. Its clones share the stored data.
#[derive(Clone)]
struct Program {
    env: Arc<Environment>,
    stream: Stream,
    from: StreamOffset,
    live: Live,
    /// Whether the handler stores its offset with its result.
    is_transactional: bool,
    own_offset: Arc<Mutex<Option<StreamOffset>>>,
    saved_offset: Arc<Mutex<Option<StreamOffset>>>,
}

impl Program {
    async fn new(case: &Case, faults: Arc<Faults>) -> Self {
        let mut random = case.random();
        let feed = if random.random_ratio(1, 5) { Feed::Late } else { Feed::Existing };
        let env = Environment::start(case, faults, &[STREAM], feed).await;
        let starts = [StreamOffset::beginning(), StreamOffset::now(), StreamOffset::last(1)];
        let from = starts.choose(&mut random).unwrap().clone();
        if from == StreamOffset::beginning() {
            env.expect_all_messages(case);
        }
        Self {
            stream: network::client(case, &env, HttpConfig::default()).stream(STREAM),
            env,
            from,
            live: *[Live::LongPoll, Live::Auto].choose(&mut random).unwrap(),
            is_transactional: random.random(),
            own_offset: Arc::default(),
            saved_offset: Arc::default(),
        }
    }

    fn builder(&self) -> ConsumerBuilder {
        let builder = Consumer::builder(self.stream.clone()).from(self.from.clone());
        builder.live(self.live).offsets(self.clone()).skip_ahead().wait_for_stream()
    }

    fn ledger(&self) -> &Ledger {
        self.env.ledger(STREAM)
    }

    async fn step<T>(&self, kind: Step, effect: impl FnOnce() -> T) -> Result<T, BoxError> {
        let result = self.env.faults.step(kind, async { effect() }).await;
        result.map_err(|injected| format!("{injected:?}").into())
    }
}

impl BatchHandler for Program {
    type Error = BoxError;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, BoxError> {
        self.step(Step::Handler, || self.own_offset.lock().clone()).await
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), BoxError> {
        let messages = batch.items::<u64>()?;
        let ledger = self.ledger();
        let _running = ledger.begin(&messages);
        if self.is_transactional {
            let commit = || {
                ledger.finish(&messages);
                ledger.record();
                *self.own_offset.lock() = Some(batch.next_offset.clone());
            };
            return self.step(Step::Handler, commit).await;
        }
        self.step(Step::Handler, || ()).await?;
        ledger.finish(&messages);
        Ok(())
    }

    async fn handle_up_to_date(&mut self, _: &StreamOffset) -> Result<(), BoxError> {
        self.ledger().due_from_now();
        self.step(Step::Handler, || ()).await
    }

    async fn handle_gap(&mut self, _: &StreamOffset, _: &StreamOffset) -> Result<(), BoxError> {
        self.step(Step::Handler, || self.ledger().entries().is_gap_reported = true).await
    }
}

impl OffsetStore for Program {
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
        self.step(Step::Save, || self.saved_offset.lock().clone()).boxed()
    }

    fn save(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        let save = || {
            *self.saved_offset.lock() = Some(offset);
            self.ledger().record();
        };
        self.step(Step::Save, save).boxed()
    }
}
