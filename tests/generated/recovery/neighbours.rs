//! Old work does not delay live work. A reader of many streams receives new events of healthy
//! streams at random times, beside streams that are idle or that fail slowly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::server::{GroupUpdate, ServerExt};
use streamkeeper::{
    AppendRequest, CreateRequest, Offset, Projection, ReadFrom, StreamName, Streamkeeper,
    SystemConfig,
};
use streamkeeper_client::subscriptions::WorkItem;
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{Client, DataBatch, SubscriptionSpec};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::{rig, spawn};
use streamkeeper_testkit_embedded::FaultyStorage;
use streamkeeper_testkit_embedded::faulty::CallFault;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use super::environment::supervisor;
use super::{DEADLINE, in_paused_time, seeds};

/// The time in which a new event must be handled.
const PROMPT: Duration = Duration::from_millis(100);
/// The duration of a call of the program's database, and of one that fails.
const ROUND_TRIP: Duration = Duration::from_millis(1);
const FAILING_CALL: Duration = Duration::from_secs(5);
/// A worker looks for new work at least this often.
const WORKER_PAUSE: Duration = Duration::from_secs(1);
const FAILING_STREAMS: usize = 10;
const EVENTS: u64 = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reader {
    Projection,
    /// A projection with more instances than there are failing streams.
    PooledProjection,
    Group,
    Worker,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Neighbours {
    /// Many streams without news. The reader has just started.
    Idle,
    /// The program's calls for these streams fail slowly.
    FailingCalls,
    /// The storage's reads of these streams hang until their time limit.
    FailingReads,
}

#[test]
fn idle_streams_delay_no_new_event_after_a_start() {
    check(Reader::Projection, Neighbours::Idle, PROMPT);
    check(Reader::PooledProjection, Neighbours::Idle, PROMPT);
    check(Reader::Group, Neighbours::Idle, PROMPT);
}

#[test]
fn streams_whose_reads_hang_delay_no_new_event() {
    check(Reader::Projection, Neighbours::FailingReads, PROMPT);
    check(Reader::Group, Neighbours::FailingReads, PROMPT);
}

/// A handler receives one call at a time, so a new event may have to wait for the running one.
#[test]
fn streams_whose_calls_fail_slowly_delay_a_new_event_by_at_most_one_call() {
    check(Reader::Projection, Neighbours::FailingCalls, FAILING_CALL + PROMPT);
    check(Reader::Worker, Neighbours::FailingCalls, FAILING_CALL + WORKER_PAUSE + PROMPT);
}

#[test]
fn streams_whose_calls_fail_slowly_delay_no_projection_with_more_instances() {
    check(Reader::PooledProjection, Neighbours::FailingCalls, PROMPT);
}

fn check(reader: Reader, neighbours: Neighbours, limit: Duration) {
    // Creating the idle streams takes most of the test's time.
    for seed in seeds().take(if neighbours == Neighbours::Idle { 2 } else { usize::MAX }) {
        let longest = in_paused_time(longest_delay(reader, neighbours, seed));
        assert!(longest <= limit, "{reader:?} beside {neighbours:?}, seed {seed}: {longest:?}");
    }
}

async fn longest_delay(reader: Reader, neighbours: Neighbours, seed: u64) -> Duration {
    let storage = FaultyStorage::new();
    let builder = Streamkeeper::builder().shared_storage(storage.clone());
    let builder = builder.config(SystemConfig::default().storage_patience(FAILING_CALL));
    let keeper = builder.seed(seed).start().await.unwrap();
    let program =
        Program { reader, neighbours, offsets: Arc::default(), handled: watch::Sender::new(0) };
    if neighbours == Neighbours::Idle {
        create_idle_streams(&keeper, &program).await;
        start(&keeper, program.clone()).await;
    } else {
        let names = create_failing_streams(&keeper, &storage, neighbours).await;
        start(&keeper, program.clone()).await;
        for name in names {
            keeper.append(name, AppendRequest::json("0")).await.unwrap();
        }
        // Until its first failure, a stream looks healthy, and occupies a single instance.
        if reader != Reader::PooledProjection {
            sleep(DEADLINE).await;
        }
    }

    let mut random = SmallRng::seed_from_u64(seed);
    let longest_pause = if neighbours == Neighbours::Idle { PROMPT } else { 4 * FAILING_CALL };
    let mut longest = Duration::ZERO;
    for event in 1..=EVENTS {
        sleep(random.random_range(Duration::ZERO..longest_pause)).await;
        let name = format!("s/healthy-{}", random.random_range(0..3));
        let began = Instant::now();
        keeper.create(&name, CreateRequest::json()).await.unwrap();
        keeper.append(&name, AppendRequest::json(event.to_string())).await.unwrap();
        let mut handled = program.handled.subscribe();
        let _ = timeout(DEADLINE, handled.wait_for(|handled| *handled == event)).await;
        longest = longest.max(began.elapsed());
    }
    longest
}

async fn create_idle_streams(keeper: &Streamkeeper, program: &Program) {
    for number in 0..if rig::is_long() { 20_000 } else { 1500 } {
        let name = StreamName::new(&format!("s/account-{number}")).unwrap();
        let created = keeper.create(&name, CreateRequest::json().body("0")).await.unwrap();
        program.offsets.lock().insert(name, created.next_offset);
    }
}

/// Creates empty streams, and returns their names.
async fn create_failing_streams(
    keeper: &Streamkeeper,
    storage: &FaultyStorage,
    neighbours: Neighbours,
) -> Vec<String> {
    let names: Vec<_> = (0..FAILING_STREAMS).map(|number| format!("s/failing-{number}")).collect();
    let mut ids = Vec::new();
    for name in &names {
        ids.push(keeper.create(name, CreateRequest::json()).await.unwrap().id);
    }
    if neighbours == Neighbours::FailingReads {
        keeper.set_tail_cache_bytes(0);
        let hang = || CallFault::Wait(Arc::new(Semaphore::new(0)));
        storage.script_reads(move |it| if ids.contains(&it.id) { hang() } else { CallFault::None });
    }
    names
}

async fn start(keeper: &Streamkeeper, program: Program) {
    match program.reader {
        Reader::Projection | Reader::PooledProjection => {
            let child = keeper.projection("table", "s/", move || Ok(program.clone()));
            let supervisor = supervisor(child).await;
            spawn(async move { supervisor.stopped().await });
        }
        Reader::Group => drop(spawn(program.follow(keeper.clone()))),
        Reader::Worker => {
            let service = StreamService::open(keeper.clone(), HttpConfig::default());
            let jobs = Client::embedded(service).unwrap().subscription("jobs");
            jobs.create(&SubscriptionSpec::workers().pattern("s/*").from("now")).await.unwrap();
            let handle = async move |item: &WorkItem, batch: &DataBatch| {
                program.handle(&item.path, &batch.items()?).await
            };
            spawn(jobs.worker("worker").run(handle));
        }
    }
}

#[derive(Clone)]
struct Program {
    reader: Reader,
    neighbours: Neighbours,
    offsets: Arc<Mutex<BTreeMap<StreamName, Offset>>>,
    /// The latest event of the healthy streams.
    handled: watch::Sender<u64>,
}

impl Program {
    async fn handle(&self, name: &str, events: &[u64]) -> Result<(), BoxError> {
        if self.neighbours == Neighbours::FailingCalls && name.contains("failing") {
            sleep(FAILING_CALL).await;
            return Err("lock timeout".into());
        }
        sleep(ROUND_TRIP).await;
        if let Some(event) = events.last() {
            self.handled.send_replace(*event);
        }
        Ok(())
    }

    async fn follow(mut self, keeper: Streamkeeper) {
        let mut group = keeper.group();
        group.watch_all("s/");
        while let Some((name, update)) = group.next().await {
            match update {
                GroupUpdate::Appeared => {
                    let offset = self.offset(&name).await.unwrap();
                    group.add([name], |_| offset.map_or(ReadFrom::Start, ReadFrom::At)).await;
                }
                GroupUpdate::Page(page) => {
                    let events: Vec<_> =
                        page.messages().map(|it| it.value().unwrap().unwrap()).collect();
                    self.apply(&name, events, page.next_offset).await.unwrap();
                }
                _ => {}
            }
        }
    }
}

impl Projection for Program {
    type Event = u64;

    async fn offset(&mut self, name: &StreamName) -> Result<Option<Offset>, BoxError> {
        sleep(ROUND_TRIP).await;
        Ok(self.offsets.lock().get(name).copied())
    }

    async fn apply(
        &mut self,
        name: &StreamName,
        events: Vec<u64>,
        next_offset: Offset,
    ) -> Result<(), BoxError> {
        self.handle(name.as_str(), &events).await?;
        self.offsets.lock().insert(name.clone(), next_offset);
        Ok(())
    }

    fn instances(&self) -> usize {
        if self.reader == Reader::PooledProjection { FAILING_STREAMS + 1 } else { 1 }
    }
}
