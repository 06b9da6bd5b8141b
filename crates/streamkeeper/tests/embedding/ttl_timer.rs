//! The TTL timer fires at the right time, and only then.

use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper::{CreateRequest, DeleteError, Expiry, ReadError, ReadFrom, Streamkeeper};
use streamkeeper::{StreamName, Timestamp};
use streamkeeper_storage::StorageError;
use streamkeeper_testkit::spawn;

use streamkeeper_protocol::stream::DeleteRejection;

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test(start_paused = true)]
async fn a_live_reader_is_notified_of_the_expiry() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(10), ..stream() }).await.unwrap();
    clock.pass(5 * SECOND).await;
    // The timer that fires after five seconds finds that the stream was read, and is set again.
    let mut subscription = keeper.pages(&s, ReadFrom::Now, ALL).await.unwrap();
    assert!(subscription.next().await.unwrap().unwrap().chunks.is_empty());
    let waiter = spawn({
        let keeper = keeper.clone();
        let s = s.clone();
        async move { keeper.read_live(&s, ReadFrom::Now, ALL, HOUR).await }
    });
    settle().await;
    clock.pass(6 * SECOND).await;
    assert!(keeper.metadata(&s).await.is_ok());
    assert!(!waiter.is_finished());
    clock.pass(5 * SECOND).await;
    assert_eq!(waiter.await.unwrap().unwrap_err(), ReadError::NotFound);
    assert_eq!(subscription.next().await.unwrap_err(), ReadError::NotFound);
    assert!(storage.state(&s).is_none(), "it is reclaimed without anybody's asking");
}

#[tokio::test(start_paused = true)]
async fn an_expiry_that_the_storage_refuses_is_repeated() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(2), ..stream() }).await.unwrap();
    storage.script(when("s", "delete", Fault::Refuse(StorageError::Full)));
    clock.pass(3 * SECOND).await;
    assert!(storage.state(&s).is_some(), "the deletion was refused");
    storage.calm();
    clock.pass(2 * SECOND).await;
    assert!(storage.state(&s).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_far_away_date_does_no_harm() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    for (i, millis) in [i64::MAX, 253_402_300_799_000].into_iter().enumerate() {
        let s = name(&format!("s{i}"));
        let expiry = Some(Expiry::At(Timestamp::from_millis(millis)));
        keeper.create(&s, CreateRequest { expiry, ..stream() }).await.unwrap();
        clock.pass(HOUR).await;
        assert!(keeper.metadata(&s).await.is_ok());
    }
}

/// Returns how often an idle system reads the clock in half a second of real time.
async fn questions(clock: &TestClock) -> u64 {
    let before = clock.asked();
    tokio::time::sleep(SECOND / 2).await;
    clock.asked() - before
}

async fn forked(keeper: &Streamkeeper, expiry: Option<Expiry>) -> (StreamName, StreamName) {
    let source = name("source");
    let fork = name("fork");
    keeper.create(&source, CreateRequest { expiry, ..stream() }).await.unwrap();
    let never = Some(Expiry::Never);
    keeper.create(&fork, CreateRequest { expiry: never, ..fork_of(&source) }).await.unwrap();
    (source, fork)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_source_keeps_no_timer_spinning() {
    let storage = Scripted::new();
    let clock = TestClock::at(9_990);
    let keeper = keeper_at(&storage, &clock).await;
    let date = Some(Expiry::At(Timestamp::from_millis(10_000)));
    let (source, _) = forked(&keeper, date).await;
    keeper.delete(&source).await.unwrap();
    clock.set(20_000);
    let asked = questions(&clock).await;
    assert!(asked < 100, "an idle system asked {asked} times for the time");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_source_keeps_no_timer_spinning() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    let (source, _) = forked(&keeper, ttl(10)).await;
    clock.set(20_000);
    let gone = DeleteError::Rejected(DeleteRejection::Gone);
    eventually("the source is gone", async || keeper.delete(&source).await == Err(gone.clone()))
        .await;
    let asked = questions(&clock).await;
    assert!(asked < 100, "an idle system asked {asked} times for the time");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_stream_keeps_no_timer_spinning() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(3600), ..stream() }).await.unwrap();
    let asked = questions(&clock).await;
    assert!(asked < 100, "an idle system asked {asked} times for the time");
}

/// The timer fires early repeatedly, because this clock stands still one millisecond before the
/// deadline. It must be set again each time, whichever thread runs first.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_timer_that_fires_early_is_wound_up_again() {
    let storage = Scripted::new();
    let clock = TestClock::at(999);
    let keeper = keeper_at(&storage, &clock).await;
    let date = Some(Expiry::At(Timestamp::from_millis(1_000)));
    let mut waiters = Vec::new();
    for i in 0..100 {
        let s = name(&format!("s{i}"));
        keeper.create(&s, CreateRequest { expiry: date, ..stream() }).await.unwrap();
        let keeper = keeper.clone();
        waiters.push(spawn(async move { keeper.read_live(&s, ReadFrom::Now, ALL, HOUR).await }));
    }
    tokio::time::sleep(2 * SECOND).await;
    clock.set(1_000);
    let expired = async {
        for waiter in waiters.iter_mut() {
            assert_eq!(waiter.await.unwrap().unwrap_err(), ReadError::NotFound);
        }
    };
    let expired = tokio::time::timeout(10 * SECOND, expired).await;
    let waiting = waiters.iter().filter(|waiter| !waiter.is_finished()).count();
    assert!(expired.is_ok(), "{waiting} of 100 streams never expired");
}
