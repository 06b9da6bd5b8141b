//! A connection to NATS: limits on the data in transit, and whether its server confirms writes.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::jetstream::kv;
use async_nats::{Client, Message};
use bytes::Bytes;
use parking_lot::Mutex;
use streamkeeper_storage::StorageError;
use tokio::sync::{Semaphore, broadcast};
use tokio::time::{Instant, sleep, timeout};

use crate::nats::NatsOptions;
use crate::nats::answer::ANSWER;
use crate::nats::confirmations::{Confirmations, Target};
use crate::nats::direct::{self, ASKED_KIB, Repeats};
use crate::nats::limit::Limit;
use crate::nats::options::ConnectError;

/// Interval at which the link checks for a new connection.
const PAUSE: Duration = Duration::from_millis(10);
/// Limit for the bytes of large batches in transit, in KiB. More would delay pings and
/// acknowledgements on a slow network, and the connection would be considered dead.
const SENT_KIB: usize = 16 << 10;
/// Number of shards that are scanned concurrently. More would only delay JetStream's answers,
/// heartbeats included.
const SCANS: u32 = 4;
/// Number of the server's errors that are kept for a slow receiver.
const REFUSALS: usize = 128;

/// A connection to NATS and its known properties.
///
/// If the server does not confirm writes, the link switches to another one. The NATS client itself
/// only detects servers that are silent.
#[derive(Debug)]
pub struct NatsLink {
    pub(crate) client: Client,
    /// The size of messages that the account accepts. Just after a reconnect, the client knows only
    /// the server's limit, and a message above the account's would close the connection.
    pub(crate) account_payload: usize,
    confirmations: Confirmations,
    /// The errors that the server reports on the connection.
    refusals: broadcast::Sender<String>,
    /// Limits the bytes that were requested and not received yet, in KiB.
    pub(crate) asked: Limit,
    /// Limits the shards that are scanned.
    pub(crate) scans: Limit,
    /// Limits the requests that are repeated.
    pub(crate) repeats: Arc<Repeats>,
    /// Limits the bytes that were sent and not acknowledged yet, in KiB.
    pub(crate) sent: Semaphore,
    /// The subjects of the keys that were read. A cluster has only a few.
    known_keys: Mutex<HashSet<String>>,
}

impl NatsLink {
    /// Connects to NATS under the connection name `name`.
    ///
    /// # Errors
    ///
    /// As for [`NatsOptions::connect`].
    pub async fn connect(nats: &NatsOptions, name: &str) -> Result<Self, ConnectError> {
        let refusals = broadcast::Sender::new(REFUSALS);
        let client = nats.connect_reporting(name, refusals.clone()).await?;
        Ok(Self {
            client,
            account_payload: usize::MAX,
            confirmations: Confirmations::default(),
            refusals,
            asked: Limit::new(ASKED_KIB),
            scans: Limit::new(SCANS),
            repeats: Arc::new(Repeats::new()),
            sent: Semaphore::new(SENT_KIB),
            known_keys: Mutex::default(),
        })
    }

    /// The client of the connection.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The maximum size of a message in bytes, headers included.
    pub(crate) fn max_payload(&self) -> usize {
        self.client.max_payload().min(self.account_payload)
    }

    /// Records whether JetStream has confirmed a write that was sent at `sent`.
    pub async fn sent(&self, sent: Instant, is_confirmed: bool) {
        if is_confirmed { self.confirmed(None) } else { self.unconfirmed(None, sent).await }
    }

    /// All messages of a JetStream stream whose subjects match `filter`, oldest first. If a message
    /// is replaced during the read, the result may contain both versions.
    ///
    /// # Errors
    ///
    /// No server answers within 2 s, or it takes longer than 10 s.
    pub async fn read_all(&self, stream: &str, filter: &str) -> Result<Vec<Message>, StorageError> {
        direct::read_all(self, stream, filter).await
    }

    /// The last message of a subject, as the newest among the answers to `lookups` requests. NATS
    /// chooses the replica for each at random.
    pub(crate) async fn newest(
        &self,
        stream: &str,
        subject: &str,
        lookups: usize,
    ) -> Result<Option<Message>, StorageError> {
        direct::newest(self, stream, subject, lookups).await
    }

    /// The value of a key in a bucket, with its revision. One replica that has lost the key does
    /// not make it look absent.
    ///
    /// The first read of a key asks all replicas, so that a starting node misses no recent change,
    /// such as the revocation of an API key. Later reads may return the value of one that lags.
    ///
    /// # Errors
    ///
    /// No server answers within 2 s.
    pub async fn value(
        &self,
        bucket: &kv::Store,
        key: &str,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        let subject = format!("{}{key}", bucket.prefix);
        if self.known_keys.lock().contains(&subject) {
            return direct::value(&self.client, &bucket.stream_name, &subject).await;
        }
        let value = direct::newest_value(&self.client, &bucket.stream_name, &subject).await?;
        self.known_keys.lock().insert(subject);
        Ok(value)
    }

    /// Waits until the server reports that this user may not publish to a subject.
    pub(crate) async fn denial(&self, subject: &str) {
        let denial = format!("Permissions Violation for Publish to \"{subject}\"");
        let mut refusals = self.refusals.subscribe();
        // The link has a sender, so an error only means that some refusals were missed.
        while !refusals.recv().await.is_ok_and(|refusal| refusal.contains(&denial)) {}
    }

    /// Records a confirmed write.
    pub(crate) fn confirmed(&self, target: Target) {
        self.confirmations.confirmed(target, Instant::now());
    }

    /// Records that a write sent at `sent` was not confirmed. Switches to another server if this
    /// continues.
    pub(crate) async fn unconfirmed(&self, target: Target, sent: Instant) {
        // Without a connection, the client looks for a server by itself.
        let is_connected = self.client.connection_state() == State::Connected;
        if !is_connected || !self.confirmations.failed(target, sent, Instant::now()) {
            return;
        }
        tracing::warn!("JetStream does not confirm writes: connecting to another NATS server");
        let before = self.connects();
        // Fails only if the connection is permanently closed.
        let _ = self.client.force_reconnect().await;
        // Data that is sent before that would be lost with the old connection.
        let is_there = async {
            while self.connects() == before {
                sleep(PAUSE).await;
            }
        };
        // If reconnecting takes longer, nothing is sent until then.
        let _ = timeout(ANSWER, is_there).await;
    }

    fn connects(&self) -> u64 {
        self.client.statistics().connects.load(Ordering::Relaxed)
    }
}
