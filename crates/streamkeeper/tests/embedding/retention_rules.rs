//! Retention rules: they reach every stream below their prefix, and remove nothing early.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper::{
    AppendRequest, CreateError, CreateRequest, Expiry, ReadError, Retention, RetentionRule,
    RuleEffect, Streamkeeper, SystemConfig, Timestamp,
};
use streamkeeper_storage::StorageError;
use streamkeeper_testkit::spawn;
use tokio::sync::Semaphore;

use crate::kit::*;

const MINUTE: Duration = Duration::from_secs(60);

fn below(prefix: &str) -> RetentionRule {
    RetentionRule::for_prefix(prefix).unwrap()
}

fn last(messages: u64, prefix: &str) -> RetentionRule {
    below(prefix).retention(Retention::max_messages(messages))
}

/// A system whose clock follows tokio's paused time.
async fn start(storage: &Arc<Scripted>, rules: &[RetentionRule]) -> Streamkeeper {
    let builder = Streamkeeper::builder().shared_storage(storage.clone());
    let builder = rules.iter().cloned().fold(builder, |builder, rule| builder.retention_rule(rule));
    builder.clock(TestClock::following_tokio(0)).start().await.unwrap()
}

async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Creates a stream with the messages `a`, `b` and `c`.
async fn abc(keeper: &Streamkeeper, stream: &str, request: CreateRequest) {
    keeper.create(stream, request).await.unwrap();
    append_all(keeper, &name(stream), ["a", "b", "c"].map(String::from)).await;
}

async fn read(keeper: &Streamkeeper, stream: &str) -> String {
    contents(keeper, &name(stream)).await
}

