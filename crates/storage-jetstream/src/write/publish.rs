//! Publishes a batch: all of its messages or none, and only if no other writer has written to the
//! shard in between.
//!
//! NATS delivers messages at most once, and refuses each message of a batch separately. It only
//! answers messages with a reply subject. Waiting for these answers limits the data in transit, and
//! shows why a batch is refused.

use std::time::Duration;

use async_nats::client::{PublishErrorKind, Request, RequestErrorKind};
use async_nats::{HeaderMap, HeaderValue};
use bytes::Bytes;
use serde_json::Value;
use tokio::time::Instant;

use crate::format::{CHECKPOINTS, CHECKPOINTS_HEADER, FORMAT_HEADER, LATEST, TERM_HEADER, label};
use crate::nats::answer::ANSWER;
use crate::nats::errors::{ApiError, Meaning};
use crate::streams::fetch::Source;
use crate::write::batch::{Outgoing, Subject};

/// The header with which the owner of a shard announces itself.
pub(crate) const OWNER_HEADER: &str = "Sk-Owner";

/// Additional time for JetStream to answer, per megabyte.
const ANSWER_PER_MB: Duration = Duration::from_millis(250);
/// Number of bytes of a batch after which the sender waits for the server.
const PACE: usize = 4 << 20;
/// Batches below this size, in bytes, never wait for large ones to be sent.
const LARGE: usize = 64 << 10;

/// The answer to a batch.
#[derive(Debug)]
pub(crate) enum Sent {
    /// The batch is durable, at the expected position.
    Stored,
    /// The batch is durable, but its last message has this sequence number instead of the expected
    /// one.
    Misplaced(u64),
    Refused(ApiError),
    /// There is no answer, for this reason.
    Unanswered(String),
}

/// The reason why a message was not stored, as far as it is known.
#[derive(Debug)]
enum Failure {
    Refused(ApiError),
    Unanswered(String),
}

impl Source {
    /// Sends messages that must follow the message `follows`. With `confirm_each`, waits for the
    /// answer to each message, to find out which one is refused, and why.
    pub(crate) async fn publish(
        &self,
        shard: u32,
        messages: &[Outgoing],
        follows: u64,
        confirm_each: bool,
    ) -> Sent {
        let bytes: usize = messages.iter().map(|message| message.payload.len()).sum();
        let permits = if bytes < LARGE { 0 } else { bytes.min(PACE) >> 10 };
        let _permit = self.link.sent.acquire_many(permits as u32).await;
        let sent = self.track(shard, self.send(shard, messages, follows, confirm_each)).await;
        match sent {
            Ok(last) if last == follows + messages.len() as u64 => Sent::Stored,
            Ok(last) => Sent::Misplaced(last),
            Err(Failure::Refused(error)) => Sent::Refused(error),
            Err(Failure::Unanswered(reason)) => Sent::Unanswered(reason),
        }
    }

    /// Records whether JetStream confirms a write.
    async fn track(
        &self,
        shard: u32,
        write: impl Future<Output = Result<u64, Failure>>,
    ) -> Result<u64, Failure> {
        let begun = Instant::now();
        let written = write.await;
        let is_answer = match &written {
            Ok(_) => true,
            // A leader that is cut off refuses messages that it was sent before.
            Err(Failure::Refused(error)) => error.meaning != Meaning::Overtaken,
            Err(Failure::Unanswered(_)) => false,
        };
        match (&written, is_answer) {
            (Ok(_), _) => self.link.confirmed(Some(shard)),
            (_, false) => self.link.unconfirmed(Some(shard), begun).await,
            (_, true) => {}
        }
        written
    }

