//! Permits: requests above the limit are refused, and every code path releases its permits.

use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper::{
    AppendError, CreateError, CreateRequest, LiveAppendRequest, Streamkeeper, SystemConfig,
    Unavailable, Unavailable::Overloaded,
};
use streamkeeper_storage::StorageError;
use streamkeeper_testkit::spawn;

use crate::kit::*;

/// Enough for four small requests in the system, and two per stream.
const LIMIT: usize = 4 * 1024;

async fn small(storage: &std::sync::Arc<Scripted>) -> Streamkeeper {
    let limits = SystemConfig::default().pending_bytes(LIMIT).pending_bytes_per_stream(LIMIT / 2);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(limits);
    builder.start().await.unwrap()
}

/// Checks that all permits of the system have been released.
fn assert_idle(keeper: &Streamkeeper) {
    let all = keeper.permit(LIMIT - streamkeeper::REQUEST_OVERHEAD);
    assert!(all.is_ok(), "some permits were not given back");
}

const REFUSED: AppendError = AppendError::Unavailable(Overloaded);

/// The error for a body that exceeds the limit of a stream.
fn too_large(bytes: usize) -> Unavailable {
    let size = (bytes + streamkeeper::REQUEST_OVERHEAD) as u64;
    StorageError::TooLarge { size, limit: LIMIT as u64 / 2 }.into()
}

