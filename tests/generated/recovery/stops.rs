//! A stop interrupts every wait. The subjects are stopped during an outage, or soon after it, when
//! their backoff is long.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use rand::RngExt;
use rand::rngs::SmallRng;
use streamkeeper::CreateRequest;
use streamkeeper_client::consumer::{ConsumerExit, StreamOffsets};
use streamkeeper_client::{BatchHandler, Client, Consumer, DataBatch, Writer};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::spawn;
use tokio::time::{sleep, sleep_until, timeout};

use super::environment::{Environment, Feed};
use super::faults::{Fault, Faults, Step};
use super::network::{self, Link};
use super::{Case, DEADLINE, Subject, Sweep};

const STREAM: &str = "orders";
const RULE: &str = "a stop interrupts every wait";
const SECOND: Duration = Duration::from_secs(1);
/// The time in which a stop must complete its work if the network is up.
const PROMPT: Duration = Duration::from_secs(2);

fn sweep(faults: &[Fault], subject: Subject) {
    // Each case draws another moment for the stop.
    Sweep { cases_per_step: 12, ..Sweep::new(subject, Link::BOTH, faults.to_vec()) }.check();
}

#[test]
fn a_supervised_writer_sends_its_items_at_a_shutdown_and_ends_all_calls() {
    let faults = [Fault::Refuse, Fault::LoseReply, Fault::LongOutage, Fault::Silence];
    sweep(&faults, |case, faults| drained(case, faults).boxed_local());
}

#[test]
fn a_writer_that_is_detached_retries_at_once() {
    // Such a writer fails in a longer outage.
    sweep(&[Fault::Outage], |case, faults| detached(case, faults).boxed_local());
}

#[test]
fn a_consumer_stores_its_offset_when_it_is_stopped() {
    sweep(&[Fault::LongOutage], |case, faults| stopped(case, faults).boxed_local());
}

async fn drained(case: Case, faults: Arc<Faults>) {
    let env = Environment::start(&case, faults, &[STREAM], Feed::BySubject).await;
    let stream = network::client(&case, &env, HttpConfig::default()).stream(STREAM);
    let (child, writer) = stream.writer("till").child_spec("writer").unwrap();
    let supervisor = env.supervise(child).await;
    let producer = spawn(produce(writer.clone()));
    let mut random = case.random();
    if random.random_ratio(1, 3) {
        sleep(random.random_range(Duration::ZERO..10 * SECOND)).await;
    } else {
        // The outage may end during the drain.
        until_outage_ends(&env, &mut random, 3 * SECOND).await;
    }
    let accepted = writer.stats().appended;
    env.stopped(supervisor.shutdown(DEADLINE)).await;
    let stored = env.keeper.load::<u64>(STREAM).await.unwrap().items;
    if is_up(&env) && (stored.len() as u64) < accepted {
        env.faults.report(RULE, format!("{accepted} items were accepted, {stored:?} stored"));
    }
    if timeout(PROMPT, producer).await.is_err() {
        env.faults.report("no call outlives its owner", "`append` or `flush` still waits");
    }
}

async fn detached(case: Case, faults: Arc<Faults>) {
    let env = Environment::start(&case, faults, &[STREAM], Feed::BySubject).await;
    let stream = network::client(&case, &env, HttpConfig::default()).stream(STREAM);
    let writer = stream.writer("till").start().unwrap();
    spawn(produce(writer.clone()));
    until_outage_ends(&env, &mut case.random(), Duration::ZERO).await;
    if timeout(PROMPT, writer.detach()).await.is_err() && is_up(&env) {
        env.faults.report(RULE, "`detach` waits although the network is up");
    }
}

async fn stopped(case: Case, faults: Arc<Faults>) {
    let env = Environment::start(&case, faults, &[STREAM], Feed::Existing).await;
    env.keeper.create("offsets", CreateRequest::json()).await.unwrap();
    let offsets = network::client(&case, &env, HttpConfig::default()).stream("offsets");
    let service = StreamService::open(env.keeper.clone(), HttpConfig::default());
    let stream = Client::embedded(service).unwrap().stream(STREAM);
    let consumer = Consumer::builder(stream).offsets(StreamOffsets::new(offsets)).start(Ignore);
    until_outage_ends(&env, &mut case.random(), Duration::ZERO).await;
    let exit = env.stopped(consumer.stop()).await;
    if matches!(exit, ConsumerExit::Failed(_)) && is_up(&env) {
        env.faults.report(RULE, format!("{exit:?}"));
    }
}

/// Whether the network has been up for a second.
fn is_up(env: &Environment) -> bool {
    env.faults.outage_end(Step::Request).is_none_or(|end| end.elapsed() > SECOND)
}

/// Appends an item each second, until the writer fails.
async fn produce(writer: Writer) {
    for item in 0..5 {
        if writer.append(item.to_string()).await.is_err() {
            return;
        }
        sleep(SECOND).await;
    }
    let _ = writer.flush().await;
}

/// Lets the subject work, and then waits until about the end of an outage, if one has begun. It
/// returns up to `early` before that end.
async fn until_outage_ends(env: &Environment, random: &mut SmallRng, early: Duration) {
    sleep(7 * SECOND).await;
    if let Some(end) = env.faults.outage_end(Step::Request) {
        let later = random.random_range(Duration::ZERO..early + 2 * SECOND);
        sleep_until(end - early + later).await;
    }
}

struct Ignore;

impl BatchHandler for Ignore {
    type Error = Infallible;

    async fn handle_batch(&mut self, _: &DataBatch) -> Result<(), Infallible> {
        Ok(())
    }
}
