//! The interface to streams of other systems, where several systems share one storage.

use std::collections::BTreeSet;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{Erasure, Pattern, Tail};
use streamkeeper_storage::StorageError;

use super::wake_event::WakeEvent;

/// The streams of all systems, for subscriptions that follow them. Passed to
/// [`Builder::subscribed_streams`](crate::Builder::subscribed_streams).
#[async_trait]
pub trait SubscribedStreams: Send + Sync + 'static {
    /// Looks up the tails of the wanted streams on all systems, including this one.
    ///
    /// Before the lookup starts, the follower is subscribed to these streams. Each later change on
    /// another system is then reported to [`Subscriptions::tell`](crate::Subscriptions::tell),
    /// until the follower is [forgotten](Self::forget). A follower may call this again, for the
    /// same or for more streams. Fails if not all streams can be checked: a stream that is missing
    /// in the result does not exist.
    async fn tails(
        &self,
        follower: u64,
        wanted: &WantedStreams,
    ) -> Result<Vec<(StreamName, Tail)>, StorageError>;

    /// Unsubscribes a follower from one named stream, or from all streams if `stream` is `None`.
    fn forget(&self, follower: u64, stream: Option<&StreamName>);

    /// Writes the event of a wake on the system that serves the wake stream, as
    /// [`Subscriptions::write`](crate::Subscriptions::write) does there. Returns the reason if that
    /// fails. The same event may be written more than once.
    async fn write(&self, event: &WakeEvent) -> Result<(), String>;

    /// Calls [`Subscriptions::erased_here`](crate::Subscriptions::erased_here) on all systems,
    /// including this one. Fails if a subscription may have missed it.
    async fn erased(&self, erasure: &Erasure) -> Result<(), StorageError>;
}

/// A selection of streams, by pattern and by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedStreams {
    /// Selects the streams that match this pattern.
    pub pattern: Option<Pattern>,
    /// Selects the streams with these names.
    pub streams: BTreeSet<StreamName>,
}

/// One page of the selected streams, with their tails.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailPage {
    /// The streams of this page that exist.
    pub tails: Vec<(StreamName, Tail)>,
    /// The last name of this page, after which the next one starts; `None` if this is the last
    /// page.
    pub next: Option<StreamName>,
}
