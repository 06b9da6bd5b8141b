//! Details of one stream for operators, beyond its metadata.

use serde::Serialize;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::SubscriptionId;
use streamkeeper_protocol::{Offset, StreamName, Timestamp};

use crate::runtime::Runtime;
use crate::{IntoStreamName, ReadError, StreamProcess, Streamkeeper};

/// The maximum number of producers, and of forks, in [`StreamDetails`].
pub const MAX_DETAILS: usize = 100;

/// The producers, source, forks and subscriptions of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StreamDetails {
    /// The time at which it expires unless it is used again; `None` if it does not expire.
    pub expires_at: Option<Timestamp>,
    /// The number of idempotent producers it remembers, without idempotency keys.
    pub producer_count: usize,
    /// The most recent producers, latest first, at most [`MAX_DETAILS`].
    pub producers: Vec<ProducerInfo>,
    /// The stream it was forked from, and the fork offset.
    pub forked_from: Option<(StreamName, Offset)>,
    /// The number of forks that refer to it.
    pub fork_count: usize,
    /// Some of its forks, at most [`MAX_DETAILS`].
    pub forks: Vec<ForkInfo>,
    /// The subscriptions that follow it.
    #[serde(serialize_with = "ids")]
    pub subscriptions: Vec<SubscriptionId>,
}

/// An idempotent producer of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ProducerInfo {
    /// Its id.
    pub id: String,
    /// The current epoch.
    pub epoch: u64,
    /// The last sequence number in that epoch.
    pub last_seq: u64,
    /// The time of its last append.
    pub last_seen: Timestamp,
}

/// A fork of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ForkInfo {
    /// The id of the fork's incarnation.
    pub id: StreamId,
    /// The fork's name; `None` if the storage does not provide it.
    pub name: Option<StreamName>,
}

impl Streamkeeper {
    /// Returns details of a stream. Does not renew its TTL.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("chat", CreateRequest::text().body("hello")).await?;
    /// keeper.create("draft", CreateRequest::fork_of(StreamName::new("chat")?)).await?;
    ///
    /// let chat = keeper.details("chat").await?;
    /// assert_eq!(chat.forks[0].name.as_ref().map(|name| name.as_str()), Some("draft"));
    /// let draft = keeper.details("draft").await?;
    /// assert_eq!(draft.forked_from.unwrap().0.as_str(), "chat");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn details(&self, name: impl IntoStreamName) -> Result<StreamDetails, ReadError> {
        let name = &name.into_stream_name()?;
        let (_, live) = self.find_live(name).await?;
        let Runtime { storage, attached, rules, .. } = &*self.system.runtime;
        let state = attached.load_unsupervised(name).await?.ok_or(ReadError::NotFound)?;
        // Not every access is recorded, so the stored time may be older.
        let used = live.access.latest().max(state.touched_at);
        let producers =
            state.producers.iter().rev().filter(|(id, ..)| !id.is_key()).take(MAX_DETAILS);
        let forks = state.forks.keys().take(MAX_DETAILS);
        Ok(StreamDetails {
            expires_at: rules.limits(name, &state.config).expiry.deadline(used),
            producer_count: state.producers.len() - state.producers.key_count(),
            producers: producers
                .map(|(id, known, last_seen)| ProducerInfo {
                    id: id.as_str().to_owned(),
                    epoch: known.epoch,
                    last_seq: known.last_seq,
                    last_seen,
                })
                .collect(),
            forked_from: state.origin.as_ref().map(|origin| {
                let point = state.epochs.offset(origin.point());
                (origin.source.clone(), point)
            }),
            fork_count: state.forks.len(),
            forks: forks.map(|id| ForkInfo { id: *id, name: storage.name_of(*id) }).collect(),
            subscriptions: self.system.subscriptions.matching(name).into_iter().collect(),
        })
    }

    /// Returns one stream as a process; `None` if it has no actor and none is expected. Queries no
    /// actor.
    pub fn process(&self, name: &StreamName) -> Option<StreamProcess> {
        let slot = self.system.registry.slots.inspect(name)?;
        Some(self.process_of(name.clone(), slot))
    }

    /// Returns the statistics of the storage, if it provides any.
    pub fn storage_stats(&self) -> Option<streamkeeper_storage::StorageStats> {
        self.system.runtime.storage.stats()
    }
}

fn ids<S: serde::Serializer>(ids: &[SubscriptionId], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(ids.iter().map(SubscriptionId::as_str))
}
