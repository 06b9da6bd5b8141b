//! A node of the cluster: takes shards over, hands them over, and keeps track of the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde_json::Value;
use streamkeeper::server::{ServerExt, TailFeed};
use streamkeeper::{StreamName, Streamkeeper};
use streamkeeper_storage_jetstream::{JetStreamStorage, shard_of};
use streamkeeper_supervisor::{ChildFailure, TaskScope};
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::membership::bucket::ClusterBucket;
use crate::membership::clock::LeaseClock;
use crate::membership::fences::Fences;
use crate::membership::state::{OwnedShard, Route, State, Steps};
use crate::peers::forwarders::Forwarders;
use crate::peers::relay::Relay;
use crate::peers::terms::Terms;
use crate::peers::unreachable::UnreachableNodes;
use crate::peers::wire::Unanswered;

/// Number of shards that are taken over or handed over concurrently. Shards whose JetStream stream
/// has no leader do not delay the others.
const MAX_CONCURRENT_MOVES: usize = 16;
/// Maximum time for which a handover waits for running requests.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before the node tries again to prove that it owns a shard.
const PROOF_PAUSE: Duration = Duration::from_millis(50);
/// Interval at which the plan is checked when no change is reported: only the passage of time can
/// change it then.
const TICK: Duration = Duration::from_millis(250);

/// Answers a question whose form only the server knows.
pub type Answerer = Box<dyn Fn(Value) -> BoxFuture<'static, Value> + Send + Sync>;

/// The shards of a node's storage.
pub(crate) struct Shards {
    pub(crate) jetstream: Arc<JetStreamStorage>,
    /// Whether the streams of each shard may be loaded.
    pub(crate) open: Vec<AtomicBool>,
}

impl Shards {
    pub(crate) fn shard_count(&self) -> u32 {
        self.open.len() as u32
    }

    pub(crate) fn shard_of(&self, name: &StreamName) -> u32 {
        shard_of(name, self.shard_count())
    }

    pub(crate) fn shards_of<'a>(
        &self,
        names: impl IntoIterator<Item = &'a StreamName>,
    ) -> BTreeSet<u32> {
        names.into_iter().map(|name| self.shard_of(name)).collect()
    }

    pub(crate) fn all_shards(&self) -> BTreeSet<u32> {
        (0..self.shard_count()).collect()
    }

    fn set_open(&self, shard: u32, open: bool) {
        self.open[shard as usize].store(open, Ordering::SeqCst);
    }

    pub(crate) fn is_open(&self, name: &StreamName) -> bool {
        self.is_shard_open(self.shard_of(name))
    }

    pub(crate) fn is_shard_open(&self, shard: u32) -> bool {
        self.open[shard as usize].load(Ordering::SeqCst)
    }
}

/// The node, for the parts of a stream system, which start before it joins its cluster.
#[derive(Clone, Default)]
pub(crate) struct JoinedNode(Arc<OnceLock<Weak<Node>>>);

impl JoinedNode {
    /// Sets the node, which joins only once.
    pub(crate) fn set(&self, node: &Arc<Node>) {
        self.0.get_or_init(|| Arc::downgrade(node));
    }

    pub(crate) fn get(&self) -> Result<Arc<Node>, Unanswered> {
        let node = self.0.get().and_then(Weak::upgrade);
        node.ok_or_else(|| Unanswered("this node is not in the cluster".to_owned()))
    }
}

