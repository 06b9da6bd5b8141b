//! Jumps of the machine's clock while the system runs: TTLs and retention ages are not affected.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper::storage::Storage;
use streamkeeper::{
    AppendRequest, Clock, CreateRequest, MemoryStorage, ReadFrom, Retention, SteadyClock,
    Streamkeeper, SystemConfig, Timestamp,
};
use streamkeeper_testkit_embedded::TestClock;
use tokio::time::sleep;

const BEGIN: i64 = 1_700_000_000_000;
const HOUR: i64 = 3_600_000;

async fn start() -> (TestClock, Streamkeeper) {
    let wall = TestClock::following_tokio(BEGIN);
    let config = SystemConfig::default().retention_interval(Duration::from_millis(100));
    let builder =
        Streamkeeper::builder().memory().clock(SteadyClock::new(wall.clone())).config(config);
    (wall, builder.start().await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_ttl_lasts_as_long_as_it_says() {
    for jump in [-HOUR, HOUR] {
        let (wall, keeper) = start().await;
        let brief = CreateRequest::text().ttl(Duration::from_secs(100));
        keeper.create("brief", brief).await.unwrap();
        wall.set(BEGIN + jump);
        sleep(Duration::from_secs(94)).await;
        assert!(keeper.exists("brief").await.unwrap(), "{jump}: not early");
        sleep(Duration::from_secs(12)).await;
        assert!(!keeper.exists("brief").await.unwrap(), "{jump}: not for ever");
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_to_be_kept_for_a_while_is_kept_for_that_while() {
    for jump in [-HOUR, HOUR] {
        let (wall, keeper) = start().await;
        let policy = Retention::max_age(Duration::from_secs(100));
        keeper.create("log", CreateRequest::text().retention(policy)).await.unwrap();
        keeper.append("log", AppendRequest::text("old")).await.unwrap();
        wall.set(BEGIN + jump);
        sleep(Duration::from_secs(90)).await;
        keeper.append("log", AppendRequest::text("new")).await.unwrap();
        assert_eq!(keeper.read_all("log").await.unwrap().len(), 2, "{jump}: nothing too early");
        // The maximum age, the delay of the scheduler, and a tolerance of 5 %.
        sleep(Duration::from_secs(20)).await;
        assert_eq!(keeper.read_all("log").await.unwrap().len(), 1, "{jump}: and not for ever");
    }
}

#[tokio::test(start_paused = true)]
async fn a_date_passes_although_the_clock_of_a_test_stands_still() {
    let clock = SteadyClock::new(TestClock::at(BEGIN));
    let keeper = Streamkeeper::builder().memory().clock(clock).start().await.unwrap();
    let date = keeper.now().plus(Duration::from_secs(60));
    keeper.create("offer", CreateRequest::text().expires_at(date)).await.unwrap();
    sleep(Duration::from_secs(59)).await;
    assert!(keeper.exists("offer").await.unwrap());
    sleep(Duration::from_secs(10)).await;
    assert!(!keeper.exists("offer").await.unwrap());
}

/// A clock that is set only by suspensions of the machine.
struct Suspended(TestClock);

impl Clock for Suspended {
    fn now(&self) -> Timestamp {
        self.0.now()
    }

    fn suspended_millis(&self) -> i64 {
        self.0.millis() - BEGIN
    }
}

#[tokio::test(start_paused = true)]
async fn data_that_has_aged_during_a_suspension_is_removed_without_a_request() {
    let clock = TestClock::at(BEGIN);
    let storage = Arc::new(MemoryStorage::new());
    let builder = Streamkeeper::builder().shared_storage(storage.clone());
    let keeper = builder.clock(Suspended(clock.clone())).start().await.unwrap();
    let limit = Duration::from_secs(600);
    keeper.create("brief", CreateRequest::text().ttl(limit)).await.unwrap();
    let log = CreateRequest::text().body("old").retention(Retention::max_age(limit));
    keeper.create("log", log).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    clock.step(HOUR);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(storage.list("brief", None, 1).await, Ok(Vec::new()));
    assert_eq!(keeper.metadata("log").await.unwrap().bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn a_read_or_a_trim_from_a_time_is_exact_while_the_clock_catches_up_and_afterwards() {
    const PAUSE: Duration = Duration::from_secs(600);
    // The clock needs ten pauses to catch up by five minutes.
    for (lag, pauses) in [(0, 9), (HOUR / 12, 0), (HOUR / 12, 9), (5 * HOUR, 9)] {
        let wall = TestClock::following_tokio(BEGIN - lag);
        let keeper = Streamkeeper::builder()
            .memory()
            .clock(SteadyClock::new(wall.clone()))
            .start()
            .await
            .unwrap();
        keeper.create("log", CreateRequest::text()).await.unwrap();
        wall.step(lag);
        let mut times = Vec::new();
        for number in 0..6 {
            sleep(if number == 3 { PAUSE * (pauses + 1) } else { PAUSE }).await;
            // A lag of less than a second is not corrected.
            times.push(Timestamp::from_millis(wall.millis() - lag.min(1_500)));
            keeper.append("log", AppendRequest::text("x")).await.unwrap();
        }
        for (older, time) in times.into_iter().enumerate() {
            let case = format!("lag {lag}, {pauses} pauses, message {older}");
            let page = keeper.read("log", ReadFrom::Since(time), 1 << 20).await.unwrap();
            assert_eq!(page.payloads().len(), 6 - older, "{case}");
            let trimmed = keeper.trim("log", ReadFrom::Since(time)).await.unwrap();
            assert_eq!(trimmed.earliest_offset.position(), older as u64, "{case}");
        }
    }
}
