//! Executes the decisions of the state machine. Holds the state that the handles and the task of a
//! writer share.

mod claim;
mod failure;
mod replay;
#[cfg(feature = "ractor")]
mod supervised;
mod task;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell, Semaphore, SemaphorePermit, oneshot, watch};
use tokio::time::Instant;

use self::claim::Claim;
#[cfg(feature = "ractor")]
pub(super) use self::supervised::child_spec;
use super::fence::{Continuation, Fence};
use super::machine::{BatchLimits, BatchResult, Machine, Outcome};
use super::notes::{Progress, Replay};
use super::open_batch::{Encoding, SealedBatch};
use super::{Receipt, Unwritten, Writer, WriterError, WriterStats, handler_scope, item};
use crate::error::is_json;
use crate::{AppendError, Appended, Stream, StreamError, StreamOffset};

type ReceiptSender = oneshot::Sender<Result<Receipt, WriterError>>;

/// Called when the writer fails.
pub(super) type OnWriterError = dyn Fn(&WriterError, Vec<Unwritten>) + Send + Sync;

/// Called with the epoch, the sequence number and the items of a batch before it is sent.
pub(super) type OnSend = dyn Fn(u64, u64, &[Bytes]) + Send + Sync;

/// The options of the builder.
pub(super) struct Options {
    pub(super) stream: Stream,
    pub(super) producer_id: String,
    /// Whether the id is that of a temporary producer.
    pub(super) is_temporary: bool,
    /// The epoch that the caller has chosen.
    pub(super) epoch: Option<u64>,
    /// Whether the writer takes a later epoch if the server already knows `epoch`.
    pub(super) auto_claim: bool,
    pub(super) replay: Replay,
    pub(super) fence: Option<Fence>,
    pub(super) limits: BatchLimits,
    pub(super) max_item_bytes: usize,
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
    claim: OnceCell<Claim>,
    /// The choice of a fenced writer's handler, which precedes its first item.
    continuation: OnceLock<Continuation>,
    core: Mutex<Core>,
    /// Wakes the task when there is data to send, or when the writer stops.
    work: Notify,
    /// Wakes tasks that wait for confirmations.
    progress: Notify,
    /// Shortens the pauses between retries. `true` while a supervisor drains the writer.
    hurry: watch::Sender<bool>,
    /// The error for calls that still wait when no task will ever send again.
    ended: watch::Sender<Option<WriterError>>,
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
    /// The progress with which a strict replay compares its input before it claims its name.
    offered: Progress,
    /// The end of the stream before the first batch, if the writer has requested it.
    found_offset: Option<StreamOffset>,
    last_offset: Option<StreamOffset>,
    /// The first incarnation that a response to a claim or a batch has reported.
    incarnation: Option<String>,
    stats: WriterStats,
    /// `close` was called, so that calling it again is no error.
    closing: bool,
    /// The item with which `close` was called.
    last_item: Option<Bytes>,
    /// No more items are taken.
    stopped: bool,
    /// The task or the last handle is gone, so a failure is final.
    is_abandoned: bool,
}

pub(super) fn start(options: Options) -> Writer {
    let shared = new_shared(options);
    task::spawn(shared.clone());
    Writer::new(shared)
}

fn new_shared(options: Options) -> Arc<Shared> {
    let bound = options.max_unacknowledged_bytes.min(u32::MAX as usize >> 3);
    let machine = Machine::new(options.limits, options.epoch.unwrap_or(0), options.replay);
    Arc::new(Shared {
        options,
        stream: OnceCell::new(),
        encoding: OnceCell::new(),
        claim: OnceCell::new(),
        continuation: OnceLock::new(),
        core: Mutex::new(Core {
            machine,
            linger_until: None,
            failure: None,
            offered: Progress::default(),
            found_offset: None,
            last_offset: None,
            incarnation: None,
            stats: WriterStats::default(),
            closing: false,
            last_item: None,
            stopped: false,
            is_abandoned: false,
        }),
        work: Notify::new(),
        progress: Notify::new(),
        hurry: watch::Sender::new(false),
        ended: watch::Sender::new(None),
        capacity: Semaphore::new(bound),
        bound,
        completed: AtomicBool::new(false),
    })
}