/// The state that the processes and the requests of a node share.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) lease: Duration,
    pub(crate) storage: Arc<Shards>,
    pub(crate) keeper: Streamkeeper,
    pub(crate) bucket: ClusterBucket,
    /// The feeds to other nodes, by the name of the node, each with its id.
    pub(crate) feeds: Mutex<BTreeMap<String, (u64, Arc<TailFeed>)>>,
    pub(crate) relay: Relay,
    pub(crate) forwarders: Forwarders,
    pub(crate) unreachable: Mutex<UnreachableNodes>,
    /// Answers the questions of other nodes about quotas.
    pub(crate) usage: OnceLock<Answerer>,
    /// Runs the commands of operators that other nodes forward.
    pub(crate) commands: OnceLock<Answerer>,
    /// The digest of this node's quotas, once its server has announced them.
    pub(crate) quotas: Mutex<Option<String>>,
    /// The same for its API keys.
    pub(crate) keys: Mutex<Option<String>>,
    pub(crate) fences: Fences,
    state: Mutex<State>,
    clock: LeaseClock,
    /// Counts the changes of the state.
    changes: watch::Sender<u64>,
    /// The shards that this node holds. Unlike `changes`, it does not change with each heartbeat.
    held: watch::Sender<Terms>,
    /// Requests a heartbeat now.
    pub(crate) announce: Notify,
    silences: Mutex<BTreeMap<String, CancellationToken>>,
    pub(crate) tasks: TaskScope,
    /// Cancelled when the node has handed its shards over and is about to stop.
    pub(crate) leaving: CancellationToken,
}