#[tokio::test(start_paused = true)]
async fn a_rule_reaches_dormant_active_and_future_streams_by_its_longest_prefix() {
    let storage = Scripted::new();
    let keeper = start(&storage, &[]).await;
    for dormant in ["logs/dormant", "logs/long/1", "logs/audit/1", "other"] {
        abc(&keeper, dormant, stream()).await;
    }
    pass(2 * MINUTE).await;
    abc(&keeper, "logs/active", stream()).await;
    keeper.retention().set_rules([last(1, "logs/"), last(2, "logs/long/"), below("logs/audit/")]);
    settle().await;
    abc(&keeper, "logs/future", stream()).await;

    pass(SystemConfig::default().retention_interval).await;
    assert!(!keeper.has_task(&name("logs/audit/1")), "a stream that is not due remains dormant");
    for (stream, kept) in [
        ("logs/dormant", "c"),
        ("logs/active", "c"),
        ("logs/future", "c"),
        ("logs/long/1", "bc"),
        ("logs/audit/1", "abc"),
        ("other", "abc"),
    ] {
        assert_eq!(read(&keeper, stream).await, kept, "{stream}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rule_of_the_builder_applies_to_stored_streams_and_is_not_stored() {
    let storage = Scripted::new();
    let first = start(&storage, &[]).await;
    abc(&first, "logs/1", stream()).await;
    first.shutdown(MINUTE).await;

    let keeper = start(&storage, &[last(1, "logs/")]).await;
    compacted(&keeper).await;
    assert_eq!(read(&keeper, "logs/1").await, "c");
    assert!(!keeper.create("logs/1", stream()).await.unwrap().fresh);
    assert_matches!(keeper.create("logs/1", keeping(1)).await, Err(CreateError::Rejected(_)));
    keeper.create("copy", fork_of(&name("logs/1"))).await.unwrap();
    assert!(keeper.retention().limits("copy").await.unwrap().retention().is_unlimited());
}

#[tokio::test(start_paused = true)]
async fn own_limits_apply_unless_a_rule_replaces_them() {
    let storage = Scripted::new();
    let keeper = start(&storage, &[last(1, "keep/"), last(9, "more/").replace_own_limits()]).await;
    abc(&keeper, "keep/1", keeping(2)).await;
    abc(&keeper, "more/1", keeping(2)).await;
    pass(3 * MINUTE).await;
    assert_eq!(read(&keeper, "keep/1").await, "bc");
    assert_eq!(read(&keeper, "more/1").await, "abc");
    let limits = keeper.retention().limits("more/1").await.unwrap();
    assert_eq!(limits.from_rule, Retention::max_messages(9));
    assert!(limits.from_stream.is_unlimited());

    pass(3 * MINUTE).await;
    keeper.retention().set_rules([]);
    compacted(&keeper).await;
    assert_eq!(read(&keeper, "more/1").await, "bc", "its own limit applies again");
}

#[tokio::test(start_paused = true)]
async fn a_replacing_rule_suspends_expiry_until_it_is_removed() {
    let at = Some(Expiry::At(Timestamp::from_millis(60_000)));
    for expiry in [ttl(60), at] {
        let storage = Scripted::new();
        let keeper = start(&storage, &[]).await;
        let request = || CreateRequest { expiry, ..stream() };
        for stream in ["held/dormant", "held/used", "held/deleted"] {
            abc(&keeper, stream, request()).await;
        }
        keeper.retention().set_rules([below("held/").replace_own_limits()]);
        pass(10 * MINUTE).await;
        assert!(!keeper.has_task(&name("held/dormant")));
        assert_eq!(keeper.remove_expired().await.unwrap(), 0);
        assert_eq!(keeper.list("held/", None, 9).await.unwrap().names.len(), 3);
        assert_eq!(keeper.details("held/deleted").await.unwrap().expires_at, None);
        keeper.create("fork", fork_of(&name("held/deleted"))).await.unwrap();
        keeper.delete("held/deleted").await.unwrap();
        assert!(!keeper.create("held/used", request()).await.unwrap().fresh);
        keeper.append("held/used", message("d")).await.unwrap();
        pass(2 * MINUTE).await;
        assert_eq!(read(&keeper, "held/used").await, "abcd");

        keeper.retention().set_rules([]);
        pass(MINUTE / 2).await;
        assert_eq!(storage.state("held/dormant"), None);
        let is_renewed = expiry != at;
        assert_eq!(storage.state("held/used").is_some(), is_renewed, "the last read counts");
        pass(MINUTE).await;
        assert_eq!(storage.state("held/used"), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_appends_is_deleted_unless_it_has_its_own_expiry() {
    let storage = Scripted::new();
    let keeper = start(&storage, &[below("jobs/").delete_after(10 * MINUTE)]).await;
    abc(&keeper, "jobs/read", stream()).await;
    abc(&keeper, "jobs/written", stream()).await;
    abc(&keeper, "jobs/source", stream()).await;
    abc(&keeper, "jobs/ttl", CreateRequest { expiry: ttl(3600), ..stream() }).await;
    keeper.create("fork", fork_of(&name("jobs/source"))).await.unwrap();

    pass(10 * MINUTE - Duration::from_secs(1)).await;
    assert_eq!(compacted(&keeper).await.deleted_streams, 0);
    assert_eq!(read(&keeper, "jobs/read").await, "abc");
    keeper.append("jobs/written", message("d")).await.unwrap();

    pass(MINUTE).await;
    assert_eq!(keeper.metadata("jobs/read").await, Err(ReadError::NotFound));
    assert_eq!(keeper.metadata("jobs/source").await, Err(ReadError::Gone));
    for (stream, kept) in [("jobs/written", "abcd"), ("jobs/ttl", "abc"), ("fork", "abc")] {
        assert_eq!(read(&keeper, stream).await, kept, "{stream}");
    }
    assert_eq!(compacted(&keeper).await.deleted_streams, 2);
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_does_not_make_a_stream_with_a_writer_idle() {
    let storage = Scripted::new();
    let keeper = start(&storage, &[below("jobs/").delete_after(2 * MINUTE)]).await;
    abc(&keeper, "jobs/idle", stream()).await;
    abc(&keeper, "jobs/busy", stream()).await;
    storage.script(|entry| {
        if entry.frees_space() { Fault::None } else { Fault::Refuse(StorageError::Full) }
    });
    for _ in 0..5 {
        pass(MINUTE).await;
        assert!(keeper.append("jobs/busy", message("d")).await.is_err());
    }
    assert_eq!(storage.state("jobs/idle"), None);
    assert_eq!(read(&keeper, "jobs/busy").await, "abc");
    pass(3 * MINUTE).await;
    assert_eq!(storage.state("jobs/busy"), None);
}

#[tokio::test(start_paused = true)]
async fn an_age_limit_never_drops_a_younger_message_whatever_the_marks_are() {
    let own_policies = [Retention::default(), Retention::max_bytes(1 << 30)];
    for (own, step) in own_policies.into_iter().flat_map(|own| [(own, 7), (own, 600)]) {
        let storage = Scripted::new();
        let clock = TestClock::at(0);
        let keeper = keeper_at(&storage, &clock).await;
        keeper.create("s", stream().retention(own)).await.unwrap();
        let max_age = Duration::from_secs(10 * step);
        for number in 1..=100 {
            clock.advance(Duration::from_secs(step));
            keeper.append("s", message("x")).await.unwrap();
            if number == 50 {
                keeper.retention().set_rules([below("s*").retention(Retention::max_age(max_age))]);
            }
            compacted(&keeper).await;
            let kept = read(&keeper, "s").await.len();
            assert!(kept >= number.min(10), "{kept} of {number} with {own:?}");
        }
        clock.advance(max_age);
        compacted(&keeper).await;
        assert_eq!(read(&keeper, "s").await, "");
    }
}

#[tokio::test(start_paused = true)]
async fn a_trim_that_a_withdrawn_rule_has_planned_is_not_made() {
    let storage = Scripted::new();
    let keeper = start(&storage, &[last(1, "s*")]).await;
    abc(&keeper, "s", stream()).await;
    let gate = Arc::new(Semaphore::new(0));
    let waiting = gate.clone();
    storage.script_reads(move |_| CallFault::Wait(waiting.clone()));
    let retention = keeper.retention();
    let check = spawn(async move { retention.check_now().await });
    settle().await;

    keeper.retention().set_rules([last(2, "s*")]);
    gate.add_permits(1);
    check.await.unwrap().unwrap();
    assert_eq!(read(&keeper, "s").await, "bc");
}

#[tokio::test(start_paused = true)]
async fn a_preview_changes_nothing_and_predicts_the_removal() {
    let storage = Scripted::new();
    let keeper = start(&storage, &[below("p/exempt*")]).await;
    abc(&keeper, "p/idle", stream()).await;
    pass(60 * MINUTE).await;
    abc(&keeper, "p/exempt", stream()).await;
    keeper.create("p/small", stream().body("x")).await.unwrap();
    let row = r#"{"type":"t","key":"k","value":1,"headers":{"operation":"upsert"}}"#;
    keeper.create("p/table", CreateRequest::json().folded()).await.unwrap();
    keeper.create("p/large", stream()).await.unwrap();
    // Far more than the search for a cut reads at once.
    for number in 0..40 {
        keeper.append("p/large", message("x".repeat(50_000 + number))).await.unwrap();
        keeper.append("p/table", AppendRequest::json(row)).await.unwrap();
    }
    pass(2 * MINUTE).await;

    let rule = last(2, "p/").delete_after(30 * MINUTE);
    let mut previews = Vec::new();
    let mut after = None;
    loop {
        let page = keeper.retention().preview(&rule, after.as_deref(), 2).await.unwrap();
        previews.extend(page.streams);
        let Some(next) = page.next else { break };
        after = Some(next);
    }
    let seen: Vec<_> =
        previews.iter().map(|it| (it.name.as_str(), it.effect, it.removed_messages)).collect();
    let expected = [
        ("p/idle", RuleEffect::Delete, 3),
        ("p/large", RuleEffect::Trim, 38),
        ("p/small", RuleEffect::Keep, 0),
        ("p/table", RuleEffect::KeepTable, 0),
    ];
    assert_eq!(seen, expected);
    assert!(!keeper.has_task(&name("p/large")));
    assert_eq!(compacted(&keeper).await.dropped_messages, 0);

    keeper.retention().set_rules([below("p/exempt*"), rule]);
    let status = compacted(&keeper).await;
    assert_eq!((status.deleted_streams, status.dropped_messages), (1, 38));
    assert_eq!(status.dropped_bytes, previews[1].removed_bytes);
    assert_eq!(read(&keeper, "p/large").await.len(), 50_038 + 50_039);
}

#[tokio::test(start_paused = true)]
async fn the_removals_of_many_streams_are_written_together() {
    const STREAMS: usize = 600;
    let storage = Scripted::new();
    let keeper = start(&storage, &[]).await;
    let names: Vec<_> = (0..STREAMS).map(|number| name(&format!("s/{number}"))).collect();
    for name in &names {
        keeper.create(name, CreateRequest::json().body("[1, 2]")).await.unwrap();
    }
    storage.script(|_| Fault::Hold);
    keeper.retention().set_rules([last(1, "s/")]);
    let retention = keeper.retention();
    let check = spawn(async move { retention.check_now().await });

    // Each round is one sync of a slow disk.
    for _ in 0..3 {
        settle().await;
        storage.release_all();
    }
    settle().await;
    assert!(check.is_finished());
    assert_eq!(keeper.retention().status().await.unwrap().compactions, STREAMS as u64);
}
