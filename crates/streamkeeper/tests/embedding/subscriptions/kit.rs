//! Shared by all tests: a system on a storage that outlives it, a clock, and short helpers.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use streamkeeper::MemoryStorage;
use streamkeeper::protocol::stream::{
    Expiry, Record, Retention, StreamConfig, StreamId, StreamState,
};
use streamkeeper::protocol::subscription::{
    Ack, AckRequest, Acknowledged, ClaimRequest, Claimed, Description, ReleaseRequest,
    SubscriptionConfig, SubscriptionId,
};
use streamkeeper::storage::{Entry, Storage, StorageError};
use streamkeeper::{
    AckError, AppendRequest, ClaimError, ContentType, CreateRequest, Offset, ReadFrom, SteadyClock,
    StreamName, Streamkeeper, SystemConfig, Timestamp, TokenError, TokenScope, TraceContext,
    WebhookOutcome, Webhooks,
};
use streamkeeper_testkit::until;
use streamkeeper_testkit_embedded::faulty::Fault;
use streamkeeper_testkit_embedded::{FaultyStorage, TestClock};
use tokio::sync::Notify;
use uuid::Uuid;

/// The initial time of the machine's clock.
const BEGIN: i64 = 1_700_000_000_000;

/// The lease time in these tests.
pub(crate) const LEASE: Duration = Duration::from_secs(10);

/// The deadline of all waits, in tokio's paused time.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(600);

/// The prefix of URLs that never respond.
pub(crate) const HANGING: &str = "https://hangs.";

/// The paths of URLs that never respond, and that always fail.
pub(crate) const HANGING_ROUTE: &str = "/hangs";
pub(crate) const REFUSING_ROUTE: &str = "/refuses";

/// Webhooks with configurable outcomes, which record their calls.
#[derive(Default)]
pub(crate) struct Receiver {
    outcomes: Mutex<VecDeque<WebhookOutcome>>,
    calls: Mutex<Vec<Value>>,
    called: Notify,
    /// Calls do not return while this is set.
    pub(crate) hanging: AtomicBool,
    pub(crate) at_once: AtomicUsize,
    pub(crate) most_at_once: AtomicUsize,
    tokens: Mutex<HashMap<String, TokenScope>>,
}

struct Calling<'a>(&'a AtomicUsize);

impl Drop for Calling<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[async_trait]
impl Webhooks for Receiver {
    fn check_url(&self, url: &str) -> Result<(), String> {
        url.starts_with("https://").ok_or_else(|| "https only".into())
    }

    async fn deliver(&self, url: &str, body: Bytes, _: Option<&TraceContext>) -> WebhookOutcome {
        let now = self.at_once.fetch_add(1, Ordering::SeqCst) + 1;
        self.most_at_once.fetch_max(now, Ordering::SeqCst);
        let _calling = Calling(&self.at_once);
        self.calls.lock().push(serde_json::from_slice(&body).expect("JSON"));
        self.called.notify_waiters();
        if url.ends_with(REFUSING_ROUTE) {
            return WebhookOutcome::Failed("404".into());
        }
        if url.ends_with(HANGING_ROUTE) {
            std::future::pending::<()>().await;
        }
        while self.hanging.load(Ordering::SeqCst) || url.starts_with(HANGING) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.outcomes.lock().pop_front().unwrap_or(WebhookOutcome::Accepted)
    }

    fn issue_token(&self, scope: &TokenScope, _: Timestamp) -> String {
        let token = format!("{scope:?}");
        self.tokens.lock().insert(token.clone(), scope.clone());
        token
    }

    fn verify_token(&self, token: &str, _: Timestamp) -> Result<TokenScope, TokenError> {
        if token == "expired" {
            return Err(TokenError::Expired);
        }
        self.tokens.lock().get(token).cloned().ok_or(TokenError::Invalid)
    }

    fn kid(&self) -> String {
        "ds_test".into()
    }

    fn jwks(&self) -> String {
        "{}".into()
    }
}

impl Receiver {
    pub(crate) fn answer(&self, outcome: WebhookOutcome) {
        self.outcomes.lock().push_back(outcome);
    }

    pub(crate) fn calls(&self) -> Vec<Value> {
        self.calls.lock().clone()
    }

    /// Waits for the call with this number, from zero, and returns it.
    pub(crate) async fn call(&self, number: usize) -> Value {
        let call = async {
            loop {
                let called = self.called.notified();
                if let Some(call) = self.calls.lock().get(number) {
                    return call.clone();
                }
                called.await;
            }
        };
        tokio::time::timeout(TIMEOUT, call).await.expect("the webhook is called")
    }
}

