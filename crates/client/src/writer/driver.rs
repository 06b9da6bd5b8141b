//! Executes the decisions of the state machine. Holds the state that the handles and the task of a
//! writer share.

mod task;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell, Semaphore, oneshot};
use tokio::time::Instant;

use super::machine::{BatchLimits, BatchResult, Machine, Outcome};
use super::open_batch::{Encoding, SealedBatch};
use super::{Receipt, Unwritten, Writer, WriterError, WriterStats};
use crate::error::is_json;
use crate::{Appended, Stream, StreamError, StreamOffset};

type ReceiptSender = oneshot::Sender<Result<Receipt, WriterError>>;

/// Called once if the writer fails.
pub(super) type OnWriterError = dyn Fn(&WriterError, Vec<Unwritten>) + Send + Sync;

/// Called with the epoch, the sequence number and the items of a batch before it is sent.
pub(super) type OnSend = dyn Fn(u64, u64, &[Bytes]) + Send + Sync;

/// The options of the builder.
pub(super) struct Options {
    pub(super) stream: Stream,
    pub(super) producer_id: String,
    /// Whether the id is that of a temporary producer.
    pub(super) is_temporary: bool,
    pub(super) epoch: u64,
    /// Whether the writer takes a later epoch if the server already knows `epoch`.
    pub(super) auto_claim: bool,
    pub(super) limits: BatchLimits,
    pub(super) linger: Duration,
    pub(super) max_unacknowledged_bytes: usize,
    pub(super) on_send: Option<Arc<OnSend>>,
    pub(super) on_error: Option<Arc<OnWriterError>>,
}

/// State shared by the handles and the task.
pub(super) struct Shared {
    options: Options,
    /// The stream of the options, bound if the server reports its incarnation.
    stream: OnceCell<Stream>,
    /// The encoding of batches, and the content type for which it was chosen.
    encoding: OnceCell<(Encoding, Arc<str>)>,
    core: Mutex<Core>,
    /// Wakes the task when there is data to send, or when the writer stops.
    work: Notify,
    /// Wakes tasks that wait for confirmations.
    progress: Notify,
    /// The bytes that may still be unacknowledged.
    capacity: Semaphore,
    bound: usize,
    /// Whether the last item has completed a batch.
    completed: AtomicBool,
}

struct Core {
    machine: Machine<ReceiptSender>,
    linger_until: Option<Instant>,
    failure: Option<WriterError>,
    /// The end of the stream before the first batch, if the writer has requested it.
    found_offset: Option<StreamOffset>,
    last_offset: Option<StreamOffset>,
    stats: WriterStats,
    /// `close` was called, so that calling it again is no error.
    closing: bool,
    /// The item with which `close` was called.
    last_item: Option<Bytes>,
    /// No more items are taken.
    stopped: bool,
}

pub(super) fn start(options: Options) -> Writer {
    let bound = options.max_unacknowledged_bytes.min(u32::MAX as usize >> 3);
    let mut machine = Machine::new(options.limits, options.epoch, options.auto_claim);
    if options.is_temporary {
        machine.set_temporary();
    }
    let shared = Arc::new(Shared {
        options,
        stream: OnceCell::new(),
        encoding: OnceCell::new(),
        core: Mutex::new(Core {
            machine,
            linger_until: None,
            failure: None,
            found_offset: None,
            last_offset: None,
            stats: WriterStats::default(),
            closing: false,
            last_item: None,
            stopped: false,
        }),
        work: Notify::new(),
        progress: Notify::new(),
        capacity: Semaphore::new(bound),
        bound,
        completed: AtomicBool::new(false),
    });
    task::spawn(shared.clone());
    Writer::new(shared)
}

