//! Reads messages by JetStream's direct get.
//!
//! NATS closes a connection if more than `max_pending` (64 MiB by default) waits to be sent. So a
//! node limits the bytes that all of its readers request at a time. An answer that only waits
//! behind others is not requested again, and it counts even if its reader has left.
//!
//! NATS sends each request to a random replica, and needs a minute to notice a silent one. So after
//! a lost request, readers of single messages ask the leader first for a while.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_nats::jetstream::context::ContextBuilder;
use async_nats::jetstream::message::StreamMessage;
use async_nats::jetstream::stream::LastRawMessageErrorKind::NoMessageFound;
use async_nats::{Client, HeaderMap, Message, Subscriber};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::try_join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use streamkeeper_storage::StorageError;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::nats::answer::{ANSWER, Page, PageReceiver, Received, sequence};
use crate::nats::hedging::hedged_request;
use crate::nats::limit::Lane;
use crate::nats::link::NatsLink;

/// Time after which an unanswered request is repeated.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of repeated requests at a time, on one connection.
const REPEATED: usize = 8;
/// Time after a lost request for which the leader is asked first.
const DETOUR: Duration = Duration::from_secs(10);
/// Time after which any replica is asked instead of the leader, which may be the silent server.
const LEADER_PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of bytes in the answer to a repeated request. The answer to the first one may
/// still arrive.
const REPEATED_BYTES: u64 = 256 << 10;
/// Empty requests, which precede a repeated one. Their short refusal waits in the same queue as the
/// missing answer. If it arrives first, that answer is probably lost. There are several, because
/// each may go to a dead server.
static PROBES: [Bytes; 3] = [const { Bytes::new() }; 3];
/// A connection that receives this many bytes within [`ANSWER`] may have more in its queue.
const BUSY_BYTES: u64 = 2 << 20;

/// Maximum number of bytes that are requested on one connection and not received yet, in KiB.
/// Repeated requests are not included.
pub(crate) const ASKED_KIB: u32 = 12 << 10;
/// A server ends an answer with the message that reaches the limit. That message may have up to 1
/// MiB.
const LARGEST_MESSAGE: u64 = 1 << 20;
/// A request for one message counts as this many bytes at least, which limits their number.
const LEAST_COST: u64 = 256 << 10;

/// Number of requests that ask all replicas for a key of a bucket. All of them go to the same one of
/// three replicas about once in a billion times.
const LOOKUPS: usize = 20;

/// Maximum number of messages in one page of [`read_all`], and of bytes.
const PAGE: u32 = 4096;
const PAGE_BYTES: u64 = 4 << 20;
/// Timeout for all pages together, and for an answer of the leader that may wait in a queue.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The repeated requests of a connection.
#[derive(Debug)]
pub(crate) struct Repeats {
    permits: Semaphore,
    /// The last time at which a repeated request was answered before its original.
    last_loss: Mutex<Option<Instant>>,
}

impl Repeats {
    pub(crate) const fn new() -> Self {
        Self { permits: Semaphore::const_new(REPEATED), last_loss: Mutex::new(None) }
    }

    fn has_recent_loss(&self) -> bool {
        self.last_loss.lock().is_some_and(|time| time.elapsed() < DETOUR)
    }
}

/// Returns the messages of a JetStream stream that a request selects. If some were lost in transit,
/// returns those before the first gap.
///
/// Any server that has the stream may answer, and a follower may lag behind the leader: callers
/// must know which messages they wait for.
///
/// # Errors
///
/// No server answers within 2 s (longer on a busy connection), or none has the stream.
pub async fn direct_get(
    client: &Client,
    stream: &str,
    question: &Value,
) -> Result<Vec<Message>, StorageError> {
    static AGAIN: Repeats = Repeats::new();
    page(client, &AGAIN, stream, question).await.map(|page| page.messages)
}

/// Like `direct_get`, on a shared connection: waits until the answer fits into its limit.
pub(crate) async fn read(
    link: &NatsLink,
    lane: Lane,
    stream: &str,
    question: &Value,
) -> Result<Page, StorageError> {
    let client = link.client.clone();
    let repeats = link.repeats.clone();
    let stream = stream.to_owned();
    let question = question.clone();
    let cost = kib(&question);
    let read = async move { page(&client, &repeats, &stream, &question).await };
    link.asked.run(lane, cost, read).await?
}

