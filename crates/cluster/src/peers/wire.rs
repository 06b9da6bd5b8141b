//! The requests and responses between nodes, as they are sent.
//!
//! A request is JSON in a POST to a path of its own, signed with the secret of the cluster. Without
//! a valid signature, the path does not exist.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use axum::body::to_bytes;
use axum::response::{IntoResponse, Response};
use http::{HeaderName, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use streamkeeper::protocol::stream::{Fork, ForkRejection, StreamId, SubOffsetRejection};
use streamkeeper::protocol::subscription::{Erasure, Seen};
use streamkeeper::server::{WakeEvent, WantedStreams};
use streamkeeper::storage::StorageError;
use streamkeeper::{CreateError, ForkFrom, StreamName, TraceContext, Unavailable};

use crate::peers::terms::Terms;

/// The path of internal requests.
pub(crate) const PATH: &str = "/_cluster/ask";
/// Header with the signature of a request.
pub(crate) const SIGNATURE: HeaderName = HeaderName::from_static("streamkeeper-question");
/// Maximum size in bytes of a request, and of a response that is read as a whole.
pub(crate) const MAX_BYTES: usize = 8 << 20;

/// An internal request of a node to another one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Question {
    /// About the sources of forks.
    Fork(ForkQuestion),
    /// About the streams that subscriptions follow.
    Tails(TailQuestion),
    /// About the usage of quotas. Only the server knows the form of the question and its answer.
    Usage(serde_json::Value),
    /// Asked of every node. Answered with a [`UsagePage`](streamkeeper::server::UsagePage) of its streams.
    DiskUsage { prefix: String, after: Option<String> },
    /// A command of an operator. Only the server knows its form, and that of its answer.
    Command(serde_json::Value),
    /// Sent to every node, with the number of an erasure.
    Erased(u64),
    /// Sent to every node, with the name of a stopping one. Ends the live requests that it has
    /// forwarded.
    EndLive(String),
    /// Asked of every node. The owner of the stream erases the ranges, and answers with its state.
    Relative { id: StreamId, erase: Vec<Range<u64>>, placeholders: Vec<u64> },
}

/// A request as it is sent.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope<Q> {
    /// The shard that the request is about. Only the owner of the shard answers it.
    pub(crate) shard: Option<u32>,
    /// The terms of the receiver, as the sender knows them. The request writes only in these.
    pub(crate) terms: Option<Terms>,
    pub(crate) question: Q,
}

/// The request got no response. It may have been carried out nevertheless.
#[derive(Debug, Clone, thiserror::Error)]
#[error("no answer from another node: {0}")]
pub(crate) struct Unanswered(pub(crate) String);

impl Unanswered {
    /// Whether the other node has an earlier release, which does not know the request.
    pub(crate) fn is_unknown_request(&self) -> bool {
        self.0.starts_with(&StatusCode::NOT_IMPLEMENTED.to_string())
    }
}

/// Sends a response as a whole.
pub(crate) fn answered(answer: &impl Serialize) -> Response {
    match serde_json::to_vec(answer) {
        Ok(answer) => answer.into_response(),
        Err(error) => ask_again(error),
    }
}

/// Asks the other node to repeat the request, possibly to another node. Nothing was done, or
/// repeating it is safe.
pub(crate) fn ask_again(reason: impl ToString) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, reason.to_string()).into_response()
}

/// Reads a response that was sent as a whole.
pub(crate) async fn read<A: DeserializeOwned>(response: Response) -> Result<A, Unanswered> {
    let (head, body) = response.into_parts();
    let failed = |error: &dyn ToString| Unanswered(error.to_string());
    let body = to_bytes(body, MAX_BYTES).await.map_err(|error| failed(&error))?;
    match head.status {
        StatusCode::OK => serde_json::from_slice(&body).map_err(|error| failed(&error)),
        status => Err(Unanswered(format!("{status} {}", String::from_utf8_lossy(&body)))),
    }
}

/// Requests between nodes about forks.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ForkQuestion {
    /// Answered with a [`ForkPoint`](streamkeeper::server::ForkPoint) or a [`Refusal`].
    Point(ForkFrom),
    /// Answered with a [`ForkReference`](streamkeeper::server::ForkReference) or a [`Refusal`].
    Refer(Fork),
    /// Answered with nothing.
    Release { source: StreamName, fork: StreamId },
    /// Asked of every node, see `forks::lost`.
    Unknown(Vec<StreamId>),
}

/// The reason why a fork is refused. Temporary failures are not sent as a response: the request is
/// repeated.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Refusal {
    Fork(ForkRejection),
    SubOffset(SubOffsetRejection),
    Quarantined(String),
    Full,
    Corrupt(String),
}

