//! Reads the headers of a JetStream stream from several of its replicas, side by side.
//!
//! NATS keeps a replica with missing messages in service, and a direct get does not reveal which
//! server has answered. A consumer does, but NATS chooses its server at random. So a scan creates
//! consumers until it has them on different servers.

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;

use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, PullConsumer, pull};
use async_nats::jetstream::context::ContextBuilder;
use async_nats::{Client, Message};
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};

use crate::nats::answer::ANSWER;
use crate::nats::settings::with_cure;
use crate::task;

/// Maximum time without a message from a server.
const SILENCE: Duration = Duration::from_secs(5);
/// Time after which a further consumer is created. NATS may have chosen a dead server.
const HEDGE: Duration = Duration::from_millis(250);
/// Maximum number of consumers that a scan creates.
const MAX_DRAWS: usize = 64;
/// Time after which NATS removes a consumer that was left behind.
const UNUSED: Duration = Duration::from_secs(30);
/// Maximum number of headers that are requested from a server at a time, unless it allows fewer.
const BATCH: usize = 2048;
/// Pause before a server is asked again that does not have all messages yet.
const PAUSE: Duration = Duration::from_millis(10);

/// The reason why a scan has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScanError {
    #[error("the NATS server {server} {reason}")]
    Server { server: String, reason: String },
    #[error("its replica on the NATS server {missing} cannot be read: {reason}")]
    TooFew { missing: String, reason: String },
}

/// The part of a stream that is scanned, and the servers that may deliver it.
pub(crate) struct ScanRequest<'a> {
    pub(crate) stream: &'a str,
    /// The names of the servers.
    pub(crate) servers: &'a [String],
    /// The number of these servers that are read.
    pub(crate) wanted: usize,
    /// One of these servers, which must be among those that are read.
    pub(crate) required: Option<&'a String>,
    pub(crate) part: Part<'a>,
    /// The sequence number that each server must reach. Later messages are read too.
    pub(crate) until: u64,
}

/// The messages that a scan delivers.
#[derive(Clone, Copy)]
pub(crate) enum Part<'a> {
    /// All from a sequence number on.
    From(u64),
    /// All of these subjects.
    Subjects(&'a [String]),
}

/// A message that at least one server has, without its body.
pub(crate) struct Scanned {
    pub(crate) sequence: u64,
    pub(crate) message: Message,
    /// The servers that lack it, as indices of [`Scan::servers`].
    pub(crate) lacking: Vec<usize>,
}

/// The messages that any of several servers has, in order.
pub(crate) struct Scan {
    replicas: Vec<Replica>,
    until: u64,
}

impl Scan {
    pub(crate) async fn open(client: &Client, request: ScanRequest<'_>) -> Result<Self, ScanError> {
        let ScanRequest { stream, servers, wanted, required, part, until } = request;
        let draw = || Replica::open(client, stream, part);
        let mut draws: FuturesUnordered<_> = (0..wanted).map(|_| draw()).collect();
        let mut replicas: Vec<Replica> = Vec::new();
        let mut missing = servers.to_vec();
        let mut reason = "no answer".to_owned();
        let mut deadline = Instant::now() + SILENCE;
        for _ in wanted..MAX_DRAWS {
            match timeout(HEDGE, draws.next()).await {
                Ok(Some(Ok(mut replica))) => {
                    // Without a cluster, a consumer does not name its server.
                    let is_it = |it: &String| replica.server.is_empty() || *it == replica.server;
                    let is_reserved = required.is_some_and(|it| missing.contains(it) && !is_it(it));
                    if let Some(at) = missing.iter().position(is_it)
                        && replicas.len() + usize::from(is_reserved) < wanted
                    {
                        replica.server = missing.remove(at);
                        replicas.push(replica);
                        deadline = Instant::now() + SILENCE;
                    }
                }
                Ok(Some(Err(error))) => {
                    reason = error;
                    sleep(HEDGE).await;
                }
                Ok(None) | Err(_) => {}
            }
            if replicas.len() == wanted {
                return Ok(Self { replicas, until });
            }
            if Instant::now() > deadline {
                break;
            }
            draws.push(draw());
        }
        Err(ScanError::TooFew { missing: missing.join(" and "), reason })
    }

    /// The names of the servers that are read.
    pub(crate) fn servers(&self) -> Vec<String> {
        self.replicas.iter().map(|replica| replica.server.clone()).collect()
    }

    /// The next message; `None` once no server has more.
    pub(crate) async fn next(&mut self) -> Result<Option<Scanned>, ScanError> {
        if self.replicas.iter().any(Replica::is_exhausted) {
            let until = self.until;
            try_join_all(self.replicas.iter_mut().map(|replica| replica.refill(until))).await?;
        }
        let firsts = self.replicas.iter().filter_map(|replica| replica.received.front());
        let Some(sequence) = firsts.map(|first| first.0).min() else { return Ok(None) };
        let mut message = None;
        let mut lacking = Vec::new();
        for (at, replica) in self.replicas.iter_mut().enumerate() {
            if replica.received.front().is_some_and(|first| first.0 == sequence) {
                message = replica.received.pop_front();
            } else {
                lacking.push(at);
            }
        }
        Ok(message.map(|(sequence, message)| Scanned { sequence, message, lacking }))
    }
}

