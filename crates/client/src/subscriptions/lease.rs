//! Claimed work: acknowledge it in steps, extend the lease, finish or release it.

use std::time::Duration;

use http::Method;

use super::wire::{AckBody, AckEntry, Acked, Claimed, ReleaseBody};
use super::{Subscription, SubscriptionError, WorkItem};
use crate::{Stream, StreamOffset};

/// Acknowledges that `stream` was processed up to `offset`.
///
/// ```
/// use streamkeeper_client::subscriptions::{Ack, WorkItem};
///
/// /// All that there was at the claim.
/// fn all(items: &[WorkItem]) -> Vec<Ack> {
///     let ack = |item: &WorkItem| {
///         Ack { stream: item.path.clone(), offset: item.tail_offset.clone() }
///     };
///     items.iter().map(ack).collect()
/// }
/// assert!(all(&[]).is_empty());
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    /// The path of the stream.
    pub stream: String,
    /// The offset after the processed data.
    pub offset: StreamOffset,
}

/// Claimed work. The lease ends when the work is finished or released, or after `ttl` without a
/// request.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::SubscriptionSpec;
/// use streamkeeper_client::subscriptions::Ack;
///
/// client.stream("wakes").create().content_type("application/json").await?;
/// let subscription = client.subscription("resize");
/// subscription.create(&SubscriptionSpec::pull_wake("wakes").pattern("images/*")).await?;
/// client.stream("images/1").create().content_type("text/plain").data("a cat").await?;
/// // Work is there as soon as the server has seen the append.
/// # let lease = loop {
/// #     match subscription.claim("worker-1").await {
/// #         Err(streamkeeper_client::SubscriptionError::NoPendingWork { .. }) => {
/// #             tokio::task::yield_now().await
/// #         }
/// #         claimed => break claimed?,
/// #     }
/// # };
/// # /*
/// let lease = subscription.claim("worker-1").await?;
/// # */
/// let item = &lease.items()[0];
/// let batch = lease.stream(item).read(item.acked_offset.clone()).await?;
/// assert_eq!(batch.text()?, "a cat");
/// lease.finish(&[Ack { stream: item.path.clone(), offset: batch.next_offset }]).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lease {
    subscription: Subscription,
    claimed: Claimed,
}

impl Lease {
    pub(super) fn new(subscription: Subscription, claimed: Claimed) -> Self {
        Self { subscription, claimed }
    }

    /// The streams with their acknowledged offsets.
    pub fn items(&self) -> &[WorkItem] {
        &self.claimed.streams
    }

    /// Returns a handle for one of the streams.
    pub fn stream(&self, item: &WorkItem) -> Stream {
        self.subscription.stream(&item.path)
    }

    /// Time after which the lease expires without a request.
    pub fn ttl(&self) -> Duration {
        Duration::from_millis(self.claimed.lease_ttl_ms)
    }

    /// The number of the wake.
    pub fn generation(&self) -> u64 {
        self.claimed.generation
    }

    /// Acknowledges data and keeps the lease.
    ///
    /// # Errors
    ///
    /// The lease has ended, or the request failed.
    pub async fn ack(&self, acks: &[Ack]) -> Result<(), SubscriptionError> {
        self.send_acks(acks, false).await.map(drop)
    }

    /// Extends the lease.
    ///
    /// # Errors
    ///
    /// The lease has ended, or the request failed.
    pub async fn heartbeat(&self) -> Result<(), SubscriptionError> {
        self.ack(&[]).await
    }

    /// Acknowledges data and ends the lease. Returns whether more work is already pending.
    ///
    /// # Errors
    ///
    /// The lease has ended, or the request failed.
    pub async fn finish(&self, acks: &[Ack]) -> Result<bool, SubscriptionError> {
        Ok(self.send_acks(acks, true).await?.next_wake)
    }

    /// Releases the work unprocessed.
    ///
    /// # Errors
    ///
    /// The lease has ended, or the request failed.
    pub async fn release(&self) -> Result<(), SubscriptionError> {
        let Claimed { wake_id, generation, token, .. } = &self.claimed;
        let body = ReleaseBody { wake_id, generation: *generation };
        self.subscription.post("/release", token, &body).await
    }

    async fn send_acks(&self, acks: &[Ack], done: bool) -> Result<Acked, SubscriptionError> {
        let Claimed { wake_id, generation, token, .. } = &self.claimed;
        let acks: Vec<_> = acks
            .iter()
            .map(|ack| AckEntry { stream: &ack.stream, offset: ack.offset.as_str() })
            .collect();
        let body = AckBody { wake_id, generation: *generation, acks: &acks, done };
        self.subscription.json(Method::POST, "/ack", Some(token), &body, "ok").await
    }
}
