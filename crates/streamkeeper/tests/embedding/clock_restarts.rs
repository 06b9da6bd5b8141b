//! A step of the machine's clock, after which another process continues with the streams.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use streamkeeper::protocol::stream::StreamState;
use streamkeeper::server::{ClockOptions, Memos, ServerExt, StoredMemos};
use streamkeeper::storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError};
use streamkeeper::{
    AppendRequest, CreateRequest, MemoryStorage, Retention, RetentionRule, SteadyClock, StreamName,
    Streamkeeper, Timestamp,
};
use streamkeeper_testkit_embedded::TestClock;
use tokio::time::sleep;

const BEGIN: i64 = 1_800_000_000_000;
const DAY: i64 = 24 * 3_600_000;
const LIMIT: Duration = Duration::from_secs(600);
const NAMES: [&str; 3] = ["ttl", "age", "idle"];

/// A machine with its storage, which outlive a process.
struct Machine {
    clock: TestClock,
    storage: Arc<MemoryStorage>,
    options: ClockOptions,
}

impl Machine {
    fn new() -> Self {
        let clock = TestClock::following_tokio(BEGIN);
        Self { clock, storage: Arc::default(), options: ClockOptions::default() }
    }

    async fn start(&self) -> Streamkeeper {
        let builder = Streamkeeper::builder()
            .shared_storage(self.storage.clone())
            .clock(SteadyClock::new(self.clock.clone()))
            .clock_options(self.options.clone())
            .retention_rule(RetentionRule::for_prefix("idle*").unwrap().delete_after(LIMIT));
        builder.start().await.unwrap()
    }

    async fn step(&self, millis: i64) {
        self.clock.step(millis);
        sleep(Duration::from_secs(3)).await;
    }

    async fn restart(&self, keeper: Streamkeeper) -> Streamkeeper {
        keeper.shutdown(LIMIT).await;
        self.start().await
    }
}

/// Creates a stream for each kind of age.
async fn create(keeper: &Streamkeeper, suffix: &str) {
    let text = || CreateRequest::text().body("x");
    let requests = [text().ttl(LIMIT), text().retention(Retention::max_age(LIMIT)), text()];
    for (name, request) in NAMES.into_iter().zip(requests) {
        keeper.create(format!("{name}{suffix}"), request).await.unwrap();
    }
}

/// The number of those streams that still have their data. Renews no TTL.
async fn intact(keeper: &Streamkeeper, suffix: &str) -> usize {
    keeper.retention().check_now().await.unwrap();
    let mut count = 0;
    for name in NAMES {
        let stream = keeper.metadata(format!("{name}{suffix}")).await;
        count += usize::from(stream.is_ok_and(|stream| stream.bytes > 0));
    }
    count
}