/// A consumer on one server.
struct Replica {
    server: String,
    consumer: PullConsumer,
    _removal: Removal,
    /// The number of headers that are requested at a time.
    batch: usize,
    /// The messages that were not returned yet, with their sequence numbers.
    received: VecDeque<(u64, Message)>,
    /// The number of all received messages, and the sequence number of the last one.
    count: u64,
    last: u64,
    is_at_end: bool,
}

impl Replica {
    async fn open(client: &Client, stream: &str, part: Part<'_>) -> Result<Self, String> {
        let inbox = client.new_inbox();
        // The last part of an inbox is unique.
        let name = inbox.rsplit('.').next().unwrap_or(&inbox);
        let subject = format!("$JS.API.CONSUMER.DELETE.{stream}.{name}");
        let removal = Removal { client: client.clone(), subject };
        let (deliver_policy, filter_subjects) = match part {
            Part::From(from) => {
                (DeliverPolicy::ByStartSequence { start_sequence: from.max(1) }, Vec::new())
            }
            Part::Subjects(subjects) => (DeliverPolicy::All, subjects.to_vec()),
        };
        let config = pull::Config {
            name: Some(name.to_owned()),
            deliver_policy,
            filter_subjects,
            ack_policy: AckPolicy::None,
            headers_only: true,
            inactive_threshold: UNUSED,
            num_replicas: 1,
            memory_storage: true,
            ..Default::default()
        };
        let jetstream = ContextBuilder::new().timeout(SILENCE).build(client.clone());
        let consumer = jetstream.create_consumer_on_stream(config, stream).await;
        let consumer: PullConsumer = consumer.map_err(|error| with_cure(error.to_string()))?;
        let cluster = consumer.cached_info().cluster.as_ref();
        // NATS sets this to the `max_request_batch` of its limits, or to 0.
        let allowed = usize::try_from(consumer.cached_info().config.max_batch).unwrap_or(0);
        Ok(Self {
            server: cluster.and_then(|cluster| cluster.leader.clone()).unwrap_or_default(),
            consumer,
            _removal: removal,
            batch: if allowed == 0 { BATCH } else { allowed.min(BATCH) },
            received: VecDeque::new(),
            count: 0,
            last: 0,
            is_at_end: false,
        })
    }

    fn is_exhausted(&self) -> bool {
        self.received.is_empty() && !self.is_at_end
    }

    /// Fetches further messages if it has none left.
    async fn refill(&mut self, until: u64) -> Result<(), ScanError> {
        let deadline = Instant::now() + ANSWER;
        while self.is_exhausted() {
            let refusal = self.fetch().await?;
            self.is_at_end =
                refusal.is_none() && self.received.len() < self.batch && self.last >= until;
            if !self.is_exhausted() {
                break;
            }
            if Instant::now() > deadline {
                return Err(self.failed(match refusal {
                    Some(reason) => format!("refuses to send messages: {reason}"),
                    None => format!("has no message after {}", self.last),
                }));
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Requests the next messages. Returns the reason if the request is refused, as it is until the
    /// route to a new consumer exists.
    async fn fetch(&mut self) -> Result<Option<String>, ScanError> {
        let batch = self.consumer.fetch().max_messages(self.batch).messages().await;
        let mut batch =
            batch.map_err(|error| self.failed(format!("cannot be queried: {error}")))?;
        loop {
            let next = timeout(SILENCE, batch.next()).await;
            let next =
                next.map_err(|_| self.failed(format!("went silent after message {}", self.last)))?;
            let next = match next {
                Some(Ok(next)) => next,
                Some(Err(refusal)) => return Ok(Some(refusal.to_string())),
                None => return Ok(None),
            };
            let info = next.info().map_err(|error| self.failed(error))?;
            if info.consumer_sequence != self.count + 1 {
                return Err(self.failed("sent messages that were lost in transit"));
            }
            self.count += 1;
            self.last = info.stream_sequence;
            self.received.push_back((self.last, next.message));
        }
    }

    fn failed(&self, reason: impl Display) -> ScanError {
        ScanError::Server { server: self.server.clone(), reason: reason.to_string() }
    }
}

/// Deletes a consumer when it is dropped.
struct Removal {
    client: Client,
    subject: String,
}

impl Drop for Removal {
    fn drop(&mut self) {
        let client = self.client.clone();
        let subject = std::mem::take(&mut self.subject);
        // Without a runtime, or after a failure, NATS removes the consumer later.
        if tokio::runtime::Handle::try_current().is_ok() {
            task::run(async move { client.request(subject, "".into()).await }, drop);
        }
    }
}