impl Shared {
    pub(super) async fn append(
        self: &Arc<Self>,
        item: Bytes,
        receipt: Option<ReceiptSender>,
    ) -> Result<(), WriterError> {
        let encoding = match self.encoding.get() {
            Some((encoding, _)) => *encoding,
            // Boxed, because the future of a request is large and would enlarge that of every
            // append.
            None => Box::pin(self.learn_encoding()).await?,
        };
        let item = item::prepare(item, encoding, self.options.max_item_bytes)?;
        let replayed = self.replayed().await?;
        if self.completed.load(Ordering::Relaxed) && self.completed.swap(false, Ordering::Relaxed) {
            // A loop of appends can run without ever waiting. Yielding once a batch lets other
            // tasks run, including the one that sends.
            tokio::task::yield_now().await;
        }
        let bytes = self.permits(item.len());
        let permits = match self.capacity.try_acquire_many(bytes) {
            Ok(permits) => permits,
            // Boxed for the same reason.
            Err(_) => Box::pin(self.wait_for_capacity(bytes)).await?,
        };
        let mut core = self.core.lock();
        if let Some(failure) = &core.failure {
            return Err(failure.clone());
        }
        if !core.stopped && core.machine.received().items < replayed.items {
            core.skip(&item, replayed)?;
            if let Some(sender) = receipt {
                // The caller may have dropped the receipt.
                let _ = sender.send(Ok(Receipt { next_offset: None, duplicate: true }));
            }
            return Ok(());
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
        let items = core.machine.appended();
        drop(core);
        handler_scope::note_append(self, items);
        if completed {
            self.completed.store(true, Ordering::Relaxed);
        }
        if begins || completed || !lingers {
            self.work.notify_one();
        }
        Ok(())
    }

    async fn wait_for_capacity(&self, bytes: u32) -> Result<SemaphorePermit<'_>, WriterError> {
        tokio::select! {
            biased;
            permits = self.capacity.acquire_many(bytes) => permits.map_err(|_| WriterError::Stopped),
            Err(failure) = self.wait_until(|_| false) => Err(failure),
        }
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
            Ok::<_, StreamError>((encoding, content_type))
        });
        tokio::select! {
            biased;
            learned = encoding => learned.map(|(encoding, _)| *encoding).map_err(not_sent),
            // The request runs in the caller's task, and may be retried without a limit.
            error = self.until_ended() => Err(error),
        }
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

    /// Waits until the first `items` are stored. The failure of a later one is no error here.
    pub(super) async fn flush_first(&self, items: u64) -> Result<(), WriterError> {
        let are_stored = |core: &Core| core.machine.settled() >= items;
        {
            let mut core = self.core.lock();
            if are_stored(&core) {
                return Ok(());
            }
            core.machine.linger_expired();
        }
        self.work.notify_one();
        let waited = self.wait_until(are_stored).await;
        if are_stored(&self.core.lock()) { Ok(()) } else { waited }
    }

    pub(super) async fn detach(&self) -> Result<(), WriterError> {
        if self.options.fence.is_some() {
            return self.flush().await;
        }
        if self.options.replay == Replay::Strict {
            self.expect_whole_replay().await?;
        }
        self.finish().await
    }

    pub(super) async fn finish(&self) -> Result<(), WriterError> {
        self.stop_taking();
        self.flush().await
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
        self: &Arc<Self>,
        last: Option<Bytes>,
    ) -> Result<Option<StreamOffset>, WriterError> {
        // Closing again waits for the first close, which has taken its last item.
        if let Some(item) = last.clone().filter(|_| !self.core.lock().closing) {
            self.append(item, None).await?;
        }
        self.expect_whole_replay().await?;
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
        self.send_now();
        self.wait_until(|core| core.machine.is_idle()).await?;
        Ok(self.core.lock().last_offset.clone())
    }

    /// Accepts no more items. Those already accepted are still sent.
    pub(super) fn stop_taking(&self) {
        let mut core = self.core.lock();
        core.stopped = true;
        core.machine.stop();
        drop(core);
        self.send_now();
    }

    /// Wakes the task, also if it waits for a retry.
    fn send_now(&self) {
        self.hurry.send_modify(|_| ());
        self.work.notify_one();
    }

    /// Notes that the last handle was dropped.
    pub(super) fn abandon(&self) {
        self.core.lock().is_abandoned = true;
        self.stop_taking();
    }

    pub(super) fn epoch(&self) -> u64 {
        self.core.lock().machine.epoch()
    }

    pub(super) fn stats(&self) -> WriterStats {
        self.core.lock().stats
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
                // A request without data is answered like a duplicate.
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
                self.fail(core, &error, unwritten);
                false
            }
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

/// The failure of a request that precedes a batch.
fn not_sent(error: impl Into<AppendError>) -> WriterError {
    WriterError::Failed { error: error.into(), outcome_unknown: false }
}