#[tokio::test(start_paused = true)]
async fn only_an_append_that_can_never_fit_is_not_retryable() {
    let keeper = small(&Scripted::new()).await;
    keeper.create("s", stream()).await.unwrap();
    let largest = LIMIT / 2 - streamkeeper::REQUEST_OVERHEAD;
    for is_busy in [true, false] {
        let _others = is_busy.then(|| keeper.permit(LIMIT / 2).unwrap());
        for bytes in [largest + 1, LIMIT] {
            let body = "x".repeat(bytes);
            let error = AppendError::from(too_large(bytes));
            assert!(!error.is_retryable() && !error.outcome_unknown());
            assert!(error.to_string().contains("raise `pending_bytes_per_stream`"), "{error}");
            let refused = Err(error.clone());
            assert_eq!(keeper.append("s", message(body.clone())).await, refused);
            assert_eq!(keeper.append_when_room("s", message(body.clone())).await, refused);
            assert_eq!(keeper.append_many([("s", message(body.clone()))]).await, [refused]);
            let mut live = keeper.append_live("s", LiveAppendRequest::default()).await.unwrap();
            assert_eq!(live.write(body).await, Err(error.into()));
        }
        let fitting = keeper.append("s", message("x".repeat(largest))).await;
        assert_eq!(fitting.err(), is_busy.then_some(REFUSED));
    }
    assert_eq!(keeper.read_all("s").await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn overload_is_refused_and_passes() {
    let storage = Scripted::new();
    let keeper = small(&storage).await;
    let [s, other] = ["s", "other"].map(name);
    keeper.create(&s, stream()).await.unwrap();
    keeper.create(&other, stream()).await.unwrap();
    storage.script(|_| Fault::Hold);
    let mut calls = Calls::new();
    for _ in 0..2 {
        calls.add(append(&keeper, &s, message(""))).await;
        calls.add(append(&keeper, &s, closing())).await;
    }
    assert_eq!(storage.held(&s), 1, "empty appends and second closings wait for the first");
    assert_eq!(keeper.append(&s, message("x")).await, Err(REFUSED));
    storage.release_all();
    settle().await;
    assert_idle(&keeper);
}

#[tokio::test(start_paused = true)]
async fn one_busy_stream_leaves_room_for_another() {
    let storage = Scripted::new();
    let keeper = small(&storage).await;
    let [s, other] = ["s", "other"].map(name);
    keeper.create(&s, stream()).await.unwrap();
    keeper.create(&other, stream()).await.unwrap();
    storage.script(|entry| match entry.name.as_str() {
        "s" => Fault::Hold,
        _ => Fault::None,
    });
    let mut calls = Calls::new();
    for _ in 0..2 {
        calls.add(append(&keeper, &s, closing())).await;
    }
    for _ in 0..10 {
        assert_eq!(keeper.append(&s, closing()).await, Err(REFUSED));
        keeper.append(&other, message("x")).await.unwrap();
    }
    storage.release_all();
    settle().await;
    keeper.append(&s, closing()).await.unwrap();
    assert_idle(&keeper);
}

#[tokio::test(start_paused = true)]
async fn every_path_gives_them_back() {
    let storage = Scripted::new();
    let keeper = small(&storage).await;
    let [s, fork, absent] = ["s", "fork", "absent"].map(name);
    let full = || Fault::Refuse(StorageError::Full);
    for round in 0..300 {
        let created = keeper.create(&s, stream()).await.unwrap();
        assert!(created.fresh, "round {round}");
        keeper.create(&s, stream()).await.unwrap();
        let conflict = CreateRequest { closed: true, ..stream() };
        keeper.create(&s, conflict).await.unwrap_err();
        keeper.append(&s, produced("a", "p", 0, 0)).await.unwrap();
        keeper.append(&s, produced("a", "p", 0, 0)).await.unwrap();
        keeper.append(&s, produced("a", "p", 0, 7)).await.unwrap_err();
        keeper.append(&s, message("")).await.unwrap_err();
        keeper.append(&absent, message("x")).await.unwrap_err();
        let request = streamkeeper::AppendRequest { content_type: json(), ..message("{") };
        keeper.append(&s, request).await.unwrap_err();
        let request = CreateRequest { content_type: json(), body: "{".into(), ..stream() };
        keeper.create(&absent, request).await.unwrap_err();
        storage.script(move |_| full());
        keeper.append(&s, message("x")).await.unwrap_err();
        keeper.create(&absent, stream()).await.unwrap_err();
        storage.calm();
        keeper.create(&fork, fork_of(&s)).await.unwrap();
        keeper.create(&fork, fork_of(&s)).await.unwrap();
        keeper.create(&fork, fork_of(&absent)).await.unwrap_err();
        keeper.create(&absent, fork_at(&s, 99, 0)).await.unwrap_err();
        keeper.delete(&s).await.unwrap();
        keeper.append(&s, message("x")).await.unwrap_err();
        keeper.create(&s, stream()).await.unwrap_err();
        keeper.delete(&fork).await.unwrap();
        eventually("the source is gone", async || storage.state(&s).is_none()).await;
        settle().await;
        assert_idle(&keeper);
    }
}

#[tokio::test(start_paused = true)]
async fn crashes_and_leaving_callers_give_them_back() {
    let storage = Scripted::new();
    let keeper = small(&storage).await;
    for round in 0..100 {
        let s = name(&format!("s{round}"));
        keeper.create(&s, stream()).await.unwrap();
        storage.script(|_| Fault::Hold);
        let mut calls = Calls::new();
        calls.add(append(&keeper, &s, message("a"))).await;
        let leaving = spawn(append(&keeper, &s, message("b")));
        settle().await;
        leaving.abort();
        if round % 2 == 0 {
            storage.fail_held(&s, StorageError::Unavailable("injected".into()));
        } else {
            storage.release_all();
        }
        settle().await;
        storage.script(|_| Fault::Panic);
        assert!(keeper.append(&s, message("c")).await.is_err());
        storage.calm();
        drop(calls);
        settle().await;
        assert_idle(&keeper);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn thousands_of_racing_requests_give_them_back() {
    let storage = Scripted::new();
    storage.script(|_| Fault::SLOW);
    let keeper = small(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for worker in 0..16 {
        let keeper = keeper.clone();
        let s = s.clone();
        tasks.spawn(async move {
            let mut done = 0;
            let mut refused = 0;
            while done < 20 {
                match keeper.append(&s, message(format!("{worker};"))).await {
                    Ok(_) => done += 1,
                    Err(AppendError::Unavailable(Overloaded)) => {
                        refused += 1;
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                    Err(other) => panic!("{other}"),
                }
            }
            refused
        });
    }
    let mut refused = 0;
    while let Some(task) = tasks.join_next().await {
        refused += task.unwrap();
    }
    assert!(refused > 0, "it was never too much");
    assert_eq!(storage.state(&s).unwrap().messages, 16 * 20);
    eventually("all permits are back", async || {
        keeper.permit(LIMIT - streamkeeper::REQUEST_OVERHEAD).is_ok()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_creation_that_is_refused_leaves_nothing_behind() {
    let storage = Scripted::new();
    let keeper = small(&storage).await;
    let request = CreateRequest { body: "x".repeat(LIMIT / 2).into(), ..stream() };
    let s = name("s");
    let refused = keeper.create(&s, request).await;
    assert_eq!(refused, Err(CreateError::Unavailable(too_large(LIMIT / 2))));
    assert!(keeper.metadata(&s).await.is_err());
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(keeper.create(&s, stream()).await.unwrap().fresh);
    assert_idle(&keeper);
}
