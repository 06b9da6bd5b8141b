//! The work that an erasure causes in the storage.

use std::assert_matches;
use std::sync::Arc;

use streamkeeper::server::ServerExt;
use streamkeeper::storage::Revision;
use streamkeeper::{CreateRequest, EraseError, EraseRequest, ReadFrom, Streamkeeper};

use crate::kit::Scripted;

/// Starts a system with the stream `log`.
async fn log_of(messages: &[&str]) -> (Streamkeeper, Arc<Scripted>) {
    let storage = Scripted::new();
    let keeper = Streamkeeper::builder().shared_storage(storage.clone()).start().await.unwrap();
    let body = format!("[{}]", messages.join(","));
    keeper.create("log", CreateRequest::json().body(body)).await.unwrap();
    (keeper, storage)
}

#[tokio::test]
async fn many_separate_messages_are_erased_by_one_rewrite() {
    let (keeper, _) = log_of(&[r#"{"u":1}"#, "0"].repeat(70_000)).await;
    let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
    let erased = keeper.erase("log", all.matching("u=1".parse().unwrap())).await.unwrap();
    assert_eq!((erased.messages, keeper.revision()), (70_000, Revision::new(1, false)));
}

#[tokio::test]
async fn a_request_that_names_a_single_digit_erases_nothing() {
    let (keeper, _) = log_of(&["50", "4", "30"]).await;
    let digit = keeper.read_all("log").await.unwrap()[1].start;
    let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
    let error = keeper.erase("log", all).await.unwrap_err();
    assert_matches!(error, EraseError::TooShort { start, .. } if start == digit);
    assert!(error.to_string().contains("delete the stream"), "{error}");
    assert_eq!(keeper.load::<u64>("log").await.unwrap().items, [50, 4, 30]);

    let others = EraseRequest::new().message(ReadFrom::Start).message(ReadFrom::Last(1));
    keeper.erase("log", others).await.unwrap();
    assert_eq!(keeper.load::<u64>("log").await.unwrap().items, [4]);
}

#[tokio::test]
async fn items_that_count_back_share_one_scan() {
    let message = format!("\"{}\"", "x".repeat(997));
    let (keeper, storage) = log_of(&[message.as_str(); 2000]).await;
    // Empties the cache of the newest messages.
    keeper.erase("log", EraseRequest::new()).await.unwrap();

    let items = (1951..=2000).rev().map(ReadFrom::Last);
    let erased = keeper.erase("log", items.fold(EraseRequest::new(), EraseRequest::message)).await;
    assert_eq!(erased.unwrap().messages, 50);
    let read = storage.take_read_bytes();
    assert!((2_000_000..6_000_000).contains(&read), "{read} bytes of 2 MB");
    let messages = keeper.read_all("log").await.unwrap();
    assert!((0..).zip(messages).all(|(n, message)| message.data.starts_with(b"null") == (n < 50)));
}
