//! The work under one lease: reads each stream, calls a handler, and acknowledges each batch.
//!
//! Each handler takes one stream after the other from a common queue. One loop beside them sends
//! all acknowledgements that have gathered during its last request.

use std::collections::VecDeque;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::channel::oneshot;
use futures::future::{join_all, try_join};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::heartbeat::retry_interval;
use super::unfinished::UnfinishedStreams;
use super::{Worker, WorkerEvent};
use crate::subscriptions::{Ack, Lease, SubscriptionError, WorkItem};
use crate::transport::BoxError;
use crate::{DataBatch, ReadError, RequestError, StreamOffset};

/// Time that one claim spends on retries. New work is found only by the next claim.
const TIME_FOR_RETRIES: Duration = Duration::from_secs(1);

/// Maximum acknowledgements of one request. With the longest names, they fit the server's 1 MiB.
const MAX_ACKS: usize = 256;

/// The work under one lease.
pub(super) struct Claim<'a> {
    worker: &'a Worker,
    lease: &'a Lease,
    unfinished: &'a Mutex<UnfinishedStreams>,
    /// The streams that no handler has taken yet.
    due: Mutex<VecDeque<WorkItem>>,
    first_retry: OnceLock<Instant>,
    has_progressed: AtomicBool,
}

/// A batch that waits for its acknowledgement. Each stream has at most one.
struct Handled {
    ack: Ack,
    cursor: StreamOffset,
    /// Receives the confirmation, or is dropped if the server refuses.
    confirmed: oneshot::Sender<()>,
}

impl<'a> Claim<'a> {
    pub(super) fn new(
        worker: &'a Worker,
        lease: &'a Lease,
        unfinished: &'a Mutex<UnfinishedStreams>,
    ) -> Self {
        let due = unfinished.lock().plan(lease.items(), Instant::now());
        Self {
            worker,
            lease,
            unfinished,
            due: Mutex::new(due.into()),
            first_retry: OnceLock::new(),
            has_progressed: AtomicBool::new(false),
        }
    }

    /// Whether a cursor has moved.
    pub(super) fn has_progressed(&self) -> bool {
        self.has_progressed.load(Ordering::Relaxed)
    }