impl Shared {
    pub(super) async fn append(
        &self,
        item: Bytes,
        receipt: Option<ReceiptSender>,
    ) -> Result<(), WriterError> {
        let encoding = match self.encoding.get() {
            Some((encoding, _)) => *encoding,
            // Boxed, because the future of a request is large and would enlarge that of every
            // append.
            None => Box::pin(self.learn_encoding()).await?,
        };
        check(&item, encoding)?;
        if self.completed.load(Ordering::Relaxed) && self.completed.swap(false, Ordering::Relaxed) {
            // A loop of appends can run without ever waiting. Yielding once a batch lets other
            // tasks run, including the one that sends.
            tokio::task::yield_now().await;
        }
        let bytes = self.permits(item.len());
        let permits = match self.capacity.try_acquire_many(bytes) {
            Ok(permits) => permits,
            // Boxed for the same reason.
            Err(_) => {
                let permits = Box::pin(self.capacity.acquire_many(bytes)).await;
                permits.map_err(|_| self.failure())?
            }
        };
        let mut core = self.core.lock();
        if let Some(failure) = &core.failure {
            return Err(failure.clone());
        }
        core.machine.encode_as(encoding);
        if core.stopped || !core.machine.push(&item, receipt) {
            return Err(WriterError::Stopped);
        }
        permits.forget();
        core.stats.appended += 1;
        let lingers = core.machine.lingers();
        let begins = lingers && core.linger_until.is_none();
        let completed = core.machine.completed_batch();
        if begins {
            core.linger_until = Some(Instant::now() + self.options.linger);
        }
        drop(core);
        if completed {
            self.completed.store(true, Ordering::Relaxed);
        }
        if begins || completed || !lingers {
            self.work.notify_one();
        }
        Ok(())
    }

