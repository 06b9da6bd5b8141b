//! Message numbers: each message keeps its number for the whole lifetime of the stream, in forks,
//! too.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use streamkeeper::server::{NumberedOffset, ServerExt};
use streamkeeper::{CreateRequest, EraseRequest, MemoryStorage, ReadError, ReadFrom, Streamkeeper};
use streamkeeper_testkit_embedded::faulty::Method;

use crate::kit::*;

/// Checks the position of every message. `ends` are those of all messages that the stream ever had,
/// of which `dropped` are gone.
async fn check(keeper: &Streamkeeper, name: &str, ends: &[u64], dropped: usize) {
    let count = ends.len() as u64;
    let begins = [0].into_iter().chain(ends.iter().copied());
    for (number, begin) in (0..).zip(begins) {
        let found = keeper.find_message(name, number).await;
        if number < dropped as u64 {
            let Err(ReadError::Trimmed(trimmed)) = found else {
                panic!("{name} {number}: {found:?}")
            };
            assert_eq!(trimmed.earliest.position(), ends[dropped - 1]);
            assert_eq!(keeper.message_number(name, trimmed.earliest).await, Ok(dropped as u64));
            continue;
        }
        let NumberedOffset { offset, number: same, .. } = found.unwrap();
        assert_eq!((offset.position(), same), (begin, number), "{name}");
        assert_eq!(keeper.message_number(name, offset).await, Ok(number), "{name}");
    }
    for step in 1..4 {
        let numbers = (dropped as u64..count + 3).step_by(step).chain([u64::MAX]);
        let found = keeper.find_messages(&name.parse().unwrap(), numbers.clone().collect()).await;
        let found = found.unwrap();
        for number in numbers {
            let alone = keeper.find_message(name, number).await.unwrap();
            assert_eq!(found[&number].to_string(), alone.offset.to_string(), "{name} {number}");
        }
    }
    let end = keeper.find_message(name, u64::MAX).await.unwrap();
    assert_eq!((end.offset.position(), end.number), (ends.last().copied().unwrap_or(0), count));
}

async fn append(keeper: &Streamkeeper, name: &str, ends: &mut Vec<u64>, sizes: &[usize]) {
    for size in sizes {
        keeper.append(name, message("x".repeat(*size))).await.unwrap();
        ends.push(ends.last().copied().unwrap_or(0) + *size as u64);
    }
}

#[tokio::test]
async fn a_message_keeps_its_number_in_forks_and_after_trims_and_restarts() {
    let storage = Arc::new(MemoryStorage::new());
    let system = async || {
        Streamkeeper::builder().shared_storage(storage.clone()).seed(1).start().await.unwrap()
    };
    let keeper = system().await;
    keeper.create("source", stream()).await.unwrap();
    let mut ends = Vec::new();
    check(&keeper, "source", &ends, 0).await;
    append(&keeper, "source", &mut ends, &[3, 1, 70_000, 5, 5, 200_000, 1, 1, 8]).await;
    check(&keeper, "source", &ends, 0).await;
    keeper.trim("source", ReadFrom::Last(7)).await.unwrap();
    check(&keeper, "source", &ends, 2).await;

    // The fork ends inside of a message, which is its last inherited one.
    keeper.create("fork", fork_at(&name("source"), ends[3], 2)).await.unwrap();
    let mut forked = [&ends[..4], &[ends[3] + 2]].concat();
    append(&keeper, "fork", &mut forked, &[9, 90_000, 9]).await;
    check(&keeper, "fork", &forked, 2).await;
    keeper.create("again", fork_of(&name("fork"))).await.unwrap();
    let mut again = forked.clone();
    append(&keeper, "again", &mut again, &[1, 2, 3]).await;

    // The source drops messages that its forks keep.
    keeper.trim("source", ReadFrom::Now).await.unwrap();
    append(&keeper, "source", &mut ends, &[4]).await;
    check(&keeper, "source", &ends, 9).await;
    check(&keeper, "again", &again, 2).await;
    keeper.trim("fork", ReadFrom::Last(2)).await.unwrap();
    keeper.delete("source").await.unwrap();

    keeper.shutdown(std::time::Duration::from_secs(5)).await;
    let keeper = system().await;
    check(&keeper, "fork", &forked, 6).await;
    check(&keeper, "again", &again, 2).await;
    keeper.trim("again", ReadFrom::Last(1)).await.unwrap();
    check(&keeper, "again", &again, 10).await;
}