    /// Works on the streams that are due. Fails only if the lease is no longer usable.
    pub(super) async fn work<F>(&self, handlers: &mut [F]) -> Result<(), SubscriptionError>
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        let (acks, queued) = unbounded();
        let needed = self.due.lock().len();
        let mut working = Vec::new();
        for handle in handlers.iter_mut().take(needed) {
            working.push(self.work_with(handle, acks.clone()));
        }
        drop(acks);
        let working = async { Ok(join_all(working).await) };
        try_join(working, self.acknowledge_all(queued)).await.map(drop)
    }

    async fn work_with<F>(&self, handle: &mut F, acks: UnboundedSender<Handled>)
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        while let Some(item) = self.next_stream() {
            self.work_on(&item, handle, &acks).await;
        }
    }

    /// Takes the next stream. Those that have failed come last.
    fn next_stream(&self) -> Option<WorkItem> {
        let item = self.due.lock().pop_front()?;
        let is_too_late = self.unfinished.lock().has_failed(&item.path)
            && self.first_retry.get_or_init(Instant::now).elapsed() >= TIME_FOR_RETRIES;
        (!is_too_late).then_some(item)
    }

    /// Works on one stream up to its end at the time of the claim, or until it fails.
    async fn work_on<F>(&self, item: &WorkItem, handle: &mut F, acks: &UnboundedSender<Handled>)
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        let path = &item.path;
        let mut cursor = item.acked_offset.clone();
        loop {
            let handled = self.unfinished.lock().handled(path);
            let handled = match handled {
                Some(end) => Some(end),
                None => self.next_batch(item, &cursor, handle).await,
            };
            let Some(end) = handled else { return };
            // The record outlives this lease, in case the acknowledgement does not arrive.
            self.unfinished.lock().handle(path, &cursor, end.clone(), Instant::now());
            let ack = Ack { stream: path.clone(), offset: end.clone() };
            let (confirmed, confirmation) = oneshot::channel();
            // The receiver outlives the handlers.
            let _ = acks.unbounded_send(Handled { ack, cursor, confirmed });
            // Only the stream's next batch waits, so a crash repeats at most one of its batches.
            if end >= item.tail_offset || confirmation.await.is_err() {
                return;
            }
            cursor = end;
        }
    }

    /// Sends acknowledgements until all handlers have ended.
    async fn acknowledge_all(
        &self,
        queued: UnboundedReceiver<Handled>,
    ) -> Result<(), SubscriptionError> {
        let mut queued = queued.ready_chunks(MAX_ACKS);
        while let Some(batches) = queued.next().await {
            let acks: Vec<Ack> = batches.iter().map(|handled| handled.ack.clone()).collect();
            let together = self.acknowledge(&acks).await;
            for Handled { ack, cursor, confirmed } in batches {
                let answer = match &together {
                    // The server refuses all because of one, and only that stream is to fail.
                    Err(SubscriptionError::Conflict { .. }) if acks.len() > 1 => {
                        self.acknowledge(std::slice::from_ref(&ack)).await
                    }
                    together => together.clone(),
                };
                match answer {
                    Ok(()) => {
                        self.unfinished.lock().forget(&ack.stream);
                        self.has_progressed.store(true, Ordering::Relaxed);
                        // Nobody waits after the last batch of a stream.
                        let _ = confirmed.send(());
                    }
                    Err(error @ SubscriptionError::Conflict { .. }) => {
                        self.fail(&ack.stream, &cursor, error.into());
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Handles or skips the data at the cursor, and returns the offset after it. `None` if the
    /// stream cannot proceed now.
    async fn next_batch<F>(
        &self,
        item: &WorkItem,
        cursor: &StreamOffset,
        handle: &mut F,
    ) -> Option<StreamOffset>
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        let path = &item.path;
        let error = match self.read(item, cursor).await {
            Ok(batch) if batch.data.is_empty() && batch.next_offset <= *cursor => {
                // Without this, an earlier failure would make the stream due again at once.
                self.unfinished.lock().forget(path);
                return None;
            }
            Ok(batch) if batch.data.is_empty() => return Some(batch.next_offset),
            Ok(mut batch) => {
                batch.start_offset = Some(cursor.clone());
                match handle(item, &batch).await {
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
            ) if !self.unfinished.lock().has_failed(path) => {
                self.report_skipped(path, cursor, &item.tail_offset);
                // The subscription may name the stream until it learns of the deletion.
                self.unfinished.lock().fail(path, cursor, Instant::now());
                return None;
            }
            Err(error) => error.into(),
        };
        self.fail(path, cursor, error);
        None
    }

    /// Reads one page. Waits only for a rate limit, which other streams would meet as well.
    async fn read(&self, item: &WorkItem, from: &StreamOffset) -> Result<DataBatch, ReadError> {
        loop {
            match self.lease.stream(item).read(from.clone()).await {
                Err(ReadError::Request(RequestError::RateLimited { retry_after, .. })) => {
                    sleep(retry_after.unwrap_or_default().max(retry_interval(self.lease))).await;
                }
                read => return read,
            }
        }
    }

    /// Repeats acknowledgements until the server answers. The end of the lease cancels this.
    async fn acknowledge(&self, acks: &[Ack]) -> Result<(), SubscriptionError> {
        loop {
            match self.lease.ack(acks).await {
                Err(error) if error.is_retryable() => sleep(retry_interval(self.lease)).await,
                answer => return answer,
            }
        }
    }

    fn fail(&self, path: &str, cursor: &StreamOffset, error: BoxError) {
        let (failures, pause) = self.unfinished.lock().fail(path, cursor, Instant::now());
        self.worker.report(&WorkerEvent::Failed { path: path.to_owned(), error, failures, pause });
    }

    fn report_skipped(&self, path: &str, from: &StreamOffset, to: &StreamOffset) {
        let path = path.to_owned();
        self.worker.report(&WorkerEvent::Skipped { path, from: from.clone(), to: to.clone() });
    }
}
