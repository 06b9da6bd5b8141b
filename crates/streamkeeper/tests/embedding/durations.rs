//! Durations that a program sets, and tokio's paused time with the default clock.

use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper::supervisor::{Backoff, StandardPolicy};
use streamkeeper::{ReadFrom, Retention, Streamkeeper, SystemConfig};
use tokio::time::{sleep, timeout};

use crate::kit::*;

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test(start_paused = true)]
async fn the_default_clock_follows_paused_time_exactly() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let began = keeper.now();
    keeper.create("session", stream().ttl(HOUR)).await.unwrap();
    keeper.create("log", stream().retention(Retention::max_age(HOUR)).body("x")).await.unwrap();
    let tick = Duration::from_millis(1);
    sleep(HOUR - tick).await;
    assert_eq!(keeper.now().since(began), HOUR - tick);
    assert!(keeper.exists("session").await.unwrap());
    assert!(!keeper.retention().is_due("log").await.unwrap());
    sleep(2 * tick).await;
    assert!(!keeper.exists("session").await.unwrap());
    sleep(HOUR / 10).await;
    assert_eq!(keeper.read_all("log").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn the_longest_durations_cause_no_panic() {
    let max = Duration::MAX;
    let config = SystemConfig::default()
        .dormant_after(max)
        .restart_patience(max)
        .gap_patience(max)
        .quarantine_time(max)
        .start_timeout(max)
        .storage_patience(max)
        .retention_interval(max);
    let keeper = Streamkeeper::builder()
        .memory()
        .config(config)
        .quarantine_time_for("s*", max)
        .system_intensity(3, max)
        .policy(StandardPolicy::transient().intensity(1, max))
        .policy_for("late*", StandardPolicy::transient().backoff(Backoff::doubling(max, max)))
        .start()
        .await
        .unwrap();
    let lasting = || stream().ttl(max).retention(Retention::max_age(max));
    keeper.create("s", lasting()).await.unwrap();
    keeper.create("late", lasting()).await.unwrap();
    keeper.append("s", produced("a", "p", 0, 0)).await.unwrap();
    let announced = keeper.announce(&produced("", "p", 0, 0).producer.unwrap().id);
    let after_gap = timeout(Duration::from_secs(1), keeper.append("s", produced("c", "p", 0, 2)));
    assert!(after_gap.await.is_err(), "it waits for the gap");
    keeper.append("s", produced("b", "p", 0, 1)).await.unwrap();
    drop(announced);

    assert!(keeper.kill("s") && keeper.kill("late") && keeper.kill_node("passivation").await);
    sleep(HOUR).await;
    keeper.read_live("s", ReadFrom::Start, ALL, max).await.unwrap();
    assert_eq!(keeper.quarantined_count(), 0);
    assert!(keeper.kill("s"));
    sleep(HOUR).await;
    assert!(keeper.quarantined()[0].reason.contains("killed"));
    assert_eq!(keeper.tree().await.processes[0].restarts, 0);
    assert!(keeper.shutdown(max).await.is_clean());
}