/// Reads the headers and the body of the message with a sequence number, which has about `bytes`.
/// `None` if the replica that answers does not have it. Only `may_ask_leader` prefers a replica.
pub(crate) async fn read_one(
    link: &NatsLink,
    lane: Lane,
    stream: &str,
    sequence: u64,
    bytes: u64,
    may_ask_leader: bool,
) -> Result<Option<(HeaderMap, Bytes)>, StorageError> {
    let client = link.client.clone();
    let repeats = link.repeats.clone();
    let stream = stream.to_owned();
    let read = async move {
        let from_any = async {
            let mut page = page(&client, &repeats, &stream, &json!({ "seq": sequence })).await?;
            let found = page.messages.pop();
            Ok::<_, StorageError>(found.map(|it| (it.headers.unwrap_or_default(), it.payload)))
        };
        // A single server is only slow.
        if !(may_ask_leader && repeats.has_recent_loss() && client.server_info().cluster.is_some())
        {
            return from_any.await;
        }
        let from_other = async {
            sleep(LEADER_PAUSE).await;
            // The leader's answer may only wait in the queue. Without an answer here, ask anyway.
            let statistics = client.statistics();
            let received = || statistics.in_bytes.load(Ordering::Relaxed);
            drop(wait_in_queue(received, ask(&client, &direct_subject(&stream), &PROBES)).await);
            from_any.await
        };
        tokio::select! {
            biased;
            Ok(found) = from_leader(&client, &stream, sequence, TIMEOUT) => {
                Ok(found.map(|found| (found.headers, found.payload)))
            }
            found = from_other => found,
        }
    };
    let cost = (bytes.clamp(LEAST_COST, LARGEST_MESSAGE) >> 10) as u32;
    link.asked.run(lane, cost, read).await?
}

/// The message with a sequence number, according to the leader.
pub(crate) async fn from_leader(
    client: &Client,
    stream: &str,
    sequence: u64,
    timeout: Duration,
) -> Result<Option<StreamMessage>, StorageError> {
    let jetstream = ContextBuilder::new().timeout(timeout).build(client.clone());
    let stream = jetstream.get_stream_no_info(stream).await.map_err(failed)?;
    match stream.get_raw_message(sequence).await {
        Err(error) if error.kind() == NoMessageFound => Ok(None),
        found => found.map(Some).map_err(failed),
    }
}

/// See [`NatsLink::newest`].
pub(crate) async fn newest(
    link: &NatsLink,
    stream: &str,
    subject: &str,
    lookups: usize,
) -> Result<Option<Message>, StorageError> {
    let question = json!({ "last_by_subj": subject });
    let pages = try_join_all((0..lookups).map(|_| read(link, Lane::Small, stream, &question)));
    Ok(latest(pages.await?.into_iter().flat_map(|page| page.messages)))
}

fn latest(messages: impl Iterator<Item = Message>) -> Option<Message> {
    messages.max_by_key(|message| message.headers.as_ref().map(sequence))
}

/// The value of the key with a subject in a bucket's stream, and its revision. One replica that has
/// lost the key does not make it look absent.
pub(crate) async fn value(
    client: &Client,
    stream: &str,
    subject: &str,
) -> Result<Option<(Bytes, u64)>, StorageError> {
    value_in_rounds(client, stream, subject, &[1, LOOKUPS - 1]).await
}

/// Like [`value`], but a replica that lags does not make it look older either.
pub(crate) async fn newest_value(
    client: &Client,
    stream: &str,
    subject: &str,
) -> Result<Option<(Bytes, u64)>, StorageError> {
    value_in_rounds(client, stream, subject, &[LOOKUPS]).await
}

/// The lookups of a round are concurrent, so that a silent server delays them only once.
async fn value_in_rounds(
    client: &Client,
    stream: &str,
    subject: &str,
    rounds: &[usize],
) -> Result<Option<(Bytes, u64)>, StorageError> {
    let question = json!({ "last_by_subj": subject });
    for &lookups in rounds {
        let answers = try_join_all((0..lookups).map(|_| direct_get(client, stream, &question)));
        if let Some(last) = latest(answers.await?.into_iter().flatten()) {
            let headers = last.headers.unwrap_or_default();
            let is_deleted = headers.get("KV-Operation").is_some_and(|it| it.as_str() != "PUT");
            return Ok((!is_deleted).then(|| (last.payload, sequence(&headers))));
        }
    }
    Ok(None)
}

/// See [`NatsLink::read_all`].
pub(crate) async fn read_all(
    link: &NatsLink,
    stream: &str,
    filter: &str,
) -> Result<Vec<Message>, StorageError> {
    let deadline = Instant::now() + TIMEOUT;
    let mut all = Vec::new();
    let mut next = 1;
    loop {
        let question = json!({
            "seq": next, "next_by_subj": filter, "batch": PAGE, "max_bytes": PAGE_BYTES,
        });
        let page = timeout_at(deadline, read(link, Lane::Small, stream, &question)).await;
        let page = page.map_err(|_| failed("timed out"))??;
        let last = page.messages.last().and_then(|message| message.headers.as_ref());
        next = last.map_or(next, |headers| sequence(headers) + 1);
        all.extend(page.messages);
        if page.is_last {
            return Ok(all);
        }
    }
}

