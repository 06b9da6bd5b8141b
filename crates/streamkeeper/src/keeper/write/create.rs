//! Creating a stream.

use bytes::Bytes;
use futures::future::BoxFuture;
use streamkeeper_protocol::stream::{Create, ForkRequest};
use streamkeeper_protocol::{Batch, ContentType, StreamName};

use super::framing;
use crate::Streamkeeper;
use crate::error::{CreateError, Unavailable};
use crate::name::IntoStreamName;
use crate::registry::CallError;
use crate::request::{CreateRequest, Created};
use crate::runtime::{Permit, Runtime};
use crate::stream::{Message, Permits};

impl Streamkeeper {
    /// Creates a stream, or confirms that it exists as described (PROTOCOL.md sections 5.1 and
    /// 4.2).
    ///
    /// Returns once the stream is durable. Repeating the same request confirms the stream, so a
    /// retry is safe. If the stream has been closed since, the request conflicts with it, so a job
    /// that can be restarted should check [`exists`](Self::exists) first.
    ///
    /// Not cancel safe: the stream may be created even if the call is dropped.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("sessions/42")?;
    /// let request = CreateRequest::json().ttl(Duration::from_secs(3600)).body("[1, 2]");
    /// assert!(keeper.create(&name, request.clone()).await?.fresh);
    /// assert!(!keeper.create(&name, request).await?.fresh);
    ///
    /// // A fork begins with what its source has, and copies nothing.
    /// keeper.create("sessions/42-again", CreateRequest::fork_of(name)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn create(
        &self,
        name: impl IntoStreamName,
        request: CreateRequest,
    ) -> Result<Created, CreateError> {
        let name = &name.into_stream_name()?;
        let permit = self.take_permit(request.body.len())?;
        self.create_with(name, request, permit).await
    }

    /// [`create`](Self::create) with a permit that was taken before the body was read.
    pub(crate) fn create_with<'a>(
        &'a self,
        name: &'a StreamName,
        request: CreateRequest,
        permit: Permit,
    ) -> BoxFuture<'a, Result<Created, CreateError>> {
        Box::pin(async move {
            match request.fork.clone() {
                None => {
                    let content_type = request.content_type.clone().unwrap_or_default();
                    let creation = self.creation(name, request, &content_type, None).await?;
                    self.create_stream(name, creation, permit).await
                }
                Some(fork) => Box::pin(self.fork(name, request, fork, permit)).await,
            }
        })
    }

    pub(super) async fn creation(
        &self,
        name: &StreamName,
        request: CreateRequest,
        content_type: &ContentType,
        fork: Option<ForkRequest>,
    ) -> Result<Create, CreateError> {
        let id = self.system.runtime.next_id();
        Ok(Create {
            id: self.system.runtime.storage.run(name).map_or(id, |run| run.mark(id)),
            content_type: request.content_type,
            expiry: request.expiry,
            retention: request.retention,
            size_limit: request.size_limit,
            folded: request.folded,
            closed: request.closed,
            batch: first_batch(&self.system.runtime, content_type, request.body).await?,
            fork,
        })
    }

    pub(super) async fn create_stream(
        &self,
        name: &StreamName,
        creation: Create,
        permit: Permit,
    ) -> Result<Created, CreateError> {
        // An existing stream keeps a name that a new one may not have.
        if let Err(invalid) = name.check_new()
            && let Err(CallError::NotFound) = self.system.registry.open(name).await.map(drop)
        {
            return Err(invalid.into());
        }
        let batch = creation.batch.as_ref();
        let bytes = batch.map_or(0, |batch| batch.payload().len());
        let memory = batch.map_or(0, Batch::memory);
        let mut permit = permit;
        permit.cover(usize::try_from(memory).unwrap_or(usize::MAX))?;
        let permits = Permits::new(permit, bytes, None);
        let request = |reply| Message::Create { creation: Box::new(creation), permits, reply };
        self.system.registry.call(name, request).await
    }
}

impl From<CallError> for CreateError {
    fn from(error: CallError) -> Self {
        match error {
            // Returned for reserved names only.
            CallError::NotFound => Unavailable::Restarting.into(),
            CallError::Unavailable(why) => why.into(),
        }
    }
}

/// Returns the initial messages of a stream. For JSON an empty array gives an empty stream (section
/// 9.1.3).
async fn first_batch(
    runtime: &Runtime,
    content_type: &ContentType,
    body: Bytes,
) -> Result<Option<Batch>, CreateError> {
    if content_type.is_json() && !body.is_empty() {
        return Ok(framing::frame(runtime, &body).await?);
    }
    Ok(Batch::one(body))
}