    /// Permits of an item, or of the items of a batch that was confirmed.
    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.clamp(1, self.bound)).unwrap_or(u32::MAX)
    }

    /// Returns the stream to which the writer is bound. The first call requests its incarnation.
    pub(super) async fn bind(&self) -> Result<&Stream, StreamError> {
        let stream = &self.options.stream;
        let bind = async || match stream.incarnation() {
            Some(_) => Ok(stream.clone()),
            None => match stream.head().await {
                Ok(found) => {
                    self.core.lock().found_offset = Some(found.next_offset);
                    Ok(stream.bound_to(found.incarnation))
                }
                // The credential may only append.
                Err(StreamError::Request(error)) if !error.is_retryable() => Ok(stream.clone()),
                Err(error) => Err(error),
            },
        };
        self.stream.get_or_try_init(bind).await
    }

    async fn learn_encoding(&self) -> Result<Encoding, WriterError> {
        let encoding = self.encoding.get_or_try_init(async || {
            let content_type = match self.options.stream.known_content_type() {
                Some(known) => known,
                None => self.bind().await?.content_type().await?,
            };
            let encoding = if is_json(&content_type) { Encoding::Json } else { Encoding::Bytes };
            Ok((encoding, content_type))
        });
        encoding.await.map(|(encoding, _)| *encoding).map_err(not_sent)
    }

    pub(super) async fn flush(&self) -> Result<(), WriterError> {
        let target = {
            let mut core = self.core.lock();
            core.machine.linger_expired();
            core.machine.appended()
        };
        self.work.notify_one();
        self.wait_until(|core| core.machine.settled() >= target).await
    }

    async fn wait_until(&self, done: impl Fn(&Core) -> bool) -> Result<(), WriterError> {
        loop {
            let progress = self.progress.notified();
            tokio::pin!(progress);
            // Registered before the check, so that no progress is missed.
            progress.as_mut().enable();
            {
                let core = self.core.lock();
                if let Some(failure) = &core.failure {
                    return Err(failure.clone());
                }
                if done(&core) {
                    return Ok(());
                }
            }
            progress.await;
        }
    }

    pub(super) async fn close(
        &self,
        last: Option<Bytes>,
    ) -> Result<Option<StreamOffset>, WriterError> {
        // Closing again waits for the first close, which has taken its last item.
        if let Some(item) = last.clone().filter(|_| !self.core.lock().closing) {
            self.append(item, None).await?;
        }
        {
            let mut core = self.core.lock();
            if let Some(failure) = &core.failure {
                return Err(failure.clone());
            }
            if !core.closing {
                if core.stopped || !core.machine.close() {
                    return Err(WriterError::Stopped);
                }
                (core.closing, core.stopped, core.last_item) = (true, true, last);
            } else if last.is_some() && last != core.last_item {
                return Err(WriterError::Stopped);
            }
        }
        self.work.notify_one();
        self.wait_until(|core| core.machine.is_idle()).await?;
        Ok(self.core.lock().last_offset.clone())
    }

    /// Accepts no more items. Those already accepted are still sent.
    pub(super) fn stop_taking(&self) {
        let mut core = self.core.lock();
        core.stopped = true;
        core.machine.stop();
        drop(core);
        self.work.notify_one();
    }

    pub(super) fn epoch(&self) -> u64 {
        self.core.lock().machine.epoch()
    }

    pub(super) fn stats(&self) -> WriterStats {
        self.core.lock().stats
    }

    fn failure(&self) -> WriterError {
        self.core.lock().failure.clone().unwrap_or(WriterError::Stopped)
    }

    /// Passes the result of a batch to the state machine, and executes its decision. Returns
    /// `false` if the writer has failed.
    fn complete(&self, result: BatchResult<WriterError>, appended: Option<Appended>) -> bool {
        let appended = appended.as_ref();
        let mut receipt = Receipt {
            next_offset: appended.and_then(|appended| appended.next_offset.clone()),
            duplicate: appended.is_some_and(|appended| appended.duplicate),
        };
        // One lock, so that the outcome and its result become visible together.
        let mut core = self.core.lock();
        match core.machine.complete(result) {
            Outcome::Nothing => true,
            Outcome::Written(batch) => {
                // A close without data is answered like a duplicate.
                receipt.duplicate &= batch.items() > 0;
                core.confirm(&batch, &receipt);
                drop(core);
                self.capacity.add_permits(batch.permits(|bytes| self.permits(bytes) as usize));
                for sender in batch.receipts {
                    // The caller may have dropped the receipt.
                    let _ = sender.send(Ok(receipt.clone()));
                }
                self.progress.notify_waiters();
                true
            }
            Outcome::Failed { error, unwritten } => {
                core.failure = Some(error.clone());
                drop(core);
                self.report_failure(&error, unwritten);
                false
            }
        }
    }

    /// Fails the writer with `why`, if it has work left.
    fn abort(&self, why: WriterError) {
        let mut core = self.core.lock();
        core.stopped = true;
        if core.machine.is_idle() {
            return;
        }
        if let Outcome::Failed { error, unwritten } = core.machine.abort(why) {
            core.failure = Some(error.clone());
            drop(core);
            self.report_failure(&error, unwritten);
        }
    }

    fn report_failure(
        &self,
        error: &WriterError,
        unwritten: Vec<(SealedBatch<ReceiptSender>, bool)>,
    ) {
        self.capacity.close();
        let mut lists = Vec::new();
        for (mut batch, outcome_unknown) in unwritten {
            for sender in batch.receipts.drain(..) {
                let _ = sender.send(Err(error.with_doubt(outcome_unknown)));
            }
            if batch.items() > 0 {
                lists.push(Unwritten { items: batch.items_in_order(), outcome_unknown });
            }
        }
        self.progress.notify_waiters();
        let Some(on_error) = &self.options.on_error else { return };
        // This may run while a panic unwinds, and all receipts are already resolved.
        let called = std::panic::catch_unwind(AssertUnwindSafe(|| on_error(error, lists)));
        if called.is_err() {
            tracing::error!(stream = self.options.stream.url(), "the writer's on_error panicked");
        }
    }
}

impl Core {
    fn confirm(&mut self, batch: &SealedBatch<ReceiptSender>, receipt: &Receipt) {
        self.stats.acknowledged += batch.items() as u64;
        self.stats.batches += 1;
        self.stats.duplicates += u64::from(receipt.duplicate);
        if receipt.next_offset > self.last_offset {
            self.last_offset.clone_from(&receipt.next_offset);
        }
    }
}

/// The failure of the request that precedes the first batch.
fn not_sent(error: StreamError) -> WriterError {
    WriterError::Failed { error: error.into(), outcome_unknown: false }
}

/// Rejects an invalid item early: the server would refuse its whole batch.
fn check(item: &[u8], encoding: Encoding) -> Result<(), WriterError> {
    if item.is_empty() {
        return Err(WriterError::InvalidItem("it is empty".to_owned()));
    }
    if encoding == Encoding::Json {
        let parsed = serde_json::from_slice::<serde::de::IgnoredAny>(item);
        parsed.map_err(|error| WriterError::InvalidItem(format!("it is not JSON: {error}")))?;
    }
    Ok(())
}
