//! Append and close.

use streamkeeper_protocol::StreamName;

use super::framing;
use super::submit::PendingAppend;
use crate::keeper::ServerExt;
use crate::{AppendError, AppendRequest, Appended, IntoStreamName, Streamkeeper, Unavailable};

impl Streamkeeper {
    /// Appends messages, closes the stream, or both in one step (PROTOCOL.md sections 5.2 and 5.3).
    ///
    /// Returns when the change is durable. A body for a JSON stream is one message, or an array of
    /// messages.
    ///
    /// Fails with [`Unavailable::Overloaded`] at once if too many bytes are pending; see
    /// [`append_when_room`](Self::append_when_room). Not cancel safe: a call that is dropped may
    /// still be done.
    ///
    /// A request counts as its body plus 1 KiB. If it alone exceeds `pending_bytes_per_stream`
    /// (64 MiB) or `pending_bytes` of the [`SystemConfig`](crate::SystemConfig), it fails with
    /// [`TooLarge`](crate::storage::StorageError::TooLarge) in [`Unavailable::Storage`], which is
    /// not retryable. Split the body, or raise the limit.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::protocol::{Producer, ProducerId};
    /// use streamkeeper::{AppendRequest, CreateRequest, AppendOutcome, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text()).await?;
    /// let appended = keeper.append(&name, AppendRequest::text("hello")).await?;
    /// assert_eq!(appended.next_offset.position(), 5);
    ///
    /// // A producer numbers its appends, so that a retry is never written twice.
    /// let id = ProducerId::parse(b"till-1")?;
    /// let request = AppendRequest::text("!").producer(Producer { id, epoch: 0, seq: 0 });
    /// assert_eq!(keeper.append(&name, request.clone()).await?.outcome, AppendOutcome::Appended);
    /// assert_eq!(keeper.append(&name, request).await?.outcome, AppendOutcome::Duplicate);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn append(
        &self,
        name: impl IntoStreamName,
        request: AppendRequest,
    ) -> Result<Appended, AppendError> {
        self.submit_new(&name.into_stream_name()?, request).await?.await
    }

    /// Appends to many streams at once, and returns one result for each request, in their order.
    ///
    /// All requests are sent before the first answer is awaited, so they share their syncs.
    /// Requests for the same stream are processed in order. The call is no transaction: each
    /// request succeeds or fails by itself, like an [`append`](Self::append). If a later request
    /// must not be stored without an earlier one, give both a
    /// [producer](AppendRequest::producer).
    ///
    /// Not cancel safe: requests of a call that is dropped may still be done.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("inbox/ada", CreateRequest::text()).await?;
    /// let requests = ["inbox/ada", "inbox/missing"].map(|name| (name, AppendRequest::text("Hi")));
    /// let results = keeper.append_many(requests).await;
    /// assert!(results[0].is_ok() && results[1].is_err());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn append_many<N: IntoStreamName>(
        &self,
        requests: impl IntoIterator<Item = (N, AppendRequest)>,
    ) -> Vec<Result<Appended, AppendError>> {
        let mut submitted = Vec::new();
        for (name, request) in requests {
            submitted.push(match name.into_stream_name() {
                Ok(name) => self.submit_new(&name, request).await,
                Err(invalid) => Err(invalid.into()),
            });
        }
        let mut results = Vec::with_capacity(submitted.len());
        for pending in submitted {
            results.push(async { pending?.await }.await);
        }
        results
    }

    /// Takes a permit for a request, and submits it.
    async fn submit_new(
        &self,
        name: &StreamName,
        request: AppendRequest,
    ) -> Result<PendingAppend<'_>, AppendError> {
        self.system.runtime.check_append_size(request.body.len())?;
        let mut permit = self.take_permit(request.body.len())?;
        if let Some(producer) = &request.producer
            && framing::is_large(&request.body)
        {
            // Later appends may overtake this one while it is framed.
            permit.hold(self.announce(&producer.id));
        }
        self.submit(name, request, self.bound, permit).await
    }

    /// Appends like [`append`](Self::append), but waits instead of failing with
    /// [`Unavailable::Overloaded`]: for writers that prefer backpressure.
    ///
    /// A request that is larger than the limits is still rejected at once. The wait has no timeout
    /// and is not first come, first served: set a deadline with [`tokio::time::timeout`]. The call
    /// is cancel safe while it waits; if it is dropped later, the outcome is unknown.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("log", CreateRequest::text()).await?;
    /// let append = keeper.append_when_room("log", AppendRequest::text("line\n"));
    /// tokio::time::timeout(Duration::from_secs(10), append).await??;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn append_when_room(
        &self,
        name: impl IntoStreamName,
        request: AppendRequest,
    ) -> Result<Appended, AppendError> {
        let name = &name.into_stream_name()?;
        self.system.runtime.check_append_size(request.body.len())?;
        self.yield_if_closing().await;
        let waiting = self.system.runtime.permit_notifier().register();
        loop {
            let returned = waiting.returned();
            // A rejected attempt would return its permit, and so end its own wait.
            if self.system.registry.has_room(name, request.body.len()) {
                match self.append(name, request.clone()).await {
                    Err(AppendError::Unavailable(Unavailable::Overloaded)) => {}
                    answer => return answer,
                }
            }
            tokio::select! {
                biased;
                why = self.writes_stop_waiting() => return Err(why.into()),
                () = returned => {}
            }
        }
    }

    /// Closes the stream: later appends are rejected, and live readers end after the last message.
    /// Closing a closed stream has no effect.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{AppendRequest, CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text()).await?;
    /// assert!(keeper.close(&name).await?.closed);
    /// assert!(keeper.append(&name, AppendRequest::text("too late")).await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn close(&self, name: impl IntoStreamName) -> Result<Appended, AppendError> {
        self.append(name, AppendRequest::closing()).await
    }
}