/// The storage of this test knows only the numbers in the state of the stream.
#[tokio::test(start_paused = true)]
async fn a_storage_without_numbers_is_searched() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    keeper.create("s", stream()).await.unwrap();
    let mut ends = Vec::new();
    append(&keeper, "s", &mut ends, &(1..150).map(|n| n * 97 % 5000 + 1).collect::<Vec<_>>()).await;
    check(&keeper, "s", &ends, 0).await;
    keeper.trim("s", ReadFrom::Last(50)).await.unwrap();
    check(&keeper, "s", &ends, 99).await;
    let other = keeper.message_number("s", "0000000000000007_0000000000000001".parse().unwrap());
    assert_matches!(other.await, Err(ReadError::Stale(_)));
    assert_eq!(keeper.find_message("missing", 0).await, Err(ReadError::NotFound));
}

#[tokio::test]
async fn a_late_message_is_found_as_fast_as_an_early_one() {
    let storage = Scripted::new();
    let keeper = Streamkeeper::builder().shared_storage(storage.clone()).start().await.unwrap();
    keeper.create("long", CreateRequest::json()).await.unwrap();
    let count = 1_000_000;
    for first in (0..count).step_by(5000) {
        let body = format!("{:?}", (first..first + 5000).collect::<Vec<u64>>());
        let request = streamkeeper::AppendRequest::json(body);
        keeper.append("long", request).await.unwrap();
    }
    let counter = Arc::new(AtomicU64::new(0));
    let counted = counter.clone();
    storage.script_calls(move |method| {
        if matches!(method, Method::Read(_) | Method::Async) {
            counted.fetch_add(1, Ordering::Relaxed);
        }
        CallFault::None
    });
    for number in [0, 10, count / 10, count / 2, count - 10_000] {
        counter.store(0, Ordering::Relaxed);
        storage.take_read_bytes();
        let found = keeper.find_message("long", number).await.unwrap();
        let calls = counter.load(Ordering::Relaxed);
        let bytes = storage.take_read_bytes();
        assert!(calls <= 4 && bytes <= 128 << 10, "{number}: {calls} calls, {bytes} bytes");
        let page = keeper.read_messages("long", found, 1).await.unwrap();
        assert_eq!(page.messages[0].data, number.to_string());
    }
}

#[tokio::test]
async fn many_numbers_in_one_append_share_their_reads() {
    let storage = Scripted::new();
    let keeper = Streamkeeper::builder().shared_storage(storage.clone()).start().await.unwrap();
    let body = format!("{:?}", (100_000..300_000).collect::<Vec<u64>>());
    keeper.create("bulk", CreateRequest::json().body(body)).await.unwrap();
    storage.take_read_bytes();
    let numbers = (0..200_000).step_by(50).collect();
    let found = keeper.find_messages(&name("bulk"), numbers).await.unwrap();
    assert_eq!(found.len(), 4_000);
    assert!(found.iter().all(|(number, offset)| offset.position() == 7 * number));
    let bytes = storage.take_read_bytes();
    assert!(bytes < 3 * 1_400_000, "{bytes} bytes");

    let reads = Arc::new(AtomicU64::new(0));
    let counted = reads.clone();
    storage.script_calls(move |method| {
        counted.fetch_add(u64::from(matches!(method, Method::Read(_))), Ordering::Relaxed);
        CallFault::None
    });
    let request = found.into_values().fold(EraseRequest::new(), EraseRequest::message);
    assert_eq!(keeper.erase("bulk", request).await.unwrap().messages, 4_000);
    assert!(reads.load(Ordering::Relaxed) < 200, "{reads:?} reads");
    let left = keeper.read_all("bulk").await.unwrap();
    let erased = left.iter().map(|message| message.value::<u64>().unwrap().is_none());
    assert!(erased.enumerate().all(|(number, is_erased)| is_erased == (number % 50 == 0)));
}
