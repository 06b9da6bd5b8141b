//! An old system behaves like a new one. Each test runs at all of the [`AGES`].

use std::time::Duration;

use streamkeeper::{CreateRequest, Retention, SteadyClock, Streamkeeper, SystemConfig};
use tokio::time::{advance, sleep};

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);

async fn aged(age: Duration, config: SystemConfig) -> Streamkeeper {
    let clock = SteadyClock::new(TestClock::following_tokio(1_800_000_000_000));
    let keeper =
        Streamkeeper::builder().memory().clock(clock).config(config).start().await.unwrap();
    settle().await;
    advance(age).await;
    settle().await;
    keeper
}

fn active(keeper: &Streamkeeper) -> usize {
    keeper.processes(None, 1000).streams.len()
}

#[tokio::test(start_paused = true)]
async fn idle_streams_become_dormant() {
    for age in AGES {
        let keeper = aged(age, SystemConfig::default().dormant_after(60 * SECOND)).await;
        keeper.create("s", stream()).await.unwrap();
        sleep(40 * SECOND).await;
        assert_eq!(active(&keeper), 1, "{age:?}");
        sleep(40 * SECOND).await;
        assert_eq!(active(&keeper), 0, "{age:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_number_of_active_streams_is_limited() {
    for age in AGES {
        let keeper = aged(age, SystemConfig::default().awake_streams(10)).await;
        for number in 0..100 {
            keeper.create(format!("s{number}"), stream()).await.unwrap();
            sleep(SECOND / 10).await;
        }
        assert!(active(&keeper) <= 12, "{age:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ttl_and_retention_end_on_time() {
    for age in AGES {
        let keeper = aged(age, SystemConfig::default().retention_interval(SECOND)).await;
        keeper.create("ttl", CreateRequest::text().ttl(100 * SECOND)).await.unwrap();
        let log = CreateRequest::text().retention(Retention::max_age(100 * SECOND));
        keeper.create("log", log.body("old")).await.unwrap();
        sleep(95 * SECOND).await;
        keeper.append("log", message("new")).await.unwrap();
        assert!(keeper.exists("ttl").await.unwrap(), "{age:?}");
        assert_eq!(contents(&keeper, &name("log")).await, "oldnew", "{age:?}");
        sleep(20 * SECOND).await;
        assert_eq!(keeper.remove_expired().await, Ok(0), "{age:?}: a timer has removed it");
        assert!(!keeper.exists("ttl").await.unwrap(), "{age:?}");
        assert_eq!(contents(&keeper, &name("log")).await, "new", "{age:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_ttl_of_that_length_ends_on_time() {
    for age in AGES {
        let keeper = aged(Duration::ZERO, SystemConfig::default()).await;
        keeper.create("s", CreateRequest::text().ttl(age + 10 * SECOND)).await.unwrap();
        advance(age).await;
        settle().await;
        assert!(keeper.exists("s").await.unwrap(), "{age:?}");
        sleep(20 * SECOND).await;
        assert!(!keeper.exists("s").await.unwrap(), "{age:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_frequent_crashes_cause_a_quarantine_and_it_ends() {
    for age in AGES {
        let keeper = aged(age, SystemConfig::default()).await;
        keeper.create("s", stream()).await.unwrap();
        for (pause, quarantined) in [(61, 0), (5, 1)] {
            for _ in 0..6 {
                keeper.append("s", message("x")).await.unwrap();
                assert!(keeper.kill("s"));
                sleep(pause * SECOND).await;
            }
            assert_eq!(keeper.quarantined().len(), quarantined, "{age:?}");
        }
        sleep(60 * SECOND).await;
        keeper.append("s", message("x")).await.unwrap();
    }
}
