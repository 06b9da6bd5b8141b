//! Two systems on one storage, each with a part of the streams: subscriptions of one follow streams
//! of the other, and are handed over.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use streamkeeper::protocol::stream::StreamState;
use streamkeeper::protocol::subscription::{ClaimRequest, Erasure, GrantedHold, Tail, WorkRequest};
use streamkeeper::server::{ServerExt, SubscribedStreams, TailFeed, WakeEvent, WantedStreams};
use streamkeeper::storage::{Chunk, Commit, Entry, Eraser, Range, Run, Storage, StorageError};
use streamkeeper::{
    AppendRequest, ClaimError, CreateRequest, DeleteSubscriptionError, MemoryStorage, ReadFrom,
    StreamName, Streamkeeper, SubscriptionError, Unavailable,
};
use streamkeeper_testkit::spawn;
use streamkeeper_testkit::until;
use tokio::time::sleep;

use crate::subscriptions::kit::{TIMEOUT, acks, config, json, name, subscription};

/// The assignment of streams to the two systems. Streams whose names end with `1` belong to the
/// second one, as does the wake stream.
#[derive(Default)]
struct Split {
    /// The systems that load subscriptions and that write them.
    loaded: AtomicUsize,
    written: AtomicUsize,
    /// Whether the feeds drop their news.
    loses_news: AtomicBool,
}

impl Split {
    fn owner(&self, name: &StreamName, subscriptions: &AtomicUsize) -> usize {
        if name.is_reserved() {
            subscriptions.load(Ordering::SeqCst)
        } else {
            usize::from(name.as_str().ends_with('1') || name.as_str() == "wakes")
        }
    }

    fn loads(&self, name: &StreamName) -> usize {
        self.owner(name, &self.loaded)
    }
}

/// One system's access to the storage.
struct Part {
    system: usize,
    split: Arc<Split>,
    storage: Arc<MemoryStorage>,
}

#[async_trait]
impl Storage for Part {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        if self.split.loads(name) == self.system {
            self.storage.load(name).await
        } else {
            Err(StorageError::Fenced)
        }
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.storage.run(name)
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        self.storage.eraser()
    }

    fn commit(&self, entry: Entry) -> Commit {
        if self.split.owner(&entry.name, &self.split.written) == self.system {
            self.storage.commit(entry)
        } else {
            Commit::ready(Err(StorageError::Fenced))
        }
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.storage.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        let mut names = self.storage.list(prefix, after, 10_000).await?;
        names.retain(|name| self.split.loads(name) == self.system);
        names.truncate(limit);
        Ok(names)
    }
}

/// The requests of one system to the other.
struct Both {
    system: usize,
    split: Arc<Split>,
    systems: Arc<OnceLock<[Streamkeeper; 2]>>,
    feed: OnceLock<Arc<TailFeed>>,
}

impl Both {
    fn feed(&self, systems: &[Streamkeeper; 2]) -> &TailFeed {
        self.feed.get_or_init(|| {
            let feed = Arc::new(systems[1 - self.system].subscriptions().feed(7));
            let source = feed.clone();
            let split = self.split.clone();
            let subscriptions = systems[self.system].subscriptions();
            spawn(async move {
                loop {
                    let (news, trace) = source.next(1).await;
                    if split.loses_news.load(Ordering::SeqCst) {
                        continue;
                    }
                    for (stream, seen) in news {
                        subscriptions.tell(&stream, seen, trace.as_ref());
                    }
                }
            });
            feed
        })
    }
}

#[async_trait]
impl SubscribedStreams for Both {
    async fn tails(
        &self,
        follower: u64,
        wanted: &WantedStreams,
    ) -> Result<Vec<(StreamName, Tail)>, StorageError> {
        let systems = self.systems.get().expect("both have started");
        self.feed(systems).follow(follower, wanted);
        let mut tails = Vec::new();
        for (at, system) in systems.iter().enumerate() {
            let streams = wanted.streams.iter().filter(|name| self.split.loads(name) == at);
            let wanted = WantedStreams {
                pattern: wanted.pattern.clone(),
                streams: streams.cloned().collect(),
            };
            let page = system.subscriptions().tail_page(&wanted, None).await;
            let page = page.map_err(|error| StorageError::Unavailable(error.to_string()))?;
            assert_eq!(page.next, None);
            tails.extend(page.tails);
        }
        Ok(tails)
    }

    fn forget(&self, follower: u64, stream: Option<&StreamName>) {
        if let Some(feed) = self.feed.get() {
            feed.forget(follower, stream);
        }
    }

    async fn write(&self, event: &WakeEvent) -> Result<(), String> {
        let systems = self.systems.get().expect("both have started");
        systems[self.split.loads(&event.wake_stream)].subscriptions().write(event).await
    }