/// A system with its storage and its webhooks.
pub(crate) struct SubscriptionSystem {
    storage: Arc<MemoryStorage>,
    clock: TestClock,
    limits: SystemConfig,
    pub(crate) receiver: Option<Arc<Receiver>>,
    pub(crate) lifeline: Arc<FaultyStorage>,
    pub(crate) keeper: Streamkeeper,
}

impl SubscriptionSystem {
    /// Creates a system without webhooks, with a wake stream `wakes`.
    pub(crate) async fn new() -> Self {
        let system = Self::begin(None, SystemConfig::default()).await;
        system.create("wakes", "").await;
        system
    }

    pub(crate) async fn with_webhooks(limits: SystemConfig) -> Self {
        Self::begin(Some(Arc::default()), limits).await
    }

    async fn begin(receiver: Option<Arc<Receiver>>, limits: SystemConfig) -> Self {
        let storage = Arc::new(MemoryStorage::new());
        let clock = TestClock::following_tokio(BEGIN);
        let (lifeline, keeper) = start(&storage, clock.clone(), limits, receiver.clone()).await;
        Self { storage, clock, limits, receiver, lifeline, keeper }
    }

    /// Sets the machine's clock to `millis` milliseconds after its initial time; negative values
    /// are earlier.
    pub(crate) fn jump(&self, millis: i64) {
        self.clock.set(BEGIN + millis);
    }

    /// Kills the system and starts another one on its storage.
    pub(crate) async fn kill(&mut self) {
        self.lifeline.cut();
        let (lifeline, keeper) =
            start(&self.storage, self.clock.clone(), self.limits, self.receiver.clone()).await;
        let killed = std::mem::replace(&mut self.keeper, keeper);
        self.lifeline = lifeline;
        killed.shutdown(Duration::ZERO).await;
    }

    /// Shuts the system down and starts another one.
    pub(crate) async fn restart(&mut self) {
        assert!(self.keeper.shutdown(Duration::from_secs(5)).await.is_clean());
        let (lifeline, keeper) =
            start(&self.storage, self.clock.clone(), self.limits, self.receiver.clone()).await;
        (self.lifeline, self.keeper) = (lifeline, keeper);
    }

    pub(crate) fn receiver(&self) -> &Receiver {
        self.receiver.as_ref().expect("webhooks")
    }

    /// Stores empty streams `NAME/0`, `NAME/1` and so on directly.
    pub(crate) async fn crowd(&self, name: &str, count: usize) {
        self.crowd_with(name, count, b"[]").await;
    }

    /// Like [`crowd`](Self::crowd), with this content in each stream.
    pub(crate) async fn crowd_with(&self, name: &str, count: usize, content: &[u8]) {
        let batch = streamkeeper::protocol::json::frame(content).expect("JSON");
        for index in 0..count {
            // Crowds of different sizes have different ids.
            let id = StreamId::new(Uuid::from_u64_pair(count as u64, index as u64));
            let record = Record::Created {
                id,
                config: StreamConfig {
                    content_type: json(),
                    expiry: Expiry::Never,
                    retention: Retention::default(),
                    size_limit: None,
                    folded: false,
                },
                origin: None,
                batch: batch.clone(),
                closed: false,
                at: Timestamp::from_millis(BEGIN),
            };
            let name = self::name(&format!("{name}/{index}"));
            self.storage.commit(Entry { name, id, follows: 0, record }).await.expect("stored");
        }
    }

    /// Returns the stored state of a subscription.
    pub(crate) async fn stored(&self, id: &str) -> Option<StreamState> {
        self.storage.load(&subscription(id).stream_name()).await.expect("memory")
    }

    pub(crate) async fn create(&self, stream: &str, body: &str) {
        let body = Bytes::copy_from_slice(body.as_bytes());
        let request = CreateRequest { content_type: Some(json()), body, ..Default::default() };
        self.keeper.create(name(stream), request).await.expect("created");
    }

    pub(crate) async fn append(&self, stream: &str) -> u64 {
        let body = Bytes::from_static(b"1");
        let request = AppendRequest { content_type: Some(json()), body, ..Default::default() };
        let appended = self.keeper.append(name(stream), request).await.expect("appended");
        appended.next_offset.position()
    }

    pub(crate) async fn delete(&self, stream: &str) {
        self.keeper.delete(name(stream)).await.expect("deleted");
    }

    /// Creates a pull-wake subscription for `e/*`.
    pub(crate) async fn subscribe(&self, id: &str) -> Description {
        let config =
            r#"{"type":"pull-wake","pattern":"e/*","wake_stream":"wakes","lease_ttl_ms":10000}"#;
        self.subscribe_as(id, config).await
    }

