//! Limits, delays and quarantines last as the manual says.

use std::assert_matches;
use std::time::Duration;

use streamkeeper::supervisor::{Backoff, OnExhausted, RestartPolicy, StandardPolicy};
use streamkeeper::{AppendError, Streamkeeper, SystemConfig, Unavailable};
use streamkeeper_testkit::spawn;
use tokio::time::{Instant, sleep};

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn allowing(restarts: u32, period: Duration) -> StandardPolicy {
    StandardPolicy::transient().intensity(restarts, period)
}

async fn start(policy: StandardPolicy) -> Streamkeeper {
    let config = SystemConfig::default().dormant_after(Duration::ZERO);
    let keeper =
        Streamkeeper::builder().memory().config(config).policy(policy).start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    keeper
}

/// Kills the actor, and appends.
async fn crash(keeper: &Streamkeeper) -> Result<(), AppendError> {
    assert!(keeper.kill("s"));
    settle().await;
    keeper.append("s", message("x")).await.map(drop)
}

/// Crashes a stream that may not restart, and returns the announced length of its quarantine.
async fn quarantine(keeper: &Streamkeeper) -> u64 {
    crash(keeper).await.unwrap_err();
    let left = keeper.quarantined()[0].until.unwrap().since(keeper.now());
    (left + SECOND / 2).as_secs()
}

#[tokio::test(start_paused = true)]
async fn every_limit_is_reached_with_the_default_delays() {
    for (restarts, period) in [(5, MINUTE), (100, MINUTE), (100, SECOND), (30, 1440 * MINUTE)] {
        let policy = allowing(restarts, period);
        assert_eq!(policy.warning(), None);
        let keeper = start(policy).await;
        for number in 1..=restarts {
            // Just often enough.
            sleep(period / 2 / restarts).await;
            let began = Instant::now();
            assert_eq!(crash(&keeper).await, Ok(()), "crash {number} of {restarts}");
            assert!(began.elapsed() < SECOND * 3 / 5);
        }
        let refused = crash(&keeper).await.unwrap_err();
        assert_matches!(refused, AppendError::Unavailable(Unavailable::Quarantined { .. }));
    }
}

#[tokio::test(start_paused = true)]
async fn crashes_below_the_limit_do_not_add_up() {
    let slower = Backoff::doubling(SECOND / 10, MINUTE);
    let escalating = allowing(0, MINUTE).on_exhausted(OnExhausted::Escalate);
    let policies = [allowing(5, MINUTE), allowing(5, MINUTE).backoff(slower), escalating];
    for (policy, uptime) in policies.into_iter().zip([13, 13, 21]) {
        let keeper = start(policy).await;
        for number in 0..40 {
            sleep(uptime * SECOND).await;
            let began = Instant::now();
            assert_eq!(crash(&keeper).await, Ok(()), "crash {number}");
            assert!(began.elapsed() < 2 * SECOND, "crash {number}: {:?}", began.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn explicit_delays_apply_with_a_warning_and_their_streams_are_listed() {
    let backoff = Backoff { jitter: 0.0, ..Backoff::doubling(4 * SECOND, 10 * MINUTE) };
    assert_eq!(allowing(4, MINUTE).backoff(backoff).warning(), None);
    assert_eq!(allowing(u32::MAX, MINUTE).backoff(Backoff::NONE).warning(), None);
    let policy = allowing(5, MINUTE).backoff(backoff);
    assert!(policy.warning().unwrap().contains("may never be reached"));
    let keeper = start(policy).await;
    crash(&keeper).await.unwrap();
    for delay in [8, 16, 32, 64, 128].map(Duration::from_secs) {
        assert_eq!(keeper.delayed(), []);
        let end = keeper.now().plus(delay);
        assert_eq!(crash(&keeper).await, Err(AppendError::Unavailable(Unavailable::Restarting)));
        let listed = keeper.delayed().remove(0);
        assert_eq!((listed.name.as_str(), &*listed.reason), ("s", "killed"));
        assert!(listed.until.unwrap().as_millis().abs_diff(end.as_millis()) < 10, "{listed:?}");
        sleep(delay + SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_timer_of_a_lifted_quarantine_does_not_end_the_next_one() {
    let keeper = start(allowing(0, MINUTE)).await;
    assert_eq!(quarantine(&keeper).await, 60);
    sleep(40 * SECOND).await;
    assert_eq!(keeper.lift_quarantine("s").await, Ok(true));
    assert_eq!(quarantine(&keeper).await, 120);
    sleep(119 * SECOND).await;
    keeper.append("s", message("x")).await.unwrap_err();
    sleep(2 * SECOND).await;
    keeper.append("s", message("x")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_period_without_a_quarantine_resets_its_length() {
    let keeper = start(allowing(0, MINUTE)).await;
    for (healthy, length) in [(1, 60), (59, 120), (1, 240), (61, 60), (1, 120), (600, 60)] {
        sleep(healthy * SECOND).await;
        assert_eq!(quarantine(&keeper).await, length, "after {healthy} s");
        sleep(Duration::from_secs(length)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn writers_wait_for_an_escalation_that_takes_long() {
    let storage = Scripted::new();
    let policy = allowing(0, MINUTE).on_exhausted(OnExhausted::Escalate);
    let config = SystemConfig::default().restart_patience(SECOND);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(config);
    let keeper = builder.policy(policy).start().await.unwrap();
    let names = ["s", "slow", "other"].map(name);
    for s in &names {
        keeper.create(s, stream()).await.unwrap();
    }
    // The supervisor ends only after this commit.
    storage.script(when("slow", "append", Fault::After(4 * SECOND)));
    let mut appends = vec![spawn(append(&keeper, &names[1], message("a")))];
    settle().await;
    storage.calm();
    assert!(keeper.kill("s"));
    settle().await;
    appends.extend(names.iter().map(|s| spawn(append(&keeper, s, message("b")))));
    for append in appends {
        append.await.unwrap().unwrap();
    }
    assert_eq!(contents(&keeper, &names[1]).await, "ab");
}