    async fn erased(&self, erasure: &Erasure) -> Result<(), StorageError> {
        for system in self.systems.get().expect("both have started") {
            let told = system.subscriptions().erased_here(erasure).await;
            told.map_err(|error| StorageError::Unavailable(error.to_string()))?;
        }
        Ok(())
    }
}

/// Starts both systems, with a wake stream and a subscription `s` on the first one.
async fn two() -> (Arc<Split>, [Streamkeeper; 2]) {
    let split = Arc::<Split>::default();
    let storage = Arc::new(MemoryStorage::new());
    let systems = Arc::<OnceLock<_>>::default();
    let start = async |system| {
        let part = Part { system, split: split.clone(), storage: storage.clone() };
        let split = split.clone();
        let systems = systems.clone();
        let both = Both { system, split, systems, feed: OnceLock::new() };
        let builder = Streamkeeper::builder().storage(part).subscribed_streams(Arc::new(both));
        builder.start().await.expect("a system")
    };
    let both = [start(0).await, start(1).await];
    systems.set(both.clone()).expect("once");
    create(&both[1], "wakes").await;
    create(&both[0], "e/0").await;
    create(&both[1], "e/1").await;
    append(&both[1], "e/1").await;
    let pull_wake =
        r#"{"type":"pull-wake","pattern":"e/*","streams":["x/1"],"wake_stream":"wakes"}"#;
    let subscriptions = both[0].subscriptions();
    subscriptions.create(&subscription("s"), config(pull_wake), None).await.expect("subscribed");
    (split, both)
}

async fn create(keeper: &Streamkeeper, stream: &str) {
    let request = CreateRequest { content_type: Some(json()), ..Default::default() };
    keeper.create(name(stream), request).await.expect("created");
}

async fn append(keeper: &Streamkeeper, stream: &str) -> u64 {
    let request =
        AppendRequest { content_type: Some(json()), body: "1".into(), ..Default::default() };
    keeper.append(name(stream), request).await.expect("appended").next_offset.position()
}

/// Waits until the wake stream has `count` messages.
async fn wakes(keeper: &Streamkeeper, count: usize) {
    until(TIMEOUT, "wake events", async || {
        let page = keeper.read_messages("wakes", ReadFrom::Start, 1 << 20).await.expect("wakes");
        (page.messages.len() >= count).then_some(())
    })
    .await;
}

/// Returns all holds of a worker that asks for so many.
async fn take(keeper: &Streamkeeper, capacity: usize) -> Vec<GrantedHold> {
    let request = WorkRequest { worker: "w".into(), capacity, ..WorkRequest::default() };
    let response = keeper.subscriptions().work(&subscription("s"), request).await;
    response.expect("answered").expect("not replaced").granted
}

