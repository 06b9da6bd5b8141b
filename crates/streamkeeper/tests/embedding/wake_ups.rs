//! No wake-up is lost: one writer, many readers that wait at the tail, and several threads.

use std::pin::pin;
use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper::{ReadFrom, StreamName, Streamkeeper};
use streamkeeper_testkit::spawn;
use tokio::task::JoinSet;

use crate::kit::*;

const WAITERS: usize = 50;
const FOLLOWERS: usize = 1_000;
const MESSAGES: usize = 2_000;

/// Reads to the end of the stream by successive long-polls from its tail.
async fn read_to_the_end(keeper: Streamkeeper, s: StreamName) -> (String, usize) {
    let mut all = String::new();
    let mut pages = 0;
    let mut from = ReadFrom::Start;
    loop {
        // Longer than the test: a timeout must not hide a lost wake-up.
        let hour = Duration::from_secs(3600);
        let page = keeper.read_live(&s, from, ALL, hour).await.unwrap();
        assert!(page.closed || !page.chunks.is_empty());
        all.push_str(&texts(&page).concat());
        pages += 1;
        if page.closed {
            return (all, pages);
        }
        from = ReadFrom::At(page.next_offset);
    }
}

async fn no_wake_up_is_lost(slow: bool) {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let readers: Vec<_> =
        (0..WAITERS).map(|_| spawn(read_to_the_end(keeper.clone(), s.clone()))).collect();
    if slow {
        storage.script(|_| Fault::SLOW);
    }
    let mut expected = String::new();
    let mut appends = JoinSet::new();
    for i in 0..MESSAGES {
        let body = format!("{i};");
        expected.push_str(&body);
        if slow && i % 10 != 0 {
            // In flight concurrently, in any order.
            appends.spawn(append(&keeper, &s, message(body)));
        } else {
            keeper.append(&s, message(body)).await.unwrap();
        }
        if i % 7 == 0 {
            tokio::task::yield_now().await;
        }
    }
    while let Some(answer) = appends.join_next().await {
        answer.unwrap().unwrap();
    }
    keeper.append(&s, closing()).await.unwrap();
    let written = contents(&keeper, &s).await;
    assert_eq!(written.len(), expected.len());
    if !slow {
        assert_eq!(written, expected);
    }
    let mut pages = 0;
    for reader in readers {
        let reader = tokio::time::timeout(Duration::from_secs(60), reader).await;
        let (all, read) = reader.expect("a wake-up is lost").unwrap();
        assert_eq!(all, written);
        pages += read;
    }
    assert!(pages > 2 * WAITERS, "the readers have waited: {pages} pages");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_a_quick_storage() {
    no_wake_up_is_lost(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_a_slow_storage() {
    no_wake_up_is_lost(true).await;
}

/// Starts followers of a new stream. Each returns its text and its number of pages.
async fn followers(keeper: &Streamkeeper, s: &StreamName) -> JoinSet<(String, usize)> {
    keeper.create(s, stream()).await.unwrap();
    let mut followers = JoinSet::new();
    for _ in 0..FOLLOWERS {
        let mut follower = keeper.pages(s, ReadFrom::Start, ALL).await.unwrap();
        followers.spawn(async move {
            let mut all = String::new();
            let mut pages = 0;
            // The stream stays open and active, so only its appends wake the follower.
            while !all.ends_with('.') {
                all.push_str(&texts(&follower.next().await.unwrap().unwrap()).concat());
                pages += 1;
            }
            (all, pages)
        });
    }
    followers
}

#[tokio::test(start_paused = true)]
async fn a_writer_does_not_wait_for_each_of_many_followers() {
    let keeper = keeper(&Scripted::new()).await;
    let s = name("s");
    let followers = followers(&keeper, &s).await;
    let writer = keeper.clone();
    spawn(async move {
        for letter in "abcdefghijklmnopqrstuvwxyz.".chars() {
            writer.append(&s, message(letter.to_string())).await.unwrap();
        }
    });
    let read = tokio::time::timeout(Duration::from_secs(1), followers.join_all()).await;
    for (all, pages) in read.expect("a wake-up is lost") {
        assert_eq!(all, "abcdefghijklmnopqrstuvwxyz.");
        assert!(pages < 10, "{pages} pages");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_last_message_reaches_many_followers_beside_one_that_is_not_polled() {
    let keeper = keeper(&Scripted::new()).await;
    for round in 0..10 {
        let s = name(&round.to_string());
        let followers = followers(&keeper, &s).await;
        let mut stalled = keeper.pages(&s, ReadFrom::Now, ALL).await.unwrap();
        stalled.next().await.unwrap();
        let mut stalled = pin!(stalled.next());
        assert!(futures::poll!(stalled.as_mut()).is_pending());
        let expected = format!("{}.", "a".repeat(round * 5));
        for letter in expected.chars() {
            keeper.append(&s, message(letter.to_string())).await.unwrap();
        }
        let read = tokio::time::timeout(Duration::from_secs(30), followers.join_all()).await;
        assert!(read.expect("a wake-up is lost").iter().all(|(all, _)| *all == expected));
    }
}
