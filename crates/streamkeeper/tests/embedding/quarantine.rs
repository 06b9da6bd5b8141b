//! A stream that crashes too often is quarantined: writes are refused, reads continue.

use std::assert_matches;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, poll};
use streamkeeper::{
    AppendError, CreateError, CreateRequest, Expiry, ReadError, ReadFrom, StreamName, Streamkeeper,
    SupervisionEvent, SystemConfig, Timestamp, Unavailable,
};

use crate::kit::*;

/// Crashes a stream until it is quarantined.
async fn quarantine(storage: &Scripted, keeper: &Streamkeeper, s: &StreamName) {
    storage.script(|_| Fault::Panic);
    for _ in 0..6 {
        let crashed = keeper.append(s, message("crash")).await;
        assert_eq!(crashed, Err(AppendError::Unavailable(Unavailable::OutcomeUnknown)));
        // Waits until the supervisor has noticed the crash.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    storage.calm();
}

fn is_quarantined(why: &Unavailable) -> bool {
    matches!(why, Unavailable::Quarantined { reason } if reason.contains("injected"))
}

#[tokio::test(start_paused = true)]
async fn writes_are_refused_with_the_reason_and_reads_continue() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    keeper.append(&s, message("a")).await.unwrap();
    keeper.append(&s, message("b")).await.unwrap();
    quarantine(&storage, &keeper, &s).await;

    match keeper.append(&s, message("c")).await {
        Err(AppendError::Unavailable(why)) => assert!(is_quarantined(&why), "{why:?}"),
        other => panic!("{other:?}"),
    }
    for request in [stream(), fork_of(&name("other"))] {
        match keeper.create(&s, request).await {
            Err(CreateError::Unavailable(why)) => assert!(is_quarantined(&why), "{why:?}"),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(read_all(&keeper, &s, 1).await.unwrap(), "ab");
    assert_eq!(keeper.metadata(&s).await.unwrap().next_offset.position(), 2);
    let page = keeper.read_live(&s, ReadFrom::Start, ALL, Duration::from_secs(1)).await.unwrap();
    assert_eq!(texts(&page), ["a", "b"]);
    let page = keeper.read_live(&s, ReadFrom::Now, ALL, Duration::from_secs(1)).await.unwrap();
    assert!(page.chunks.is_empty() && page.up_to_date);
}

#[tokio::test(start_paused = true)]
async fn a_read_that_outlasts_it_is_not_ahead_of_the_next_read() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    quarantine(&storage, &keeper, &s).await;
    let slow = storage.hold_loads().await;
    let mut read = pin!(keeper.read(&s, ReadFrom::Start, ALL));
    assert!(poll!(&mut read).is_pending());
    drop(slow);

    assert_eq!(keeper.lift_quarantine(&s).await, Ok(true));
    storage.script(|_| Fault::Hold);
    let mut append = pin!(keeper.append(&s, message("a")));
    assert!(poll!(&mut append).is_pending());
    storage.until_held(&s, 1).await;
    // The message is in storage, but the task of the stream has not run since.
    storage.complete(&s);

    let first = read.await.unwrap();
    let second = keeper.read_live(&s, first.next_offset, ALL, Duration::from_secs(1)).await;
    assert_eq!([texts(&first), texts(&second.unwrap())].concat(), ["a"]);
    append.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_a_time_it_lasts_until_it_is_lifted() {
    let storage = Scripted::new();
    let limits = SystemConfig::default().quarantine_time(Duration::ZERO);
    let keeper = keeper_with(&storage, &TestClock::at(0), limits).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    assert_eq!(keeper.lift_quarantine(&s).await, Ok(false));
    quarantine(&storage, &keeper, &s).await;
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert!(keeper.append(&s, message("a")).await.is_err());
    assert_eq!(keeper.lift_quarantine(&s).await, Ok(true));
    assert_eq!(keeper.lift_quarantine(&s).await, Ok(false));
    keeper.append(&s, message("a")).await.unwrap();
    assert_eq!(contents(&keeper, &s).await, "a");
    // Its restart history was cleared: it may crash as often as before.
    quarantine(&storage, &keeper, &s).await;
    assert_eq!(keeper.lift_quarantine(&s).await, Ok(true));
    assert_eq!(contents(&keeper, &s).await, "a");
}

/// The stream restarts after its quarantine; if it exceeds the limit again, the next quarantine is
/// twice as long.
#[tokio::test(start_paused = true)]
async fn it_ends_half_open_and_comes_back_for_longer() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let mut events = keeper.events();
    for minutes in [1, 2, 4] {
        quarantine(&storage, &keeper, &s).await;
        let listed = keeper.quarantined();
        let left = listed[0].until.expect("it ends by itself").since(keeper.now());
        assert!((60 * minutes - 10..=60 * minutes).contains(&left.as_secs()), "{left:?}");
        // A few seconds of the quarantine have passed already.
        tokio::time::sleep(Duration::from_secs(60 * minutes - 10)).await;
        assert!(keeper.append(&s, message("early")).await.is_err(), "{minutes}");
        tokio::time::sleep(Duration::from_secs(10)).await;
        keeper.append(&s, message("a")).await.unwrap();
        assert_eq!(keeper.quarantined(), []);
    }
    assert_eq!(contents(&keeper, &s).await, "aaa");
    let mut released = 0;
    keeper.shutdown(Duration::from_secs(1)).await;
    while let Some(event) = events.next().await {
        released += u32::from(matches!(event, SupervisionEvent::Released { .. }));
    }
    assert_eq!(released, 3);
}

#[tokio::test(start_paused = true)]
async fn a_lift_that_fails_leaves_it_down() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    quarantine(&storage, &keeper, &s).await;
    storage.corrupt_loads(&s, 1);
    assert!(keeper.lift_quarantine(&s).await.is_err());
    assert_matches!(
        keeper.append(&s, message("a")).await,
        Err(AppendError::Unavailable(Unavailable::Quarantined { .. }))
    );
    assert_eq!(keeper.lift_quarantine(&s).await, Ok(true));
    keeper.append(&s, message("a")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_fork_of_it_still_reads_its_data() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    let fork = name("fork");
    keeper.create(&s, stream()).await.unwrap();
    keeper.append(&s, message("a")).await.unwrap();
    keeper.create(&fork, fork_of(&s)).await.unwrap();
    quarantine(&storage, &keeper, &s).await;
    keeper.append(&fork, message("b")).await.unwrap();
    assert_eq!(read_all(&keeper, &fork, 1).await.unwrap(), "ab");
}

/// An expired stream is absent, with or without an actor.
#[tokio::test(start_paused = true)]
async fn it_expires_all_the_same() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let keeper = keeper_at(&storage, &clock).await;
    let s = name("s");
    let expiry = Some(Expiry::At(Timestamp::from_millis(60_000)));
    keeper.create(&s, CreateRequest { expiry, ..stream() }).await.unwrap();
    quarantine(&storage, &keeper, &s).await;
    assert!(keeper.metadata(&s).await.is_ok());
    clock.set(60_000);
    assert_eq!(keeper.metadata(&s).await, Err(ReadError::NotFound));
}
