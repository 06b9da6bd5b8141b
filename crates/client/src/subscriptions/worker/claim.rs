//! The work under one lease: reads each stream, calls the handler, and acknowledges each batch.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::heartbeat::retry_interval;
use super::unfinished::UnfinishedStreams;
use super::{Worker, WorkerEvent};
use crate::subscriptions::{Ack, Lease, SubscriptionError, WorkItem};
use crate::transport::BoxError;
use crate::{DataBatch, ReadError, RequestError, StreamOffset};

/// Time that one claim spends on retries. New work is found only by the next claim.
const TIME_FOR_RETRIES: Duration = Duration::from_secs(1);

/// The work under one lease.
pub(super) struct Claim<'a, F> {
    pub(super) worker: &'a Worker,
    pub(super) lease: &'a Lease,
    pub(super) handle: &'a mut F,
    pub(super) unfinished: &'a mut UnfinishedStreams,
    /// Whether a cursor has moved.
    pub(super) has_progressed: bool,
}

impl<F> Claim<'_, F>
where
    F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
{
    /// Works on the streams that are due. Fails only if the lease is no longer usable.
    pub(super) async fn work(&mut self, due: Vec<WorkItem>) -> Result<(), SubscriptionError> {
        let mut first_retry = None;
        for item in &due {
            if self.unfinished.has_failed(&item.path)
                && first_retry.get_or_insert_with(Instant::now).elapsed() >= TIME_FOR_RETRIES
            {
                break;
            }
            self.work_on(item).await?;
        }
        Ok(())
    }

    /// Works on one stream up to its end at the time of the claim, or until it fails.
    async fn work_on(&mut self, item: &WorkItem) -> Result<(), SubscriptionError> {
        let path = &item.path;
        let mut cursor = item.acked_offset.clone();
        loop {
            let handled = match self.unfinished.handled(path) {
                Some(end) => Some(end),
                None => self.next_batch(item, &cursor).await,
            };
            let Some(end) = handled else { return Ok(()) };
            // The record outlives this lease, in case the acknowledgement does not arrive.
            self.unfinished.handle(path, &cursor, end.clone(), Instant::now());
            match self.acknowledge(Ack { stream: path.clone(), offset: end.clone() }).await {
                Ok(()) => self.unfinished.forget(path),
                Err(error @ SubscriptionError::Conflict { .. }) => {
                    self.fail(path, &cursor, error.into());
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
            self.has_progressed = true;
            if end >= item.tail_offset {
                return Ok(());
            }
            cursor = end;
        }
    }

    /// Handles or skips the data at the cursor, and returns the offset after it. `None` if the
    /// stream cannot proceed now.
    async fn next_batch(&mut self, item: &WorkItem, cursor: &StreamOffset) -> Option<StreamOffset> {
        let path = &item.path;
        let error = match self.read(item, cursor).await {
            Ok(batch) if batch.data.is_empty() && batch.next_offset <= *cursor => {
                // Without this, an earlier failure would make the stream due again at once.
                self.unfinished.forget(path);
                return None;
            }
            Ok(batch) if batch.data.is_empty() => return Some(batch.next_offset),
            Ok(mut batch) => {
                batch.start_offset = Some(cursor.clone());
                match (self.handle)(item, &batch).await {
                    Ok(()) => return Some(batch.next_offset),
                    Err(error) => error,
                }
            }
            // Removed data is acknowledged, or it would remain pending.
            Err(ReadError::Gone { earliest, .. }) => {
                self.report_skipped(path, cursor, &earliest);
                return Some(earliest);
            }
            Err(
                ReadError::NotFound { .. } | ReadError::Deleted { .. } | ReadError::Replaced { .. },
            ) if !self.unfinished.has_failed(path) => {
                self.report_skipped(path, cursor, &item.tail_offset);
                // The subscription may name the stream until it learns of the deletion.
                self.unfinished.fail(path, cursor, Instant::now());
                return None;
            }
            Err(error) => error.into(),
        };
        self.fail(path, cursor, error);
        None
    }

    /// Reads one page. Waits only for a rate limit, which other streams would meet as well.
    async fn read(&mut self, item: &WorkItem, from: &StreamOffset) -> Result<DataBatch, ReadError> {
        loop {
            match self.lease.stream(item).read(from.clone()).await {
                Err(ReadError::Request(RequestError::RateLimited { retry_after, .. })) => {
                    sleep(retry_after.unwrap_or_default().max(retry_interval(self.lease))).await;
                }
                read => return read,
            }
        }
    }

    /// Repeats an acknowledgement until the server answers. The end of the lease cancels this.
    async fn acknowledge(&mut self, ack: Ack) -> Result<(), SubscriptionError> {
        let acks = [ack];
        loop {
            match self.lease.ack(&acks).await {
                Err(error) if error.is_retryable() => sleep(retry_interval(self.lease)).await,
                answer => return answer,
            }
        }
    }

    fn fail(&mut self, path: &str, cursor: &StreamOffset, error: BoxError) {
        let (failures, pause) = self.unfinished.fail(path, cursor, Instant::now());
        self.worker.report(&WorkerEvent::Failed { path: path.to_owned(), error, failures, pause });
    }

    fn report_skipped(&self, path: &str, from: &StreamOffset, to: &StreamOffset) {
        let path = path.to_owned();
        self.worker.report(&WorkerEvent::Skipped { path, from: from.clone(), to: to.clone() });
    }
}
