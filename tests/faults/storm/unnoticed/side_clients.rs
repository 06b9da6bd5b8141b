//! Clients of forks, retention and subscriptions, which run beside the writers.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper::{AppendRequest, CreateRequest, ForkFrom, ReadFrom, Retention, StreamName};
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Request, Subscription, eventually};
use tokio::time::sleep;

use super::system::{Lines, ServedSystem};
use crate::storm::kit::name;

/// Forks the streams in turn under one name, and deletes each fork again. Returns their number.
pub(super) async fn fork_and_delete(system: Arc<ServedSystem>, sources: Vec<StreamName>) -> usize {
    let keeper = &system.keeper;
    let mut count = 0;
    while !system.is_stopped() {
        let source = sources[count % sources.len()].clone();
        // Near the beginning, so that reading the fork stays cheap.
        let offset = Some(keeper.read(&source, ReadFrom::Start, 64).await.unwrap().next_offset);
        let fork = Some(ForkFrom { source, offset, sub_offset: 0 });
        let created = keeper.create("fork", CreateRequest { fork, ..Default::default() }).await;
        assert!(created.unwrap().fresh);
        keeper.append("fork", AppendRequest::text("own")).await.unwrap();
        let mut messages = keeper.read_all("fork").await.unwrap();
        assert_eq!(messages.pop().unwrap().data, "own");
        let mut inherited = Lines::default();
        messages.iter().for_each(|message| inherited.add(&message.data));
        keeper.delete("fork").await.unwrap();
        assert_eq!(keeper.exists("fork").await, Ok(false));
        count += 1;
        sleep(Duration::from_millis(5)).await;
    }
    count
}

/// Appends to a stream with a retention policy, and trims it too. The pauses let it become dormant.
pub(super) async fn append_and_trim(system: Arc<ServedSystem>) {
    let keeper = &system.keeper;
    let name = name("retained");
    let retention = Retention { max_messages: NonZeroU64::new(3), ..Default::default() };
    let request = CreateRequest { retention: Some(retention), ..CreateRequest::text() };
    keeper.create(&name, request).await.unwrap();
    let mut count = 0;
    while !system.is_stopped() || count < 10 {
        let appended = keeper.append(&name, AppendRequest::text("x")).await.unwrap();
        count += 1;
        assert_eq!(appended.next_offset.position(), count);
        if count % 7 == 0 {
            let trimmed = keeper.trim(&name, ReadFrom::Now).await.unwrap();
            assert_eq!(trimmed.earliest_offset, appended.next_offset);
            sleep(Duration::from_millis(30)).await;
        }
    }
    while keeper.metadata(&name).await.unwrap().bytes > 3 {
        // Retention drops the old messages. The caller limits this wait.
        sleep(Duration::from_millis(10)).await;
    }
}

/// Checks that the subscription was woken and knows the tail of each stream, and that no deleted
/// fork has left a reference.
pub(super) async fn check_subscription(
    system: &ServedSystem,
    subscription: &Subscription,
    names: &[StreamName],
) {
    eventually("a wake event", async || !subscription.wakes().await.is_empty()).await;
    eventually("the subscription is running", async || {
        subscription.send(&Request::new("GET", &subscription.path)).await.status == 200
    })
    .await;
    let claimed = body(&subscription.claim("worker").await.expect(200));
    for name in names {
        let streams = claimed["streams"].as_array().unwrap();
        let link = streams.iter().find(|link| link["path"] == name.as_str()).expect("a link");
        let tail = system.keeper.metadata(name).await.unwrap().next_offset;
        assert_eq!(link["tail_offset"], tail.to_string(), "{name}");
        let has_no_fork = async || system.keeper.metadata(name).await.unwrap().fork_count == 0;
        eventually("the forks are released", has_no_fork).await;
    }
}