impl Refusal {
    pub(crate) fn of(error: &CreateError) -> Option<Self> {
        match error {
            CreateError::Fork(rejection) => Some(Self::Fork(rejection.clone())),
            CreateError::SubOffset(rejection) => Some(Self::SubOffset(*rejection)),
            CreateError::Unavailable(Unavailable::Quarantined { reason }) => {
                Some(Self::Quarantined(reason.to_string()))
            }
            CreateError::Unavailable(Unavailable::Storage(StorageError::Full)) => Some(Self::Full),
            CreateError::Unavailable(Unavailable::Storage(StorageError::Corrupt(what))) => {
                Some(Self::Corrupt(what.clone()))
            }
            _ => None,
        }
    }
}

impl From<Refusal> for CreateError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Fork(rejection) => rejection.into(),
            Refusal::SubOffset(rejection) => rejection.into(),
            Refusal::Quarantined(reason) => {
                Unavailable::Quarantined { reason: reason.into() }.into()
            }
            Refusal::Full => Unavailable::Storage(StorageError::Full).into(),
            Refusal::Corrupt(what) => Unavailable::Storage(StorageError::Corrupt(what)).into(),
        }
    }
}

/// Forks that one node does not know.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UnknownForks {
    /// The shards that the node has searched, each with the term in which it owns it.
    pub(crate) shards: BTreeMap<u32, u64>,
    pub(crate) forks: HashSet<StreamId>,
}

/// Requests of a node's subscriptions to another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum TailQuestion {
    Follow(Follow),
    News(FeedId),
    Page { wanted: WantedStreams, after: Option<StreamName> },
    Wake(WakeEvent),
    Erased(Erasure),
}

/// Identifies the feed of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FeedId {
    /// The node that receives the feed.
    pub(crate) node: String,
    /// Distinguishes successive feeds of one node.
    pub(crate) feed: u64,
}

/// Changes what a feed covers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Follow {
    pub(crate) feed: FeedId,
    pub(crate) begins: bool,
    /// Unsubscriptions: a follower and the stream that it no longer needs; `None` means all.
    pub(crate) forgotten: Vec<(u64, Option<StreamName>)>,
    /// A follower, and the streams to add for it.
    pub(crate) follower: Option<(u64, WantedStreams)>,
}

/// The answer of one node about the streams on its shards.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ShardReport<T> {
    /// The shards that the report covers, each with the term in which the node owns it.
    pub(crate) terms: BTreeMap<u32, u64>,
    pub(crate) streams: T,
}

impl<T> ShardReport<T> {
    /// Keeps only the shards that have the same term in `terms`.
    pub(crate) fn restrict(&mut self, terms: &BTreeMap<u32, u64>) {
        self.terms.retain(|shard, term| terms.get(shard) == Some(term));
    }
}

/// Changes that streams have reported.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct News {
    pub(crate) seen: Vec<(StreamName, Seen)>,
    /// The trace of the last request that changed a stream, as in `traceparent`.
    pub(crate) trace: Option<String>,
    /// Its `tracestate`.
    pub(crate) trace_state: Option<Arc<str>>,
}

impl News {
    pub(crate) fn new(seen: Vec<(StreamName, Seen)>, trace: Option<&TraceContext>) -> Self {
        let trace_state = trace.and_then(|trace| trace.state.clone());
        Self { seen, trace: trace.map(TraceContext::trace_parent), trace_state }
    }

    /// The trace of the last request that changed a stream.
    pub(crate) fn trace(&self) -> Option<Arc<TraceContext>> {
        let mut trace = TraceContext::parse(self.trace.as_ref()?.as_bytes())?;
        trace.state.clone_from(&self.trace_state);
        Some(Arc::new(trace))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_refusal_of_an_earlier_release_is_an_unknown_request() {
        let unknown = read::<()>(StatusCode::NOT_IMPLEMENTED.into_response()).await;
        assert!(unknown.expect_err("refused").is_unknown_request());
        assert!(!read::<()>(ask_again("501")).await.expect_err("refused").is_unknown_request());
    }

    #[test]
    fn news_has_the_whole_trace_of_a_request() {
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-03";
        let mut trace = TraceContext::parse(parent.as_bytes()).expect("valid");
        trace.state = Some("a=1,b=2".into());
        let sent = serde_json::to_string(&News::new(Vec::new(), Some(&trace))).expect("JSON");
        let received: News = serde_json::from_str(&sent).expect("it was just written");
        assert_eq!(received.trace().as_deref(), Some(&trace));
    }
}
