//! The work under one hold: reads the batch, calls the handler, and flushes its writers.

use std::future::pending;
use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, AbortRegistration, Abortable, try_join};
use serde::de::IgnoredAny;
use tokio::time::{Instant, sleep};

use super::RetryAfter;
use super::holds::Aborts;
use super::outputs::{Confirmations, Outputs};
use super::wire::Grant;
use crate::request::PAGE_SIZE;
use crate::stream::ReadPage;
use crate::subscriptions::{Subscription, WorkItem};
use crate::transport::BoxError;
use crate::writer::handler_scope::Appends;
use crate::{Client, DataBatch, ReadError, RequestError, StreamOffset, task};

/// The longest pause that a rate limit can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// The failure of a stream that is not JSON, with [`Unit::JsonMessage`].
const NOT_JSON: &str = "`single` needs a JSON stream: in any other, one message is a whole request, \
    which can contain many appends. To accept that, use `single_request()`, or `sub work \
    --single=request`";

/// The content of one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Page,
    JsonMessage,
    AnyMessage,
}

/// The error with which a handler of a stopping worker returns its batch, without a failure. For
/// `sub work`, whose commands end in their own time.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("the batch was not finished")]
pub struct Unfinished;

/// The way in which a step has ended.
#[derive(Debug)]
pub(super) enum Ending {
    /// The handler has finished, and its output is stored.
    Handled {
        end: StreamOffset,
        has_output: bool,
        duration: Duration,
    },
    /// The handler has asked for its batch again after this time, and its output is stored.
    Deferred(Duration),
    /// There was nothing for the handler before this offset.
    Empty(StreamOffset),
    /// The data before this offset was trimmed.
    Trimmed(StreamOffset),
    /// The read has failed, but may succeed later. That is no fault of the message.
    Unavailable(ReadError),
    Failed(BoxError),
    /// The step was aborted before the call of the handler.
    NotBegun,
    /// The handler was aborted, or has returned its batch.
    Unfinished,
}

/// The properties of a worker that its steps need.
pub(super) struct Surroundings {
    /// The subscription, with a client that does not retry.
    pub(super) subscription: Subscription,
    /// The worker's own client, for the outputs that a handler names.
    pub(super) output_client: Client,
    pub(super) page_size: usize,
    pub(super) unit: Unit,
    pub(super) timeout: Option<Duration>,
    pub(super) confirmations: Confirmations,
}

pub(super) struct Step {
    surroundings: Arc<Surroundings>,
    grant: Grant,
    reading: AbortRegistration,
    handling: AbortRegistration,
}

impl Step {
    pub(super) fn new(surroundings: Arc<Surroundings>, grant: Grant) -> (Self, Aborts) {
        let (abort_reading, reading) = AbortHandle::new_pair();
        let (abort_handling, handling) = AbortHandle::new_pair();
        let aborts = Aborts { reading: abort_reading, handling: abort_handling };
        (Self { surroundings, grant, reading, handling }, aborts)
    }

    /// Runs the step, and returns the handler for the next one.
    pub(super) async fn run<F>(self, mut handle: F) -> (F, Grant, Ending)
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        let Self { surroundings, mut grant, reading, handling } = self;
        let ending = match Abortable::new(read(&surroundings, &mut grant), reading).await {
            Ok(Ok(batch)) => {
                let attempt = attempt(&surroundings, &grant, batch, &mut handle);
                tokio::select! {
                    biased;
                    ended = Abortable::new(attempt, handling) => ended.unwrap_or(Ending::Unfinished),
                    failure = exceed(surroundings.timeout) => failure,
                }
            }
            Ok(Err(ending)) => ending,
            Err(_) => Ending::NotBegun,
        };
        (handle, grant, ending)
    }
}

/// Waits for the time limit of a handler, and returns its failure.
async fn exceed(limit: Option<Duration>) -> Ending {
    let Some(limit) = limit else { return pending().await };
    sleep(limit).await;
    Ending::Failed(format!("the handler exceeded its timeout of {limit:?}").into())
}

