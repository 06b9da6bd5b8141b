//! Restart policies: prefixes, long delays, panics, and the list of quarantined streams.

use std::time::Duration;

use streamkeeper::server::RunningServer;
use streamkeeper::supervisor::{Backoff, Incident, RestartPolicy, StandardPolicy, Verdict};
use streamkeeper::{AppendError, StreamName, Streamkeeper, SystemConfig, Unavailable};

use crate::kit::*;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns how often a stream crashes until it is quarantined.
async fn crashes_until_quarantine(keeper: &Streamkeeper, s: &StreamName) -> u32 {
    for crashes in 0..20 {
        match keeper.append(s, message("x")).await {
            Err(AppendError::Unavailable(Unavailable::OutcomeUnknown)) => settle().await,
            Err(AppendError::Unavailable(Unavailable::Quarantined { .. })) => return crashes,
            other => panic!("{other:?}"),
        }
    }
    panic!("{s} was never quarantined");
}

#[tokio::test(start_paused = true)]
async fn each_prefix_has_its_intensity_and_the_longest_wins() {
    let storage = Scripted::new();
    let policy = |max| StandardPolicy::transient().intensity(max, MINUTE).backoff(Backoff::NONE);
    let keeper = Streamkeeper::builder()
        .shared_storage(storage.clone())
        .policy_for("a/b/", policy(3))
        .policy(policy(1))
        .policy_for("a/", policy(2))
        .start()
        .await
        .unwrap();
    let names = [name("c"), name("a/x"), name("a/b/x")];
    for s in &names {
        keeper.create(s, stream()).await.unwrap();
    }
    storage.script(|_| Fault::Panic);
    let mut crashes = Vec::new();
    for s in &names {
        crashes.push(crashes_until_quarantine(&keeper, s).await);
    }
    // The first crash, and one after each allowed restart.
    assert_eq!(crashes, [2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_quarantine_is_listed_with_its_reason_until_it_is_lifted() {
    let storage = Scripted::new();
    let none = StandardPolicy::transient().intensity(0, MINUTE);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).policy_for("bad/", none);
    let keeper = builder.start().await.unwrap();
    for s in ["bad/2", "bad/1", "good"] {
        keeper.create(name(s), stream()).await.unwrap();
    }
    assert_eq!(keeper.quarantined(), []);
    storage.script(|_| Fault::Panic);
    for s in ["bad/2", "bad/1", "good"] {
        assert!(keeper.append(name(s), message("x")).await.is_err());
        settle().await;
    }
    let listed = keeper.quarantined();
    let names: Vec<&str> = listed.iter().map(|stream| stream.name.as_str()).collect();
    assert_eq!(names, ["bad/1", "bad/2"]);
    assert!(listed.iter().all(|stream| stream.reason.contains("injected")), "{listed:?}");

    storage.calm();
    assert_eq!(keeper.lift_quarantine(name("bad/1")).await, Ok(true));
    assert_eq!(keeper.quarantined().len(), 1);
    keeper.append(name("bad/1"), message("x")).await.unwrap();
}

/// Returns a verdict, or panics.
struct Fixed(Option<Verdict>);

impl RestartPolicy for Fixed {
    fn decide(&self, _: &Incident<'_>) -> Verdict {
        self.0.expect("no verdict")
    }
}

async fn kill(keeper: &Streamkeeper) {
    assert!(keeper.kill("s"));
    settle().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_with_a_long_delay_can_be_read_restarted_and_deleted() {
    let policy = Fixed(Some(Verdict::Restart { after: 60 * MINUTE }));
    let keeper = Streamkeeper::builder().memory().policy(policy).start().await.unwrap();
    keeper.create("s", stream().body("a")).await.unwrap();
    kill(&keeper).await;
    let began = tokio::time::Instant::now();
    assert_eq!(contents(&keeper, &name("s")).await, "a");
    assert_eq!(keeper.append("s", message("x")).await, Err(Unavailable::Restarting.into()));
    assert_eq!(began.elapsed(), Duration::ZERO);

    assert_eq!(keeper.lift_quarantine("s").await, Ok(true));
    assert_eq!(keeper.lift_quarantine("s").await, Ok(false));
    keeper.append("s", message("b")).await.unwrap();
    kill(&keeper).await;
    // Shortly before the restart, requests wait for it.
    tokio::time::sleep(60 * MINUTE - Duration::from_secs(2)).await;
    keeper.append("s", message("c")).await.unwrap();
    assert_eq!(contents(&keeper, &name("s")).await, "abc");
    kill(&keeper).await;
    keeper.delete("s").await.unwrap();
    assert_eq!(keeper.exists("s").await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_panics_is_named_in_the_error() {
    let keeper = Streamkeeper::builder().memory().policy(Fixed(None)).start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    kill(&keeper).await;
    let error = keeper.append("s", message("x")).await.unwrap_err().to_string();
    assert!(error.ends_with("killed, then the restart policy panicked: no verdict"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_quarantine_also_ends_after_live_reads_have_ended() {
    let builder = Streamkeeper::builder().memory().policy(Fixed(Some(Verdict::Quarantine)));
    let keeper = builder.start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    kill(&keeper).await;
    RunningServer::new(&keeper).finish();
    tokio::time::sleep(2 * MINUTE).await;
    keeper.append("s", message("x")).await.unwrap();
}

/// Kills a stream after each of these pauses. Returns whether it is then quarantined.
async fn is_quarantined_after(policy: impl RestartPolicy, pauses: &[Duration]) -> bool {
    let config = SystemConfig::default().dormant_after(Duration::from_secs(10));
    let builder = Streamkeeper::builder().memory().config(config).policy(policy);
    let keeper = builder.start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    for pause in pauses {
        tokio::time::sleep(*pause).await;
        keeper.append("s", message("x")).await.unwrap();
        kill(&keeper).await;
    }
    !keeper.quarantined().is_empty()
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_delegates_counts_in_the_period_of_the_inner_one() {
    let second = Duration::from_secs(1);
    for (pause, is_quarantined) in [(second * 3 / 2, false), (second / 10, true)] {
        let inner: Box<dyn RestartPolicy> =
            Box::new(StandardPolicy::transient().intensity(2, second));
        let outer = move |incident: &Incident<'_>| inner.decide(incident);
        assert_eq!(is_quarantined_after(outer, &[pause; 3]).await, is_quarantined);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dormant_stream_keeps_its_restarts() {
    let policy = |incident: &Incident<'_>| match incident.restarts_within(60 * MINUTE) {
        0..2 => Verdict::Restart { after: Duration::ZERO },
        _ => Verdict::Quarantine,
    };
    assert!(is_quarantined_after(policy, &[20 * MINUTE; 3]).await);
    assert!(!is_quarantined_after(policy, &[40 * MINUTE; 3]).await);
}
