//! Reads the content of a shard from its leader: the announcements of owners, and the outcome of a
//! batch.

use async_nats::jetstream::message::StreamMessage;
use async_nats::jetstream::stream::{LastRawMessageErrorKind, Stream};
use streamkeeper_storage::StorageError;

use crate::format::TERM_HEADER;
use crate::format::label::Label;
use crate::nats::answer::{ANSWER, number};
use crate::streams::fetch::Source;
use crate::write::batch::{Outgoing, proof};
use crate::write::batch_state::Found;
use crate::write::publish::OWNER_HEADER;

/// The last announcement on a shard.
#[derive(Debug, Default)]
pub(crate) struct Announcement {
    /// Its sequence number; 0 if there is none.
    pub(crate) sequence: u64,
    /// The sequence number at which its owner has first announced itself.
    pub(crate) term: u64,
    pub(crate) token: String,
}

/// A message at a sequence number.
#[derive(Debug, PartialEq)]
enum Message {
    Missing,
    /// An announcement, by its token.
    Owner(String),
    /// `None` for a message that is not ours.
    Written(Option<Label>),
}

impl Source {
    /// The last announcement of an owner; `None` if the leader does not answer.
    pub(crate) async fn announcement(&self, shard: u32) -> Option<Announcement> {
        let jetstream = self.jetstream(ANSWER);
        let stream = jetstream.get_stream_no_info(self.names.stream(shard)).await.ok()?;
        match stream.get_last_raw_message_by_subject(&self.names.owner(shard)).await {
            Ok(message) => {
                let token = message.headers.get(OWNER_HEADER).map(|token| token.as_str());
                let token = token.unwrap_or_default().to_owned();
                let term = number(&message.headers, TERM_HEADER).unwrap_or(message.sequence);
                Some(Announcement { sequence: message.sequence, term, token })
            }
            Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => {
                Some(Announcement::default())
            }
            Err(_) => None,
        }
    }

    /// Returns the `damage` that the owner of a term has found, if that term is still the latest
    /// and no replica is away.
    pub(crate) async fn confirm_damage(
        &self,
        shard: u32,
        term: u64,
        damage: StorageError,
    ) -> StorageError {
        match self.announcement(shard).await {
            Some(latest) if latest.term == term => self.confirm_loss(shard, damage).await,
            Some(_) => StorageError::Fenced,
            None => StorageError::Unavailable(format!(
                "messages of shard {shard} cannot be read, and its leader does not answer"
            )),
        }
    }

    /// Reads what follows the message `follows`, where the owner with the announcement `token` has
    /// sent a batch.
    pub(crate) async fn inspect_batch(
        &self,
        shard: u32,
        follows: u64,
        batch: &[Outgoing],
        token: &str,
    ) -> Found {
        self.find(shard, follows, batch, token).await.unwrap_or(Found::NoAnswer)
    }

    async fn find(
        &self,
        shard: u32,
        follows: u64,
        batch: &[Outgoing],
        token: &str,
    ) -> Option<Found> {
        let first = batch.first()?;
        // This is requested before the messages: a message that is stored in between must not look
        // as if it had been dropped.
        let stream = self.jetstream(ANSWER).get_stream(self.names.stream(shard)).await.ok()?;
        let info = stream.cached_info();
        let last = info.state.last_sequence;
        let replicas = info.config.num_replicas;
        let label = match read(&stream, follows + 1).await? {
            Message::Missing if last > follows => return Some(Found::Dropped),
            Message::Missing => return Some(Found::Nothing),
            Message::Owner(found) if found == token => return Some(Found::OwnAnnouncement),
            Message::Owner(_) | Message::Written(None) => return Some(Found::Foreign),
            Message::Written(Some(label)) => label,
        };
        if label != first.label {
            let is_proof = label == proof(first.label.term, follows + 1).label;
            return Some(if is_proof { Found::Proof } else { Found::Foreign });
        }
        // Servers that replicate a batch store all of it or nothing. A server without a cluster
        // stops at the first message for which it has no space.
        if batch.len() == 1 || replicas > 1 {
            return Some(Found::Batch);
        }
        let count = (last - follows).min(batch.len() as u64);
        let end = Message::Written(Some(batch[count as usize - 1].label.clone()));
        Some(match read(&stream, follows + count).await? == end {
            true if count == batch.len() as u64 => Found::Batch,
            true => Found::Partial(count),
            false => Found::Torn,
        })
    }
}

/// The message at a sequence number; `None` if the leader does not answer.
async fn read<I>(stream: &Stream<I>, sequence: u64) -> Option<Message> {
    match stream.get_raw_message(sequence).await {
        Ok(message) => Some(Message::of(&message)),
        Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => {
            Some(Message::Missing)
        }
        Err(_) => None,
    }
}

impl Message {
    fn of(message: &StreamMessage) -> Self {
        if let Some(token) = message.headers.get(OWNER_HEADER) {
            return Self::Owner(token.as_str().to_owned());
        }
        Self::Written(Label::of(&message.headers))
    }
}