    async fn send(
        &self,
        shard: u32,
        messages: &[Outgoing],
        follows: u64,
        confirm_each: bool,
    ) -> Result<u64, Failure> {
        let batch = self.link.client.new_inbox();
        // The last part of an inbox is unique.
        let batch = batch.rsplit('.').next().unwrap_or(&batch);
        let mut unanswered = 0;
        for (number, message) in (1..).zip(messages) {
            let subject = match message.subject {
                Subject::Stream(id) => self.names.subject(shard, id),
                Subject::Replacement(id, replaced) => self.names.replacement(shard, id, replaced),
                Subject::Journal => self.names.journal(shard),
                Subject::JournalKey => self.names.journal_key(shard),
                Subject::Checkpoint => self.names.checkpoint(shard),
                Subject::ForForks(id) => self.names.for_forks(shard, id),
            };
            let mut headers = HeaderMap::new();
            headers.insert(label::HEADER, value(&message.label.encode()));
            if number == 1 {
                headers.insert("Nats-Expected-Last-Sequence", value(&follows.to_string()));
            }
            if messages.len() > 1 {
                headers.insert("Nats-Batch-Id", value(batch));
                headers.insert("Nats-Batch-Sequence", value(&number.to_string()));
            }
            if messages.len() > 1 && number == messages.len() {
                headers.insert("Nats-Batch-Commit", "1");
            }
            let payload = message.payload.clone();
            unanswered += payload.len();
            if number == messages.len() {
                return self.request(subject, headers, payload, unanswered).await.and_then(stored);
            }
            if confirm_each || unanswered >= PACE {
                let answer = self.request(subject, headers, payload, unanswered).await?;
                accepted(&answer)?;
                unanswered = 0;
                continue;
            }
            let sent = self.link.client.publish_with_headers(subject, headers, payload).await;
            sent.map_err(|error| match error.kind() {
                PublishErrorKind::MaxPayloadExceeded => never(&error),
                _ => Failure::Unanswered(error.to_string()),
            })?;
        }
        Ok(follows)
    }

    /// Sends a message and waits for its answer, which the server sends after receiving `bytes`
    /// bytes.
    async fn request(
        &self,
        subject: String,
        headers: HeaderMap,
        payload: Bytes,
        bytes: usize,
    ) -> Result<Bytes, Failure> {
        let answer_timeout = ANSWER + ANSWER_PER_MB * (bytes >> 20) as u32;
        let request =
            Request::new().headers(headers).payload(payload).timeout(Some(answer_timeout));
        match self.link.client.send_request(subject, request).await {
            Ok(answer) => Ok(answer.payload),
            Err(error) if error.kind() == RequestErrorKind::MaxPayloadExceeded => {
                Err(never(&error))
            }
            Err(error) => Err(Failure::Unanswered(error.to_string())),
        }
    }

    /// Announces an owner, which ends the term of the previous one. Returns the sequence number of
    /// the announcement. JetStream refuses it if there was another announcement after `follows`, so
    /// a late one deposes no owner. The owner itself passes the term that it `continues`.
    pub(crate) async fn announce(
        &self,
        shard: u32,
        token: &str,
        node: &str,
        follows: u64,
        continues: Option<u64>,
    ) -> Result<u64, String> {
        let mut headers = HeaderMap::new();
        if let Some(term) = continues {
            headers.insert(TERM_HEADER, value(&term.to_string()));
        }
        headers.insert(OWNER_HEADER, value(token));
        headers.insert(FORMAT_HEADER, value(&LATEST.to_string()));
        headers.insert(CHECKPOINTS_HEADER, CHECKPOINTS);
        headers.insert("Nats-Expected-Last-Subject-Sequence", value(&follows.to_string()));
        let payload = Bytes::copy_from_slice(node.as_bytes());
        let sent = async {
            self.request(self.names.owner(shard), headers, payload, 0).await.and_then(stored)
        };
        self.track(shard, sent).await.map_err(|failure| match failure {
            Failure::Refused(error) => error.text,
            Failure::Unanswered(reason) => reason,
        })
    }
}

/// A header value. Our values have no line breaks, because names have no control characters.
fn value(text: &str) -> HeaderValue {
    text.parse().unwrap_or_else(|_| HeaderValue::new())
}

fn never(error: &impl ToString) -> Failure {
    Failure::Refused(ApiError::never(error.to_string()))
}

/// Parses the answer to a message that is not the last of its batch. It is empty if the message was
/// accepted.
fn accepted(answer: &Bytes) -> Result<(), Failure> {
    if answer.is_empty() { Ok(()) } else { stored(answer.clone()).map(drop) }
}

/// Parses the answer to a single message, or to the last one of a batch.
fn stored(answer: Bytes) -> Result<u64, Failure> {
    let unclear =
        |what: &str| Failure::Unanswered(format!("{what}: {:?}", String::from_utf8_lossy(&answer)));
    let Ok(found) = serde_json::from_slice::<Value>(&answer) else {
        return Err(unclear("an answer that is not JSON"));
    };
    if let Some(error) = found.get("error") {
        return Err(Failure::Refused(ApiError::read(error)));
    }
    let sequence = found.get("seq").and_then(Value::as_u64);
    sequence.ok_or_else(|| unclear("an answer without a sequence number"))
}