#[tokio::test(start_paused = true)]
async fn removed_data_is_reported_whether_or_not_its_news_is_lost() {
    for loses_news in [false, true] {
        let (split, [here, there]) = two().await;
        split.loses_news.store(loses_news, Ordering::SeqCst);
        let end = append(&there, "e/1").await;
        there.delete("e/1").await.unwrap();
        sleep(Duration::from_secs(1)).await;
        here.subscriptions().look_again();
        let [notice] = &take(&here, 9).await[..] else { panic!("one notice") };
        let known_end = if loses_news { notice.offset.position() } else { end };
        assert_eq!((notice.offset.position(), notice.removed.unwrap().position()), (2, known_end));
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_ends_a_hold_on_the_other_system_before_the_news_of_the_deletion() {
    let (split, [here, there]) = two().await;
    append(&there, "e/1").await;
    wakes(&there, 1).await;
    assert_eq!(take(&here, 1).await.len(), 1);
    split.loses_news.store(true, Ordering::SeqCst);
    there.erase_deleted("e/1").await.unwrap();
    assert_eq!(take(&here, 0).await.len(), 1, "the stream exists");
    there.delete("e/1").await.unwrap();
    there.erase_deleted("e/1").await.unwrap();
    assert_eq!(take(&here, 0).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_finds_pending_work_whose_news_is_lost() {
    let (split, [here, there]) = two().await;
    split.loses_news.store(true, Ordering::SeqCst);
    append(&there, "e/1").await;
    let s = subscription("s");
    assert!(here.subscriptions().backlog(&s).await.expect("a backlog").is_empty());
    let refused = here.subscriptions().delete_if_idle(&s).await;
    assert_matches!(refused, Err(DeleteSubscriptionError::Pending(backlog)) if backlog.streams == 1);
    wakes(&there, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_is_not_idle_with_work_whose_news_is_lost() {
    for has_work in [false, true] {
        let (split, [here, there]) = two().await;
        split.loses_news.store(true, Ordering::SeqCst);
        if has_work {
            append(&there, "e/1").await;
        }
        let poll = async || {
            let request = WorkRequest { worker: "w".into(), capacity: 1, ..WorkRequest::default() };
            let response = here.subscriptions().work(&subscription("s"), request).await;
            let response = response.unwrap().unwrap();
            (response.is_idle, response.granted.len())
        };
        assert_eq!(poll().await, (false, 0), "a first request causes no lookup");
        assert_eq!(poll().await, (!has_work, usize::from(has_work)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_follows_streams_of_the_other_system() {
    let (_, [here, there]) = two().await;
    let s = subscription("s");
    let subscriptions = here.subscriptions();
    let worker = || ClaimRequest { worker: "w".into() };
    let nothing = subscriptions.claim(&s, worker()).await;
    assert_matches!(nothing, Err(ClaimError::Rejected(_)), "it begins at the ends: {nothing:?}");
    let mut count = 0;
    for (keeper, stream) in [(&there, "e/1"), (&here, "e/0"), (&there, "x/1"), (&there, "e/11")] {
        if !keeper.exists(name(stream)).await.unwrap() {
            create(keeper, stream).await;
        }
        let tail = append(keeper, stream).await;
        count += 1;
        wakes(&there, count).await;
        let claimed = subscriptions.claim(&s, worker()).await.unwrap();
        let pending: Vec<_> = claimed.streams.iter().filter(|stream| stream.has_pending).collect();
        assert_eq!((pending.len(), pending[0].path.as_str(), pending[0].tail), (1, stream, tail));
        assert!(
            !subscriptions.ack(&s, &claimed.token, acks(&claimed, true)).await.unwrap().next_wake
        );
    }
    there.delete(name("e/11")).await.unwrap();
    subscriptions.remove_stream(&s, &name("x/1")).await.unwrap();
    until(TIMEOUT, "links of what is gone end", async || {
        let links = subscriptions.get(&s).await.unwrap().links;
        let links: Vec<_> = links.iter().map(|link| link.path.as_str()).collect();
        (links == ["e/0", "e/1"]).then_some(())
    })
    .await;
    // The next check finds changes whose notifications were lost.
    subscriptions.look_again();
    append(&there, "e/1").await;
    wakes(&there, count + 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_moves_with_its_claim_and_its_news() {
    let (split, [here, there]) = two().await;
    let s = subscription("s");
    append(&there, "e/1").await;
    wakes(&there, 1).await;
    let claimed =
        here.subscriptions().claim(&s, ClaimRequest { worker: "w".into() }).await.unwrap();
    split.loaded.store(1, Ordering::SeqCst);
    here.hand_over(StreamName::is_reserved).await;
    split.written.store(1, Ordering::SeqCst);
    append(&here, "e/0").await;
    let elsewhere = SubscriptionError::Unavailable(Unavailable::Storage(StorageError::Fenced));
    assert_eq!(here.subscriptions().get(&s).await.unwrap_err(), elsewhere);

    there.take_over(StreamName::is_reserved).await;
    let subscriptions = there.subscriptions();
    let acked = subscriptions.ack(&s, &claimed.token, acks(&claimed, true)).await.unwrap();
    assert!(acked.next_wake, "what came in between is not lost");
    wakes(&there, 2).await;
    append(&here, "e/0").await;
    let claimed = subscriptions.claim(&s, ClaimRequest { worker: "v".into() }).await.unwrap();
    assert_eq!((claimed.generation, claimed.streams[0].path.as_str()), (2, "e/0"));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_another_system_has_taken_over_does_nothing_more() {
    let (split, [here, there]) = two().await;
    split.loaded.store(1, Ordering::SeqCst);
    split.written.store(1, Ordering::SeqCst);
    there.take_over(StreamName::is_reserved).await;
    // Both systems are notified, and one of them may write a wake event.
    append(&there, "e/1").await;
    wakes(&there, 1).await;
    let s = subscription("s");
    until(TIMEOUT, "the former owner ends it", async || {
        let elsewhere = SubscriptionError::Unavailable(Unavailable::Storage(StorageError::Fenced));
        (here.subscriptions().get(&s).await == Err(elsewhere)).then_some(())
    })
    .await;
    tokio::time::sleep(TIMEOUT).await;
    assert_eq!(there.subscriptions().get(&s).await.unwrap().links.len(), 3);
    let page = there.read_messages("wakes", ReadFrom::Start, 1 << 20).await.unwrap();
    assert_eq!(page.messages.len(), 1);
}
