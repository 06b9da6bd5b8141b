//! Trims: they delete what they name and nothing newer, also beside retention, appends and other
//! trims.

use std::assert_matches;
use std::time::Duration;

use streamkeeper::{CreateRequest, Offset, ReadError, ReadFrom, SystemConfig, Timestamp};
use streamkeeper_testkit::spawn;

use crate::kit::*;

#[tokio::test(start_paused = true)]
async fn a_trim_by_time_keeps_all_messages_since_then() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    for minute in 0..20 {
        clock.set(minute * 120_000);
        keeper.append(&s, message(format!("{minute:02};"))).await.unwrap();
    }
    let since = ReadFrom::Since(Timestamp::from_millis(10 * 120_000));
    let trimmed = keeper.trim(&s, since).await.unwrap();
    assert!((8..=10).contains(&trimmed.messages), "{trimmed:?}");
    assert!(contents(&keeper, &s).await.contains("10;11;12;"));
}

#[tokio::test(start_paused = true)]
async fn concurrent_trims_reach_the_last_offset() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, keeping(900)).await.unwrap();
    append_all(&keeper, &s, (0..1000).map(|i| format!("{i:03};"))).await;
    let trims = (1..=50).map(|n| {
        let keeper = keeper.clone();
        let s = s.clone();
        spawn(async move { keeper.trim(&s, Offset::new(n * 40)).await.unwrap() })
    });
    let trims: Vec<_> = trims.collect();
    let retention = keeper.retention();
    retention.check_now().await.unwrap();
    let mut messages = retention.status().await.unwrap().dropped_messages;
    for trim in trims {
        messages += trim.await.unwrap().messages;
    }
    assert_eq!(messages, 500);
    let metadata = keeper.metadata(&s).await.unwrap();
    assert_eq!((metadata.earliest_offset, metadata.message_count), (Offset::new(2000), Some(500)));
}

#[tokio::test(start_paused = true)]
async fn a_trim_survives_a_restart() {
    let storage = Scripted::new();
    let before = keeper(&storage).await;
    let s = name("s");
    before.create(&s, stream()).await.unwrap();
    append_all(&before, &s, ["a;".into(), "b;".into(), "c;".into()]).await;
    assert_eq!(before.trim(&s, ReadFrom::Last(1)).await.unwrap().messages, 2);
    before.shutdown(Duration::from_secs(1)).await;
    let keeper = keeper(&storage).await;
    assert_eq!(contents(&keeper, &s).await, "c;");
    let old = keeper.read(&s, Offset::new(2), 9).await;
    assert_matches!(old, Err(ReadError::Trimmed(_)));
}

#[tokio::test(start_paused = true)]
async fn a_trim_renews_no_ttl() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(60), ..stream() }).await.unwrap();
    append_all(&keeper, &s, ["a;".into(), "b;".into()]).await;
    clock.pass(Duration::from_secs(40)).await;
    assert_eq!(keeper.trim(&s, ReadFrom::Last(1)).await.unwrap().messages, 1);
    clock.pass(Duration::from_secs(21)).await;
    assert_eq!(keeper.trim(&s, ReadFrom::Now).await, Err(ReadError::NotFound));
}

#[tokio::test(start_paused = true)]
async fn a_trim_counts_inherited_messages() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("source", CreateRequest::json().body("[0,1,2,3]")).await.unwrap();
    keeper.create("fork", fork_of(&name("source")).body("[4,5,6]")).await.unwrap();
    for (kept, messages) in [(6, 1), (2, 4), (1, 1), (1, 0)] {
        let trimmed = keeper.trim("fork", ReadFrom::Last(kept)).await.unwrap();
        assert_eq!((trimmed.messages, trimmed.bytes), (messages, 2 * messages), "{kept} are kept");
    }
}

/// The storage has applied a trim, and the actor has not run since.
#[tokio::test(start_paused = true)]
async fn a_trim_that_the_storage_has_applied_is_visible_to_all_or_none() {
    for is_second_trim in [false, true] {
        for (cached, before) in [(0, 3), (1 << 20, 3), (1 << 20, 6), (0, 7)] {
            let storage = Scripted::new();
            let s = name("s");
            let first = keeper(&storage).await;
            first.create(&s, stream().body("0")).await.unwrap();
            first.shutdown(Duration::from_secs(1)).await;
            // Only the later messages are in the cache.
            let config = SystemConfig::default().recent_bytes_per_stream(cached);
            let keeper = keeper_with(&storage, &TestClock::at(0), config).await;
            append_all(&keeper, &s, (1..7).map(|n| n.to_string())).await;
            storage.script(when("s", "truncate", Fault::Hold));
            let from = ReadFrom::At(Offset::new(before));
            let trimmer = keeper.clone();
            let trim = spawn(async move { trimmer.trim("s", from).await });
            storage.until_held(&s, 1).await;
            storage.complete(&s);

            let beginning = if is_second_trim {
                keeper.trim(&s, from).await.unwrap().earliest_offset
            } else {
                keeper.read(&s, ReadFrom::Start, ALL).await.unwrap().start
            };
            assert_eq!(beginning.position(), before, "{is_second_trim}, {cached}");
            assert_eq!(keeper.metadata(&s).await.unwrap().earliest_offset, beginning);
            trim.await.unwrap().unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_fork_that_a_trim_overtakes_has_no_gap() {
    let storage = Scripted::new();
    let config = SystemConfig::default().recent_bytes_per_stream(0);
    let keeper = keeper_with(&storage, &TestClock::at(0), config).await;
    let fork = name("fork");
    keeper.create("s", stream().body("0")).await.unwrap();
    keeper.create(&fork, fork_of(&name("s"))).await.unwrap();
    append_all(&keeper, &fork, (1..5).map(|n| n.to_string())).await;
    storage.script(when("fork", "truncate", Fault::Hold));
    let trimmer = keeper.clone();
    let trim = spawn(async move { trimmer.trim("fork", ReadFrom::Last(1)).await });
    storage.until_held(&fork, 1).await;
    storage.complete(&fork);
    let page = keeper.read(&fork, ReadFrom::Start, ALL).await.unwrap();
    let positions = page.start.position()..page.next_offset.position();
    assert_eq!(texts(&page), positions.map(|n| n.to_string()).collect::<Vec<_>>());
    trim.await.unwrap().unwrap();
}