#[tokio::test(start_paused = true)]
async fn data_from_before_and_after_a_step_keeps_its_age_across_restarts() {
    for steps in [&[10 * DAY][..], &[-DAY, 400 * DAY], &[400 * DAY, -400 * DAY], &[DAY, DAY]] {
        let machine = Machine::new();
        let mut keeper = machine.start().await;
        create(&keeper, "/before").await;
        for step in steps {
            machine.step(*step).await;
            create(&keeper, &format!("/{}", machine.clock.millis())).await;
            keeper = machine.restart(machine.restart(keeper).await).await;
        }
        create(&keeper, "/after").await;
        sleep(LIMIT * 9 / 10).await;
        assert_eq!(keeper.list("ttl", None, 9).await.unwrap().names.len(), steps.len() + 2);
        assert_eq!(intact(&keeper, "/before").await + intact(&keeper, "/after").await, 6);
        sleep(LIMIT / 2).await;
        assert_eq!(intact(&keeper, "/before").await + intact(&keeper, "/after").await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_step_back_restarts_neither_keep_idle_data_nor_expire_a_stream_in_use() {
    for is_seen in [true, false] {
        let machine = Machine::new();
        let mut keeper = machine.start().await;
        create(&keeper, "/idle").await;
        create(&keeper, "/used").await;
        if is_seen {
            machine.step(-400 * DAY).await;
        }
        keeper.shutdown(LIMIT).await;
        machine.clock.step(if is_seen { 0 } else { -400 * DAY });
        keeper = machine.start().await;
        for round in 1..=12 {
            keeper.read_all("ttl/used").await.unwrap();
            keeper.append("age/used", AppendRequest::text("x")).await.unwrap();
            keeper.append("idle/used", AppendRequest::text("x")).await.unwrap();
            sleep(LIMIT * 3 / 10).await;
            keeper = machine.restart(keeper).await;
            assert_eq!(intact(&keeper, "/used").await, 3, "round {round}");
            // After a restart, a TTL may last a fifth longer.
            if round != 4 {
                assert_eq!(intact(&keeper, "/idle").await, if round < 4 { 3 } else { 0 });
            }
        }
        assert_eq!(keeper.metadata("age/used").await.unwrap().bytes, 3, "the last three appends");
        assert!(keeper.clock_status().step_back.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn runs_that_are_shorter_than_the_interval_of_retention_remove_data() {
    let machine = Machine::new();
    let mut keeper = machine.start().await;
    keeper.create("idle", CreateRequest::text()).await.unwrap();
    for seconds in (1..=610).step_by(4) {
        keeper = machine.restart(keeper).await;
        sleep(Duration::from_secs(4)).await;
        assert_eq!(keeper.exists("idle").await.unwrap(), seconds < 600, "{seconds}");
    }
}

/// A backend that implements only the required methods.
struct OwnStorage(Arc<MemoryStorage>);

#[async_trait]
impl Storage for OwnStorage {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.0.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.0.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.0.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.0.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.0.list(prefix, after, limit).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_storage_whose_memos_would_never_be_read_receives_none() {
    let machine = Machine::new();
    let builder = Streamkeeper::builder().storage(OwnStorage(machine.storage.clone()));
    let keeper = builder.clock(SteadyClock::new(machine.clock.clone())).start().await.unwrap();
    machine.step(DAY).await;
    keeper.shutdown(LIMIT).await;
    assert_eq!(machine.storage.list("", None, 9).await, Ok(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn a_running_node_takes_over_the_streams_of_one_whose_clock_has_stepped() {
    let mut first = Machine::new();
    let memos: Arc<dyn Memos> = Arc::new(StoredMemos(Arc::new(MemoryStorage::new())));
    first.options.shared = Some(memos);
    let clock = TestClock::following_tokio(BEGIN + 10 * DAY);
    let second = Machine { clock, storage: first.storage.clone(), options: first.options.clone() };
    let successor = second.start().await;
    let owner = first.start().await;
    first.step(10 * DAY).await;
    sleep(LIMIT).await;
    create(&owner, "").await;
    owner.shutdown(LIMIT).await;
    successor.take_over(|_| true).await;
    assert_eq!(intact(&successor, "").await, 3);
    sleep(LIMIT * 2).await;
    assert_eq!(intact(&successor, "").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_step_between_two_processes_is_no_downtime() {
    let mut machine = Machine::new();
    let keeper = machine.start().await;
    create(&keeper, "").await;
    machine.options.previous = Some((keeper.clock_status().began.unwrap(), keeper.now()));
    keeper.shutdown(LIMIT).await;
    machine.clock.step(400 * DAY);
    let keeper = machine.start().await;
    machine.options.previous = None;
    assert_eq!(intact(&machine.restart(keeper).await, "").await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_date_that_the_clock_has_skipped_leaves_time_to_correct_the_clock() {
    let machine = Machine::new();
    let keeper = machine.start().await;
    let dated = CreateRequest::text().expires_at(Timestamp::from_millis(BEGIN + 30 * DAY));
    keeper.create("dated", dated).await.unwrap();
    machine.step(400 * DAY).await;
    let keeper = machine.restart(keeper).await;
    machine.clock.step(DAY - 60_000);
    let keeper = machine.restart(keeper).await;
    assert!(keeper.exists("dated").await.unwrap(), "after almost a day with the wrong clock");
    machine.step(-401 * DAY).await;
    sleep(LIMIT).await;
    assert!(keeper.exists("dated").await.unwrap(), "while only the system's clock is wrong");
    let keeper = machine.restart(keeper).await;
    assert!(keeper.exists("dated").await.unwrap(), "with the right clock");
}

#[tokio::test(start_paused = true)]
async fn the_stored_form_of_the_memo_remains_readable() {
    let memo = r#"{"version":1,"content":[
        {"process":1700000000000,"millis":864000000,"until":1800864000000,"is_open":true}]}"#;
    for (version, doubts) in [("1,", 1), ("2,", 0)] {
        let machine = Machine::new();
        let keeper = machine.start().await;
        create(&keeper, "").await;
        keeper.shutdown(LIMIT).await;
        let memo = memo.replacen("1,", version, 1).into();
        StoredMemos(machine.storage.clone()).write("clock", memo, keeper.now()).await.unwrap();
        machine.clock.step(10 * DAY);
        let keeper = machine.start().await;
        assert_eq!(keeper.clock_status().doubts.len(), doubts);
        assert_eq!(intact(&keeper, "").await, 3, "also if the version is unknown");
        sleep(LIMIT * 2 / 3).await;
        let keeper = machine.restart(keeper).await;
        sleep(LIMIT * 2 / 3).await;
        assert_eq!(intact(&keeper, "").await, 0, "the ages begin again only once");
    }
}
