//! Two systems on one log, like the nodes of a cluster. The first serves all streams. The
//! subscription moves between them, and on the second it learns of appends late.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use streamkeeper::protocol::stream::StreamState;
use streamkeeper::protocol::subscription::{Erasure, Tail};
use streamkeeper::server::{ServerExt, SubscribedStreams, TailFeed, WakeEvent, WantedStreams};
use streamkeeper::storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError};
use streamkeeper::{StreamName, Streamkeeper};
use streamkeeper_client::transport::ServiceTransport;
use streamkeeper_client::{Client, Subscription};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_storage_log::{LogOptions, LogStorage, SimEnv};
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_embedded::{FaultyStorage, TestClock};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::SUBSCRIPTION;
use super::network::{Network, Routes};

const SHUTDOWN_TIME: Duration = Duration::from_secs(10);

pub(super) struct Site {
    pub(super) disk: SimEnv,
    clock: TestClock,
    log: Arc<LogStorage>,
    owners: Arc<Owners>,
    systems: [Streamkeeper; 2],
    routers: [Router; 2],
    /// Carries the news of streams to the second system.
    feeding: JoinHandle<()>,
}

/// The systems that may load and write the subscription. They differ during a handover.
#[derive(Default)]
struct Owners {
    loader: AtomicUsize,
    writer: AtomicUsize,
}

impl Site {
    pub(super) async fn start(disk: SimEnv, seed: u64) -> Self {
        Self::start_at(TestClock::following_tokio(1_800_000_000_000), disk, seed).await
    }

    /// Starts the next process, with the subscription on the first system.
    pub(super) async fn successor(&self, disk: SimEnv, seed: u64) -> Self {
        Self::start_at(self.clock.clone(), disk, seed).await
    }

    async fn start_at(clock: TestClock, disk: SimEnv, seed: u64) -> Self {
        let options =
            LogOptions { segment_bytes: 64 << 10, prepared_bytes: 0, ..LogOptions::default() };
        let log =
            Arc::new(LogStorage::simulate(disk.process(), Path::new("/data"), options).unwrap());
        let storage = FaultyStorage::over(log.clone());
        let mut rng = SmallRng::seed_from_u64(seed);
        storage.script_delays(move |_| [1, 5].choose(&mut rng).copied().map(Duration::from_millis));
        let owners = Arc::<Owners>::default();
        let builder = |system| {
            let part = Part { system, owners: owners.clone(), storage: storage.clone() };
            Streamkeeper::builder().storage(part).clock(clock.clone()).seed(seed + system as u64)
        };
        let first = builder(0).start().await.unwrap();
        let feed = Arc::new(first.subscriptions().feed(1));
        let remote = Arc::new(Remote { streams: first.clone(), feed: feed.clone() });
        let second = builder(1).subscribed_streams(remote).start().await.unwrap();
        let feeding = spawn(carry_news(feed, second.clone(), seed));
        let systems = [first, second];
        let open = |system| StreamService::open(system, HttpConfig::default()).routes();
        Self { disk, clock, log, owners, routers: systems.clone().map(open), systems, feeding }
    }

    pub(super) fn routes(&self) -> Routes {
        let subscription = self.routers[self.owners.loader.load(Ordering::SeqCst)].clone();
        Routes { streams: self.routers[0].clone(), subscription }
    }

    /// A client for the streams whose requests never fail.
    pub(super) fn client(&self) -> Client {
        client_of(self.routes().streams)
    }

    pub(super) fn subscription(&self) -> Subscription {
        client_of(self.routes().subscription).subscription(SUBSCRIPTION)
    }

    /// Moves the subscription to the other system. Unless that is orderly, the former owner loses
    /// its connections and its commits first, as if it had crashed.
    pub(super) async fn move_subscription(&self, is_orderly: bool, network: &Network) {
        let old = self.owners.loader.fetch_xor(1, Ordering::SeqCst);
        let new = old ^ 1;
        if !is_orderly {
            network.disconnect();
            self.owners.writer.store(new, Ordering::SeqCst);
        }
        self.systems[old].hand_over(StreamName::is_reserved).await;
        self.owners.writer.store(new, Ordering::SeqCst);
        self.systems[new].take_over(StreamName::is_reserved).await;
        network.connect(self.routes());
    }

    /// Stops in order, as after SIGTERM.
    pub(super) async fn shut_down(&self) {
        for system in self.systems.iter().rev() {
            system.shutdown(SHUTDOWN_TIME).await;
        }
        self.log.close().await;
    }

    /// Ends the tasks of a process that has lost its disk and its network.
    pub(super) fn abandon(&self) {
        self.feeding.abort();
        for system in self.systems.clone() {
            spawn(async move { system.shutdown(Duration::ZERO).await });
        }
    }
}

fn client_of(router: Router) -> Client {
    Client::builder("http://localhost").transport(ServiceTransport::new(router)).build().unwrap()
}

async fn carry_news(feed: Arc<TailFeed>, to: Streamkeeper, seed: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    loop {
        let (news, _) = feed.next(100).await;
        sleep(Duration::from_millis(*[1, 10, 500].choose(&mut rng).unwrap())).await;
        for (stream, seen) in news {
            to.subscriptions().tell(&stream, seen, None);
        }
    }
}

/// The streams of the first system, as the second sees them.
struct Remote {
    streams: Streamkeeper,
    feed: Arc<TailFeed>,
}

#[async_trait]
impl SubscribedStreams for Remote {
    async fn tails(
        &self,
        follower: u64,
        wanted: &WantedStreams,
    ) -> Result<Vec<(StreamName, Tail)>, StorageError> {
        self.feed.follow(follower, wanted);
        let page = self.streams.subscriptions().tail_page(wanted, None).await;
        Ok(page.map_err(|error| StorageError::Unavailable(error.to_string()))?.tails)
    }

    fn forget(&self, follower: u64, stream: Option<&StreamName>) {
        self.feed.forget(follower, stream);
    }

    async fn write(&self, event: &WakeEvent) -> Result<(), String> {
        self.streams.subscriptions().write(event).await
    }

    async fn erased(&self, _: &Erasure) -> Result<(), StorageError> {
        unreachable!("the second system has no streams to erase")
    }
}

/// One system's access to the log.
struct Part {
    system: usize,
    owners: Arc<Owners>,
    storage: Arc<FaultyStorage>,
}

impl Part {
    fn owns(&self, name: &StreamName, of_subscription: &AtomicUsize) -> bool {
        self.system == if name.is_reserved() { of_subscription.load(Ordering::SeqCst) } else { 0 }
    }
}

#[async_trait]
impl Storage for Part {
    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&*self.storage)
    }

    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        if !self.owns(name, &self.owners.loader) {
            return Err(StorageError::Fenced);
        }
        self.storage.load(name).await
    }

    async fn load_without_producers(
        &self,
        name: &StreamName,
    ) -> Result<Option<StreamState>, StorageError> {
        self.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.storage.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        if !self.owns(&entry.name, &self.owners.writer) {
            return Commit::ready(Err(StorageError::Fenced));
        }
        self.storage.commit(entry)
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
        let mut names = self.storage.list(prefix, after, 1000).await?;
        names.retain(|name| self.owns(name, &self.owners.loader));
        names.truncate(limit);
        Ok(names)
    }
}
