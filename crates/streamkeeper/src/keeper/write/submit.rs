//! The two steps of every append: submit it to its stream, and wait for its outcome.
//!
//! A caller with many appends submits them all before it waits. They then keep their order and
//! share a sync.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::{Either, ready};
use streamkeeper_protocol::stream::{Append, AppendRejection, StreamId};
use streamkeeper_protocol::{Batch, ContentType, Producer, StreamName, json};

use super::framing;
use crate::registry::{CallError, PendingCall};
use crate::retention::RetentionSystem;
use crate::runtime::Permit;
use crate::stream::{Message, Permits, View};
use crate::{AppendError, AppendRequest, Appended, Streamkeeper, TraceContext};

/// An append that has its place in the order of its stream. It completes when the append is
/// durable or has failed. Dropping it does not withdraw the append.
#[must_use = "the append may fail"]
pub struct PendingAppend<'a> {
    call: PendingCall<'a, Appended, AppendError>,
    /// The receiver of a refusal, and the stream. `None` in a system that never had a rule.
    retention: Option<(&'a RetentionSystem, StreamName)>,
}

impl PendingAppend<'_> {
    /// Whether the outcome is known already, as it is after a refusal by the stream's limits.
    pub fn is_answered(&self) -> bool {
        self.call.is_answered()
    }
}

impl Future for PendingAppend<'_> {
    type Output = Result<Appended, AppendError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = self.call.poll_unpin(context);
        if let Poll::Ready(Err(AppendError::Unavailable(_))) = &polled
            && let Some((retention, name)) = &self.retention
        {
            retention.note_refused_append(name);
        }
        polled
    }
}

impl std::fmt::Debug for PendingAppend<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PendingAppend").finish_non_exhaustive()
    }
}

impl Streamkeeper {
    /// The incarnation to which this handle is [bound](Self::bound_to).
    pub(crate) fn incarnation(&self) -> Option<StreamId> {
        self.bound
    }

    /// Submits an append, which `bound` restricts to one incarnation. Most are submitted by the
    /// call itself. The future waits only if the body needs the stream's type or is large JSON.
    pub(crate) fn submit<'a, 'n>(
        &'a self,
        name: &'n StreamName,
        request: AppendRequest,
        bound: Option<StreamId>,
        permit: Permit,
    ) -> impl Future<Output = Result<PendingAppend<'a>, AppendError>> + Send + use<'a, 'n> {
        let trace = request.trace.clone();
        let permits = Permits::new(permit, request.body.len(), trace);
        match try_frame(request) {
            Ok(append) => Either::Left(ready(self.submit_framed(name, append, bound, permits))),
            Err(request) => Either::Right(Box::pin(async move {
                let append = self.frame_for_stream(name, request, bound).await;
                if let Err(AppendError::Unavailable(_)) = append {
                    self.system.retention.note_refused_append(name);
                }
                self.submit_framed(name, append?, bound, permits)
            })),
        }
    }

    /// Appends messages that are framed already.
    pub(super) async fn append_framed(
        &self,
        name: &StreamName,
        append: Arc<Append>,
        trace: Option<&Arc<TraceContext>>,
    ) -> Result<Appended, AppendError> {
        let bytes = memory_of(&append);
        self.system.runtime.check_append_size(bytes)?;
        let permits = Permits::new(self.take_permit(bytes)?, bytes, trace.cloned());
        self.submit_framed(name, append, self.bound, permits)?.await
    }

    fn submit_framed(
        &self,
        name: &StreamName,
        append: Arc<Append>,
        bound: Option<StreamId>,
        mut permits: Permits,
    ) -> Result<PendingAppend<'_>, AppendError> {
        permits.cover(memory_of(&append))?;
        let request = |reply| Message::Append { append, bound, permits, reply };
        let has_rules = self.system.runtime.rules.version() > 0;
        let retention = has_rules.then(|| (&*self.system.retention, name.clone()));
        Ok(PendingAppend { call: self.system.registry.call(name, request), retention })
    }

    /// Frames a request that [`try_frame`] has returned.
    async fn frame_for_stream(
        &self,
        name: &StreamName,
        mut request: Box<AppendRequest>,
        bound: Option<StreamId>,
    ) -> Result<Arc<Append>, AppendError> {
        let view = self.system.registry.open_to_append(name).await?.view();
        if view.live().zip(bound).is_some_and(|(live, bound)| live.id != bound) {
            return Err(AppendRejection::NotFound.into());
        }
        if request.content_type.is_none() && request.stream_type {
            request.content_type = view.live().map(|live| live.config.content_type.clone());
        }
        let Some(received) = json_type(&request) else { return Ok(unsplit(*request)) };
        let error = match framing::frame(&self.system.runtime, &request.body).await {
            Ok(Some(batch)) => return Ok(with_batch(*request, Some(batch))),
            Ok(None) => AppendError::EmptyArray,
            Err(invalid) => invalid.into(),
        };
        Err(precedence(&view, received, &request.producer).unwrap_or(error))
    }
}

impl From<CallError> for AppendError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotFound => AppendRejection::NotFound.into(),
            CallError::Unavailable(why) => why.into(),
        }
    }
}

/// Frames the body in the caller's task, so that the actor never parses. Returns the request if
/// that needs the stream or takes long: its type is the stream's, or its JSON is large or invalid.
///
/// JSON is framed regardless of the stream's type: a stream of another type rejects it anyway. So
/// no race with a creation can bring unframed JSON into a JSON stream.
fn try_frame(request: AppendRequest) -> Result<Arc<Append>, Box<AppendRequest>> {
    if request.content_type.is_none() && request.stream_type {
        return Err(Box::new(request));
    }
    if json_type(&request).is_none() {
        return Ok(unsplit(request));
    }
    match (!framing::is_large(&request.body)).then(|| json::frame(&request.body)) {
        Some(Ok(Some(batch))) => Ok(with_batch(request, Some(batch))),
        _ => Err(Box::new(request)),
    }
}

/// The content type of a request whose body is JSON.
fn json_type(request: &AppendRequest) -> Option<&ContentType> {
    request.content_type.as_ref().filter(|given| given.is_json() && !request.body.is_empty())
}

/// The append of a request whose body is at most one message.
fn unsplit(mut request: AppendRequest) -> Arc<Append> {
    let batch = Batch::one(std::mem::take(&mut request.body));
    with_batch(request, batch)
}

fn with_batch(request: AppendRequest, batch: Option<Batch>) -> Arc<Append> {
    let AppendRequest { content_type, if_match, producer, note, claim, seq, close, .. } = request;
    Arc::new(Append { content_type, batch, if_match, producer, note, claim, seq, close })
}

/// Memory of the messages of an append, in bytes.
pub(super) fn memory_of(append: &Append) -> usize {
    usize::try_from(append.batch.as_ref().map_or(0, Batch::memory)).unwrap_or(usize::MAX)
}

/// Returns the error that takes precedence over an invalid body: first the stream's closure, then
/// its type (section 5.2, error precedence).
fn precedence(
    view: &View,
    received: &ContentType,
    producer: &Option<Producer>,
) -> Option<AppendError> {
    let live = view.live()?;
    let expected = &live.config.content_type;
    if live.closed && producer.is_none() {
        let next_offset = live.offset(live.tail);
        return Some(AppendRejection::Closed { next_offset }.into());
    }
    let expected = expected.clone();
    let received = received.clone();
    let mismatch = !expected.takes(&received);
    mismatch.then(|| AppendRejection::ContentTypeMismatch { expected, received }.into())
}
