//! The subject `Writer`, by itself and under a supervisor.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use rand::RngExt;
use rand::seq::IndexedRandom;
use streamkeeper_client::{Writer, WriterBuilder, WriterError};
use streamkeeper_http::HttpConfig;
use tokio::time::sleep;

use super::environment::{Environment, Feed};
use super::faults::{Fault, Faults};
use super::network::{self, Link};
use super::{Case, Subject, Sweep};

const STREAM: &str = "orders";
/// The server's limit for a body, and the writer's for a batch.
const MAX_BYTES: usize = 300;
const ITEMS: usize = 20;
/// These faults concern readers.
const UNRELATED: [Fault; 3] = [Fault::EndLiveReads, Fault::Trim, Fault::Erase];

#[test]
fn a_writer_recovers_from_a_fault_at_each_step() {
    let mut faults = Fault::all_but(&UNRELATED);
    faults.retain(|fault| *fault != Fault::KillSubject);
    let subject: Subject = |case, faults| resumed(case, faults).boxed_local();
    Sweep::new(subject, Link::BOTH, faults).check();
}

#[test]
fn a_supervised_writer_recovers_from_a_fault_at_each_step() {
    let faults = Fault::all_but(&UNRELATED);
    let subject: Subject = |case, faults| supervised(case, faults).boxed_local();
    Sweep::new(subject, Link::BOTH, faults).check();
}

async fn resumed(case: Case, faults: Arc<Faults>) {
    let env = Environment::start(&case, faults, &[STREAM], Feed::BySubject).await;
    let writer = builder(&case, &env).start().unwrap();
    let may_fail = case.plan.count(&[Fault::LongOutage]) > 0
        || (case.plan.count(&[Fault::Outage]) > 0 && case.plan.at_steps.len() > 1);
    Program { env, writer, may_fail }.write(&case).await;
}

async fn supervised(case: Case, faults: Arc<Faults>) {
    let env = Environment::start(&case, faults, &[STREAM], Feed::BySubject).await;
    let (child, writer) = builder(&case, &env).child_spec("writer").unwrap();
    env.supervise(child).await;
    Program { env, writer, may_fail: false }.write(&case).await;
}

fn builder(case: &Case, env: &Environment) -> WriterBuilder {
    let mut random = case.random();
    let client = network::client(case, env, HttpConfig::default().max_body_bytes(MAX_BYTES));
    let builder = client.stream(STREAM).writer("till").max_batch_bytes(MAX_BYTES);
    let builder = if random.random() { builder.epoch(3) } else { builder };
    let unacknowledged = *[MAX_BYTES, 10 * MAX_BYTES].choose(&mut random).unwrap();
    builder.max_item_bytes(MAX_BYTES - 2).max_unacknowledged_bytes(unacknowledged)
}

/// Items that the server would refuse, together with their batch.
fn bad_items() -> [Vec<u8>; 7] {
    [
        b"\"caf\xe9\"".to_vec(),
        b"\"\\ud80\"".to_vec(),
        "\u{feff}1".into(),
        b" ".to_vec(),
        b"1,2".to_vec(),
        ["[".repeat(127), "]".repeat(127)].concat().into(),
        "1".repeat(MAX_BYTES - 1).into(),
    ]
}

struct Program {
    env: Arc<Environment>,
    writer: Writer,
    /// Whether an outage may outlast the writer's retries.
    may_fail: bool,
}

impl Program {
    async fn write(&self, case: &Case) {
        let mut random = case.random();
        // Without their commas, six of them would fill a batch exactly.
        let items: Vec<_> = (0..ITEMS).map(|number| format!("\"{number:048}\"")).collect();
        for item in &items {
            while let Err(error) = self.writer.append(item.clone()).await {
                self.resume(&error).await;
            }
            if random.random_ratio(1, 4) {
                self.append_bad(bad_items().choose(&mut random).unwrap()).await;
            }
            if random.random_ratio(1, 10) {
                sleep(Duration::from_secs(1)).await;
            }
        }
        while let Err(error) = self.writer.close().await {
            self.resume(&error).await;
        }
        // The system may be restarting.
        sleep(Duration::from_secs(10)).await;
        let stored = self.env.keeper.read_all(STREAM).await.unwrap();
        let stored: Vec<_> = stored.iter().map(|message| message.text()).collect();
        if stored != items || self.writer.stats().acknowledged != ITEMS as u64 {
            let detail = format!("{:?}, {stored:?}", self.writer.stats());
            self.env.faults.report("each item is stored once", detail);
        }
    }

    async fn append_bad(&self, item: &[u8]) {
        let result = self.writer.append(item.to_vec()).await;
        if !matches!(result, Err(WriterError::InvalidItem(_))) {
            let detail = format!("{}: {result:?}", item.escape_ascii());
            self.env.faults.report("a bad item fails when it is given", detail);
        }
    }

    /// Continues after an error.
    async fn resume(&self, error: &WriterError) {
        if !self.may_fail || !error.is_retryable() || self.writer.resume().is_err() {
            self.env.faults.report("a temporary failure ends no loop", error.to_string());
            std::future::pending().await
        }
    }
}