impl Node {
    pub(crate) fn new(
        name: &str,
        url: &str,
        lease: Duration,
        storage: Arc<Shards>,
        keeper: Streamkeeper,
        bucket: ClusterBucket,
        relay: Relay,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            lease,
            fences: Fences::new(storage.shard_count()),
            storage,
            keeper,
            bucket,
            feeds: Mutex::default(),
            relay,
            forwarders: Forwarders::default(),
            unreachable: Mutex::default(),
            usage: OnceLock::new(),
            commands: OnceLock::new(),
            quotas: Mutex::default(),
            keys: Mutex::default(),
            state: Mutex::new(State::new(name, url, lease, rand::random())),
            clock: LeaseClock::default(),
            changes: watch::Sender::new(0),
            held: watch::Sender::default(),
            announce: Notify::new(),
            silences: Mutex::default(),
            tasks: TaskScope::new(|_| ()),
            leaving: CancellationToken::new(),
        })
    }

    /// Reads or changes the state. The time is that of leases, see [`LeaseClock`].
    pub(crate) fn state<T>(&self, access: impl FnOnce(&mut State, Instant) -> T) -> T {
        let mut state = self.state.lock();
        access(&mut state, self.clock.now())
    }

    /// The shards that this node certainly owns, each with its term.
    pub(crate) fn terms(&self) -> BTreeMap<u32, u64> {
        let mut terms: BTreeMap<u32, u64> = self.state(|state, now| {
            let sure = state.terms().iter().filter(|(shard, _)| state.is_sure_of(**shard, now));
            sure.map(|(shard, term)| (*shard, *term)).collect()
        });
        // The storage forgets the streams of a shard before this node's state records the loss.
        // A report for that shard would claim that its streams do not exist.
        terms.retain(|shard, _| self.storage.jetstream.owns(*shard));
        terms
    }

    /// Watches the shards that this node holds, including those that it may have lost.
    pub(crate) fn watch_terms(&self) -> watch::Receiver<Terms> {
        self.held.subscribe()
    }

    pub(crate) fn changed(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// The destination of requests for a shard; `None` if no node accepts them until `deadline`.
    pub(crate) async fn route(&self, shard: u32, deadline: Instant) -> Option<Route> {
        loop {
            let route = self.until(deadline, |state, now| state.route(shard, now)).await?;
            let is_sure = |state: &mut State, now| state.is_sure_of(shard, now);
            if matches!(route, Route::There(_)) || self.state(is_sure) {
                return Some(route);
            }
            // The other nodes consider this node dead, or did so. The log of the shard shows the
            // owner, even while the servers elect a leader for the heartbeats.
            match timeout_at(deadline, self.prove(shard)).await {
                Ok(true) => return Some(route),
                Ok(false) if Instant::now() < deadline => drop(route),
                _ => return None,
            }
            sleep(PROOF_PAUSE).await;
        }
    }

    /// Checks in the log of a shard that this node owns it now.
    pub(crate) async fn prove(&self, shard: u32) -> bool {
        let asked = self.clock.now();
        let is_proved = self.storage.jetstream.prove(shard).await.is_ok();
        if is_proved && self.state(|state, now| state.proved(shard, asked, now)) {
            self.changed();
        }
        is_proved
    }

    /// The process that checks the ownership of shards after a time without heartbeats: another
    /// node may have owned and released a shard during that time.
    pub(crate) async fn prove_doubtful(self: Arc<Self>) -> Result<(), ChildFailure> {
        loop {
            let doubtful =
                self.until(Instant::now() + self.lease, |state, now| state.doubtful_shards(now));
            let Some(shards) = doubtful.await else { continue };
            // A shard whose JetStream stream has no leader delays the others only briefly.
            let proofs = join_all(shards.into_iter().map(|shard| self.prove(shard)));
            let _ = timeout(self.lease, proofs).await;
            sleep(PROOF_PAUSE).await;
        }
    }

    /// Waits until `ask` returns a value for the state, at most until `deadline`.
    pub(crate) async fn until<T>(
        &self,
        deadline: Instant,
        mut ask: impl FnMut(&mut State, Instant) -> Option<T>,
    ) -> Option<T> {
        let mut changes = self.changes.subscribe();
        loop {
            changes.mark_unchanged();
            if let Some(answer) = self.state(&mut ask) {
                return Some(answer);
            }
            if Instant::now() >= deadline {
                return None;
            }
            // The passage of time alone can make a node count as dead.
            let _ = timeout_at(deadline.min(Instant::now() + TICK), changes.changed()).await;
        }
    }

    /// A token that is cancelled when a live node is considered dead.
    pub(crate) fn silence(&self, node: &str) -> CancellationToken {
        self.silences.lock().entry(node.to_owned()).or_default().clone()
    }

    /// The process that detects silent nodes.
    pub(crate) async fn detect_silent_nodes(self: Arc<Self>) -> Result<(), ChildFailure> {
        let mut before = BTreeSet::new();
        loop {
            sleep(TICK).await;
            let live: BTreeSet<String> = self.state(|state, now| {
                state.roster.live(now).map(|(node, _)| node.to_owned()).collect()
            });
            before.difference(&live).for_each(|node| tracing::info!(node, "node left or failed"));
            live.difference(&before).for_each(|node| tracing::info!(node, "node joined"));
            self.feeds.lock().retain(|node, _| live.contains(node));
            self.silences.lock().retain(|node, silence| {
                let lives = live.contains(node);
                if !lives {
                    silence.cancel();
                }
                lives
            });
            before = live;
        }
    }

    /// The process that moves shards according to the plan.
    pub(crate) async fn move_shards(self: Arc<Self>) -> Result<(), ChildFailure> {
        let mut changes = self.changes.subscribe();
        let mut lost_shards = self.storage.jetstream.lost();
        let mut running = FuturesUnordered::new();
        loop {
            changes.mark_unchanged();
            if !self.state(|state, now| state.is_valid(now)) {
                // The other nodes do not forward the requests that would renew TTLs here.
                self.keeper.note_outage();
            }
            let Steps { hand_over, take_over, lost } =
                self.state(|state, now| state.steps(self.storage.shard_count(), now));
            lost.into_iter().for_each(|shard| self.lost(shard));
            let steps = hand_over.into_iter().map(|shard| (shard, false));
            let steps = steps.chain(take_over.into_iter().map(|shard| (shard, true)));
            for (shard, take) in steps.take(MAX_CONCURRENT_MOVES.saturating_sub(running.len())) {
                running.push(self.step(shard, take, BusyGuard::new(&self, shard)));
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(()) = running.next() => {}
                shard = lost_shards.recv() => self.check_lost(shard),
                () = sleep(TICK) => {}
            }
        }
    }

    async fn step(self: &Arc<Self>, shard: u32, take: bool, _busy: BusyGuard) {
        if take { self.take_over(shard).await } else { self.hand_over(shard).await }
    }

    async fn take_over(self: &Arc<Self>, shard: u32) {
        // Live appends may remain from a term that has ended with a handover.
        self.fences.close(shard);
        let term = match self.storage.jetstream.acquire(shard, &self.name).await {
            Ok(term) => term.0,
            Err(error) => return tracing::warn!(shard, %error, "cannot take over a shard"),
        };
        self.keeper.expect_take_over();
        self.storage.set_open(shard, true);
        self.fences.open(shard, term);
        self.set_owned(shard, Some(OwnedShard { term, requests: Arc::default() }));
        tracing::info!(shard, term, "took over a shard");
        let keeper = self.keeper.clone();
        let its = self.streams_of(shard);
        self.tasks.spawn("shard_scan", async move { keeper.take_over(its).await });
    }

    /// Hands a shard over: blocks new requests, waits for running ones, and stops its streams.
    async fn hand_over(self: &Arc<Self>, shard: u32) {
        let Some(owned) = self.state(|state, _| state.owned.get(&shard).cloned()) else { return };
        let closed = timeout(REQUESTS_TIMEOUT, owned.requests.write()).await;
        if closed.is_err() {
            tracing::warn!(shard, "handing over a shard before all its requests have finished");
            self.fences.close(shard);
        }
        self.close_shard(shard).await;
        self.storage.jetstream.release(shard).await;
        self.set_owned(shard, None);
        tracing::info!(shard, "handed over a shard");
    }

    fn check_lost(self: &Arc<Self>, shard: Result<u32, broadcast::error::RecvError>) {
        match shard {
            Ok(shard) if !self.storage.jetstream.owns(shard) => self.lost(shard),
            _ => {}
        }
    }

    /// Handles the loss of a shard to another node. Its streams on this node answer the requests
    /// whose outcome is known, and stop.
    pub(crate) fn lost(self: &Arc<Self>, shard: u32) {
        // A running handover releases the shard anyway.
        let is_held =
            |state: &mut State, _| state.owned.contains_key(&shard) && !state.busy.contains(&shard);
        if !self.state(is_held) {
            return;
        }
        let busy = BusyGuard::new(self, shard);
        self.fences.close(shard);
        self.set_owned(shard, None);
        tracing::warn!(shard, "lost a shard to another node");
        let node = self.clone();
        self.tasks.spawn("shard_lost", async move {
            node.close_shard(shard).await;
            node.storage.jetstream.release(shard).await;
            drop(busy);
            node.changed();
        });
    }

    async fn close_shard(&self, shard: u32) {
        self.storage.set_open(shard, false);
        self.keeper.hand_over(self.streams_of(shard)).await;
    }

    fn set_owned(&self, shard: u32, owned: Option<OwnedShard>) {
        self.state(|state, now| {
            state.set_owned(shard, owned, now);
            self.held.send_replace(state.terms().clone());
        });
        self.announce.notify_one();
        self.changed();
    }

    fn streams_of(&self, shard: u32) -> impl Fn(&StreamName) -> bool + Send + Sync + 'static {
        let storage = self.storage.clone();
        move |name| storage.shard_of(name) == shard
    }

    /// Hands all shards over, if there are other nodes to take them.
    pub(crate) async fn leave(&self, deadline: Instant) {
        self.state(|state, now| state.set_leaving(now));
        self.announce.notify_one();
        self.changed();
        let count = self.storage.shard_count();
        let done = |state: &mut State, now| {
            let no_successor =
                || state.roster.plan(count, now).iter().all(|(wanted, _)| wanted.is_none());
            (state.owned.is_empty() || no_successor()).then_some(())
        };
        if self.until(deadline, done).await.is_none() {
            tracing::warn!("timeout before all shards were handed over");
        }
    }
}

/// While it exists, no other step is started for the shard.
struct BusyGuard {
    node: Arc<Node>,
    shard: u32,
}

impl BusyGuard {
    fn new(node: &Arc<Node>, shard: u32) -> Self {
        node.state(|state, _| state.busy.insert(shard));
        Self { node: node.clone(), shard }
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.node.state(|state, _| state.busy.remove(&self.shard));
    }
}