    /// Creates a webhook subscription for `e/*`.
    pub(crate) async fn hook(&self, id: &str) -> Description {
        let config = r#"{"type":"webhook","pattern":"e/*","webhook":{"url":"https://worker/"},
            "lease_ttl_ms":10000}"#;
        self.subscribe_as(id, config).await
    }

    pub(crate) async fn subscribe_as(&self, id: &str, json: &str) -> Description {
        let subscriptions = self.keeper.subscriptions();
        let url = Some("http://here/callback".to_owned());
        let created = subscriptions.create(&subscription(id), config(json), url).await;
        created.expect("subscribed").description
    }

    pub(crate) async fn claim(&self, id: &str, worker: &str) -> Result<Claimed, ClaimError> {
        let request = ClaimRequest { worker: worker.into() };
        self.keeper.subscriptions().claim(&subscription(id), request).await
    }

    /// Acks everything that was claimed.
    pub(crate) async fn ack(
        &self,
        id: &str,
        claimed: &Claimed,
        done: bool,
    ) -> Result<Acknowledged, AckError> {
        let request = acks(claimed, done);
        self.keeper.subscriptions().ack(&subscription(id), &claimed.token, request).await
    }

    pub(crate) async fn release(&self, id: &str, claimed: &Claimed) -> Result<(), AckError> {
        let wake_id = claimed.wake_id.clone();
        let generation = claimed.generation;
        let request = ReleaseRequest { wake_id, generation };
        self.keeper.subscriptions().release(&subscription(id), &claimed.token, request).await
    }

    pub(crate) async fn get(&self, id: &str) -> Description {
        self.keeper.subscriptions().get(&subscription(id)).await.expect("it exists")
    }

    /// Returns the cursors of a subscription as positions.
    pub(crate) async fn cursors(&self, id: &str) -> Vec<(String, u64)> {
        let links = self.get(id).await.links;
        links.iter().map(|l| (l.path.to_string(), l.acked_offset.position())).collect()
    }

    /// Refuses the next `count` writes of subscriptions.
    pub(crate) fn refuse_subscriptions(&self, count: usize) {
        let mut left = count;
        self.lifeline.script(move |entry| {
            if left == 0 || !entry.name.is_reserved() {
                return Fault::None;
            }
            left -= 1;
            Fault::Refuse(StorageError::Unavailable("injected".into()))
        });
    }

    /// Simulates a full disk for all writes of subscriptions, or ends this.
    pub(crate) fn full(&self, full: bool) {
        self.lifeline.script(move |entry| {
            if full && entry.name.is_reserved() && entry.record != Record::Deleted {
                Fault::Refuse(StorageError::Full)
            } else {
                Fault::None
            }
        });
    }

    /// Returns the wake events so far.
    pub(crate) async fn wakes(&self) -> Vec<Value> {
        let page = self.keeper.read(name("wakes"), ReadFrom::Start, 1 << 20).await.expect("wakes");
        let array = streamkeeper::protocol::json::wrap_to_vec(&page.stored());
        serde_json::from_slice(&array).expect("JSON")
    }

    /// Waits until there are `count` wake events.
    pub(crate) async fn wait_for_wakes(&self, count: usize) -> Vec<Value> {
        until(TIMEOUT, "wake events", async || {
            let wakes = self.wakes().await;
            (wakes.len() >= count).then_some(wakes)
        })
        .await
    }
}

async fn start(
    storage: &Arc<MemoryStorage>,
    clock: TestClock,
    limits: SystemConfig,
    receiver: Option<Arc<Receiver>>,
) -> (Arc<FaultyStorage>, Streamkeeper) {
    let lifeline = FaultyStorage::over(storage.clone());
    let builder = Streamkeeper::builder()
        .shared_storage(lifeline.clone())
        .clock(SteadyClock::new(clock))
        .config(limits);
    let builder = match receiver {
        Some(receiver) => builder.webhooks(receiver),
        None => builder,
    };
    (lifeline, builder.start().await.expect("a system"))
}

pub(crate) fn acks(claimed: &Claimed, done: bool) -> AckRequest {
    let ack = |s: &streamkeeper::protocol::subscription::StreamInfo| Ack {
        stream: s.path.clone(),
        offset: Offset::new(s.tail),
    };
    AckRequest {
        wake_id: claimed.wake_id.clone(),
        generation: claimed.generation,
        acks: claimed.streams.iter().map(ack).collect(),
        done,
    }
}

pub(crate) fn config(json: &str) -> SubscriptionConfig {
    SubscriptionConfig::from_json(json.as_bytes()).expect("a configuration")
}

pub(crate) fn subscription(id: &str) -> SubscriptionId {
    SubscriptionId::new(id).expect("an id")
}

pub(crate) fn name(text: &str) -> StreamName {
    StreamName::new(text).expect("a name")
}

pub(crate) fn names(texts: &[&str]) -> BTreeSet<StreamName> {
    texts.iter().map(|text| name(text)).collect()
}

pub(crate) fn json() -> ContentType {
    ContentType::parse("application/json").expect("a content type")
}