fn direct_subject(stream: &str) -> String {
    format!("$JS.API.DIRECT.GET.{stream}")
}

async fn page(
    client: &Client,
    repeats: &Repeats,
    stream: &str,
    question: &Value,
) -> Result<Page, StorageError> {
    let subject = direct_subject(stream);
    let was_sent = AtomicBool::new(false);
    let answer = hedged_request(PAUSE, &repeats.permits, || async {
        if !was_sent.swap(true, Ordering::Relaxed) {
            return ask(client, &subject, &[question.to_string().into()]).await;
        }
        ask(client, &subject, &PROBES).await?;
        let answer = ask(client, &subject, &[repeated(question).to_string().into()]).await;
        *repeats.last_loss.lock() = Some(Instant::now());
        answer
    });
    let statistics = client.statistics();
    let received = || statistics.in_bytes.load(Ordering::Relaxed);
    let (mut message, mut messages) = wait_in_queue(received, answer).await??;
    let mut answer = PageReceiver::default();
    loop {
        match answer.receive(message) {
            Received::More => {}
            Received::Complete => return Ok(answer.into_page()),
            Received::Refused(status) => return Err(failed(format!("status {status}"))),
        }
        message = match wait_in_queue(received, messages.next()).await {
            Ok(Some(next)) => next,
            // The rest was lost. The messages before the gap are valid.
            _ if !answer.is_empty() => return Ok(answer.into_page()),
            Ok(None) => return Err(failed("the connection was closed")),
            Err(error) => return Err(error),
        };
    }
}

/// Waits for a message for [`ANSWER`], and longer while it may be behind other answers. `received`
/// counts the bytes of the connection.
async fn wait_in_queue<T>(
    received: impl Fn() -> u64,
    message: impl Future<Output = T>,
) -> Result<T, StorageError> {
    let mut message = pin!(message);
    let end_of_queue = received() + (u64::from(ASKED_KIB) << 10);
    loop {
        let before = received();
        match timeout(ANSWER, &mut message).await {
            Ok(message) => return Ok(message),
            Err(_) if (before + BUSY_BYTES..end_of_queue).contains(&received()) => {}
            Err(_) => return Err(failed("no answer")),
        }
    }
}

/// Maximum size of the answer, in KiB.
fn kib(question: &Value) -> u32 {
    let bytes = question["max_bytes"].as_u64().unwrap_or(0).saturating_add(LARGEST_MESSAGE);
    u32::try_from(bytes >> 10).map_or(ASKED_KIB, |kib| kib.min(ASKED_KIB))
}

/// The repeated form of a request, with a lower limit.
fn repeated(question: &Value) -> Value {
    let mut question = question.clone();
    if let Some(bytes) = question.get_mut("max_bytes") {
        *bytes = bytes.as_u64().unwrap_or(0).min(REPEATED_BYTES).into();
    }
    question
}

/// Sends each request once. Returns the first message that arrives, and the subscription for the
/// others.
async fn ask(
    client: &Client,
    subject: &str,
    questions: &[Bytes],
) -> Result<(Message, Subscriber), StorageError> {
    let inbox = client.new_inbox();
    let mut answers = client.subscribe(inbox.clone()).await.map_err(failed)?;
    for question in questions {
        let sent = client.publish_with_reply(subject.to_owned(), inbox.clone(), question.clone());
        sent.await.map_err(failed)?;
    }
    let first = answers.next().await.ok_or_else(|| failed("the connection was closed"))?;
    Ok((first, answers))
}

fn failed(error: impl std::fmt::Display) -> StorageError {
    StorageError::Unavailable(format!("reading from JetStream: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_for_at_once_stays_below_the_limit_of_nats() {
        let page = json!({ "max_bytes": 4 << 20 });
        assert_eq!(kib(&page), 5 << 10);
        assert_eq!(kib(&json!({})), 1 << 10);
        assert_eq!(kib(&json!({ "max_bytes": u64::MAX })), ASKED_KIB);
        let again = u64::from(kib(&repeated(&page))) << 10;
        let most = (u64::from(ASKED_KIB) << 10) + again * REPEATED as u64;
        assert!(most < 40 << 20, "{most}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_is_given_up_when_it_cannot_be_in_the_queue() {
        for (kib_per_second, seconds) in [(0, 2), (500, 2), (1024, 12), (4096, 4), (100_000, 2)] {
            let begun = Instant::now();
            let received = || (begun.elapsed().as_secs() * kib_per_second) << 10;
            assert!(wait_in_queue(received, std::future::pending::<()>()).await.is_err());
            assert_eq!(begun.elapsed().as_secs(), seconds, "{kib_per_second} KiB/s");
        }
    }
}
