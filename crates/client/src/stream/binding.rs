//! Binds writes to one incarnation of a stream, so that they cannot change a later stream of the
//! same name. An extension of the protocol.

use streamkeeper_protocol::header_name::STREAM_INCARNATION;

use super::Stream;
use crate::error::BufferedResponse;
use crate::request::{Call, Repeatable};
use crate::{RequestError, StreamError};

impl Stream {
    /// Returns a handle for the stream that has this name now. After that stream is deleted and
    /// created again, appends, closing, trims, erasures, deletion and [`head`](Self::head) fail
    /// with `Replaced` and change nothing. Reads, `create` and `fork` use the name only.
    ///
    /// With a server that reports no [`incarnation`](Self::incarnation), the handle is not bound.
    /// A write can then reach the new stream. If a `Writer` notices that, it fails with
    /// `StaleEpoch`, `Replaced` or `SequenceGap`.
    ///
    /// On an unbound handle, `close`, `trim`, `erase` and `delete` bind themselves for their
    /// retries. Binding takes one `HEAD` request, so if your credential may not read, they are not
    /// retried after an unknown outcome. An `append` never binds itself: with `producer` or
    /// `repeat`, its retry can reach the new stream.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use streamkeeper_client::StreamError;
    ///
    /// let answer = client.stream("answer");
    /// answer.create().await?;
    /// let first = answer.bind().await?;
    /// answer.delete().await?;
    /// answer.create().await?;
    /// assert!(matches!(first.delete().await, Err(StreamError::Replaced { .. })));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`head`](Self::head).
    pub async fn bind(&self) -> Result<Self, StreamError> {
        Ok(self.bound_to(self.head().await?.incarnation))
    }

    /// Returns a handle that is [bound](Self::bind) to an incarnation that the server reported
    /// earlier. Sends nothing.
    #[must_use]
    pub fn with_incarnation(mut self, incarnation: &str) -> Self {
        self.incarnation = Some(incarnation.into());
        self
    }

    /// The incarnation to which the handle is [bound](Self::bind).
    pub fn incarnation(&self) -> Option<&str> {
        self.incarnation.as_deref()
    }

    /// The same handle, bound to the incarnation in a response unless it is bound already.
    pub(crate) fn bound_to(&self, reported: Option<String>) -> Self {
        let incarnation = self.incarnation.clone().or(reported.map(Into::into));
        Self { incarnation, ..self.clone() }
    }

    /// Adds the binding of the handle to a request that writes.
    pub(crate) fn bound(&self, mut call: Call) -> Result<Call, RequestError> {
        if let Some(incarnation) = &self.incarnation {
            call.header(STREAM_INCARNATION, incarnation)?;
            call.expected.is_bound = true;
        }
        Ok(call)
    }

    /// Sends a request that is idempotent only as long as the stream is not replaced. All of its
    /// attempts are bound to the same incarnation.
    pub(super) async fn execute_bound(&self, call: Call) -> Result<BufferedResponse, RequestError> {
        if self.incarnation.is_some() || call.repeatable == Repeatable::IfNotExecuted {
            return self.client.execute(&self.bound(call)?).await;
        }
        match self.bind().await {
            Ok(stream) => {
                let response = self.client.execute(&stream.bound(call.clone())?).await?;
                // Otherwise the stream was replaced before the first attempt, and the caller means
                // whichever stream has the name.
                if response.in_doubt || !response.is_replaced() {
                    return Ok(response);
                }
            }
            Err(StreamError::Request(error)) if error.is_retryable() => {
                return Err(error.before(call.context()));
            }
            // The credential may not read, or the request itself will fail with the right error.
            Err(_) => {}
        }
        self.client.execute(&Call { repeatable: Repeatable::IfNotExecuted, ..call }).await
    }
}