/// Returns the batch for the handler, or the end of a step that has none.
async fn read(surroundings: &Surroundings, grant: &mut Grant) -> Result<DataBatch, Ending> {
    let read = match grant.batch.take() {
        Some(batch) => Ok(batch.into()),
        // Boxed, because most steps need no request, whose future is large.
        None => Box::pin(read_page(surroundings, grant)).await,
    };
    let start = grant.offset.clone();
    match read {
        Ok(page) if has_no_messages(&page) => Err(Ending::Empty(page.batch.next_offset.max(start))),
        Ok(page) if !page.json && surroundings.unit == Unit::JsonMessage => {
            Err(Ending::Failed(NOT_JSON.into()))
        }
        Ok(page) => Ok(DataBatch { start_offset: Some(start), ..page.batch }),
        Err(ReadError::Gone { earliest, .. }) => Err(Ending::Trimmed(earliest)),
        // The server sends a notice of the removed data.
        Err(
            ReadError::NotFound { .. } | ReadError::Deleted { .. } | ReadError::Replaced { .. },
        ) => Err(Ending::Empty(start)),
        Err(error) if error.is_retryable() => Err(Ending::Unavailable(error)),
        Err(error) => Err(Ending::Failed(error.into())),
    }
}

/// Whether a page is empty, or has only the blanks of erased messages, which end with a space.
fn has_no_messages(ReadPage { batch, json }: &ReadPage) -> bool {
    batch.data.is_empty()
        || (*json
            && batch.data.ends_with(b" ]")
            && batch.each_item::<IgnoredAny>().next().is_none())
}

/// Reads one page, without retries: they would keep the handler from other streams.
async fn read_page(surroundings: &Surroundings, grant: &Grant) -> Result<ReadPage, ReadError> {
    let stream = surroundings.subscription.stream(&grant.stream);
    let stream = stream.with_parameter(PAGE_SIZE, surroundings.page_size.to_string());
    let read = stream.with_parameter("whole-lines", "true").read_page(&grant.offset).await;
    if let Err(ReadError::Request(error)) = &read {
        // Other streams would meet the same limit.
        if let Some(pause) = retry_after(error) {
            sleep(pause).await;
        }
    }
    read
}

/// The pause that a rate limit asks for.
pub(super) fn retry_after(error: &RequestError) -> Option<Duration> {
    let RequestError::RateLimited { retry_after, .. } = error else { return None };
    retry_after.map(|pause| pause.min(MAX_RETRY_AFTER))
}

async fn attempt<F>(
    surroundings: &Surroundings,
    grant: &Grant,
    batch: DataBatch,
    handle: &mut F,
) -> Ending
where
    F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
{
    let end = batch.next_offset.clone();
    let outputs = match surroundings.page_size {
        1 => Outputs::fenced(grant, end.clone(), surroundings),
        _ => Outputs::default(),
    };
    let item = WorkItem {
        path: grant.stream.clone(),
        acked_offset: grant.offset.clone(),
        tail_offset: end.clone(),
        has_pending: true,
        attempt: grant.attempt,
        outputs: outputs.clone(),
    };
    // The handler may have given its writers to other tasks.
    let outputs = DropGuard::new(outputs, |outputs| outputs.end());
    let began = Instant::now();
    let (handled, appends) =
        Appends::during(task::catch(async { handle(&item, &batch).await })).await;
    let pause = match handled {
        Ok(Ok(())) => None,
        Ok(Err(error)) if error.is::<Unfinished>() => return Ending::Unfinished,
        Ok(Err(error)) => match pause_of(error) {
            Ok(pause) => Some(pause),
            Err(error) => return Ending::Failed(error),
        },
        Err(panic) => return Ending::Failed(format!("the handler panicked: {panic}").into()),
    };
    match (try_join(outputs.flush(), appends.stored()).await, pause) {
        (Err(error), _) => Ending::Failed(error.into()),
        (Ok(_), Some(pause)) => Ending::Deferred(pause),
        (Ok((has_output, ())), None) => {
            Ending::Handled { end, has_output, duration: began.elapsed() }
        }
    }
}

/// The pause that the error of a handler asks for, or else its failure.
fn pause_of(error: BoxError) -> Result<Duration, BoxError> {
    let RetryAfter(pause) = *error.downcast::<RetryAfter>()?;
    if pause > RetryAfter::MAX {
        let limit = "the limit of a day. To wait longer, ask again after a day";
        return Err(format!("RetryAfter({pause:?}) exceeds {limit}").into());
    }
    Ok(pause)
}
