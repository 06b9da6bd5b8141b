//! Notifications from streams to subscriptions about new tails. They must be cheap, because every
//! append sends them.
//!
//! A stream keeps a [`TailUpdate`] for each interested subscription and updates its position. The
//! first change queues the update in the subscription's [`TailUpdates`]. Until the subscription
//! takes it from the queue, each further change costs one lock that nobody else waits for.
//!
//! A subscription receives a message for an append only while it listens, that is, while a worker
//! could begin with new data. A new stream and an end are *urgent*, and always cause a message: unless
//! the subscription stores them, a restart loses the notice of removed data.
//!
//! Another system with subscriptions receives its updates in the same way, once for all of them.

use std::mem::replace;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use ractor::ActorRef;
use streamkeeper_protocol::stream::{Epochs, StreamId};
use streamkeeper_protocol::subscription::{Seen, Tail};
use streamkeeper_protocol::{StreamName, Timestamp};
use tokio::sync::Notify;

use super::message::Message;
use crate::trace_parent::TraceContext;

/// Number of pending updates after which a subscription gets a message even if it does not listen.
const UPDATES_BEFORE_MESSAGE: usize = 1024;

/// The tail of one incarnation of a stream, for one subscription.
#[derive(Debug)]
pub(crate) struct TailUpdate {
    stream: StreamName,
    /// `None` if the stream does not exist.
    incarnation: Option<Incarnation>,
    progress: Mutex<Progress>,
}

/// What a stream has reported. One lock keeps a position together with its time.
#[derive(Debug, Default)]
struct Progress {
    /// `None` before the first report.
    position: Option<u64>,
    /// The time of the first append that the subscription has not taken, or else of the last one.
    appended_at: Timestamp,
    /// Whether there is such an append. A start or a trim only repeats the time of an old one.
    has_append: bool,
    /// Whether the incarnation has ended, after `position`.
    has_ended: bool,
    /// Whether the subscription has taken that end.
    is_finished: bool,
    is_queued: bool,
}

/// What the queue must do about a report.
struct Reported {
    must_queue: bool,
    is_urgent: bool,
}

/// The properties of an incarnation that do not change while its actor runs.
#[derive(Debug, Clone)]
pub(crate) struct Incarnation {
    pub(crate) life: StreamId,
    pub(crate) epochs: Epochs,
    pub(crate) is_json: bool,
}

/// The state of an incarnation.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Published {
    pub(crate) position: u64,
    pub(crate) appended_at: Timestamp,
    pub(crate) has_ended: bool,
}

/// The queue of updates that a subscription has not processed yet.
#[derive(Debug)]
pub(crate) struct TailUpdates {
    /// Unique, and higher for a later queue.
    number: u64,
    consumer: Consumer,
    listening: AtomicBool,
    pending: Mutex<Pending>,
}

/// The receiver of the updates.
#[derive(Debug)]
enum Consumer {
    Subscription(ActorRef<Message>),
    /// A feed to another system, or a reader.
    Feed(Notify),
}

/// The queued updates, with the trace of the latest one if it is known.
#[derive(Debug, Default)]
struct Pending {
    updates: Vec<Arc<TailUpdate>>,
    /// The changes of streams on other systems. Each is urgent, because it may be of a new stream.
    remote: Vec<(StreamName, Seen)>,
    is_urgent: bool,
    trace: Option<Arc<TraceContext>>,
}

impl TailUpdate {
    pub(crate) fn new(stream: &StreamName, incarnation: Option<Incarnation>) -> Arc<Self> {
        Arc::new(Self { stream: stream.clone(), incarnation, progress: Mutex::default() })
    }

    fn record(&self, state: Published) -> Reported {
        let mut progress = self.progress.lock();
        let before = progress.position.replace(state.position);
        if !progress.has_append && !state.has_ended {
            progress.appended_at = state.appended_at;
        }
        progress.has_append |= before.is_some_and(|before| before < state.position);
        progress.has_ended = state.has_ended;
        Reported {
            must_queue: !replace(&mut progress.is_queued, true),
            is_urgent: self.incarnation.is_some() && (before.is_none() || state.has_ended),
        }
    }

    /// Takes the update from its queue. `shows_last_tail` puts the tail before the end of an
    /// incarnation, which tells a subscription whether pending data has ended with it.
    fn read(&self, shows_last_tail: bool) -> impl Iterator<Item = (StreamName, Seen)> + use<> {
        let mut progress = self.progress.lock();
        progress.is_queued = false;
        progress.has_append = false;
        let Progress { appended_at, has_ended, .. } = *progress;
        let position = progress.position.unwrap_or(0);
        let seen = match self.incarnation.clone() {
            None => [Some(Seen::Absent), None],
            Some(_) if has_ended && replace(&mut progress.is_finished, true) => [None, None],
            Some(Incarnation { life, epochs, is_json }) => {
                let epochs = Some(epochs);
                let tail = Seen::At(Tail { life, position, epochs, appended_at, is_json });
                let end = has_ended.then_some(Seen::Gone(life));
                [(shows_last_tail || !has_ended).then_some(tail), end]
            }
        };
        let stream = self.stream.clone();
        seen.into_iter().flatten().map(move |seen| (stream.clone(), seen))
    }
}

impl TailUpdates {
    /// Creates the queue of a subscription.
    pub(crate) fn new(actor: ActorRef<Message>) -> Arc<Self> {
        Self::with_consumer(Consumer::Subscription(actor))
    }

    /// Creates the queue of a feed to another system or of a reader, which wait for updates.
    pub(crate) fn of_feed() -> Arc<Self> {
        Self::with_consumer(Consumer::Feed(Notify::new()))
    }

    fn with_consumer(consumer: Consumer) -> Arc<Self> {
        static QUEUES: AtomicU64 = AtomicU64::new(0);
        let number = QUEUES.fetch_add(1, Ordering::Relaxed);
        let listening = AtomicBool::new(false);
        Arc::new(Self { number, consumer, listening, pending: Mutex::default() })
    }

    /// A key that orders queues by their age, and so in the same way in each run of a seed.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Reports the new state of the update's stream. `trace` is that of the request that caused the change.
    pub(crate) fn notify(
        &self,
        update: &Arc<TailUpdate>,
        state: Published,
        trace: Option<&Arc<TraceContext>>,
    ) {
        let Reported { must_queue, is_urgent } = update.record(state);
        if !must_queue && !is_urgent && trace.is_none() {
            return;
        }
        let mut pending = self.pending.lock();
        pending.trace = trace.cloned().or_else(|| pending.trace.take());
        pending.updates.extend(must_queue.then(|| update.clone()));
        let is_full = must_queue && pending.updates.len().is_multiple_of(UPDATES_BEFORE_MESSAGE);
        let becomes_urgent = is_urgent && !replace(&mut pending.is_urgent, true);
        drop(pending);
        if must_queue || becomes_urgent {
            self.wake_consumer(is_full || becomes_urgent);
        }
    }

    /// Reports the state of a stream on another system to a subscription. Feeds ignore it: each
    /// system reports only its own streams.
    pub(crate) fn notify_remote(
        &self,
        stream: &StreamName,
        seen: Seen,
        trace: Option<&Arc<TraceContext>>,
    ) {
        if matches!(self.consumer, Consumer::Feed(_)) {
            return;
        }
        let mut pending = self.pending.lock();
        pending.trace = trace.cloned().or_else(|| pending.trace.take());
        pending.remote.push((stream.clone(), seen));
        let becomes_urgent = !replace(&mut pending.is_urgent, true);
        drop(pending);
        self.wake_consumer(becomes_urgent);
    }

    /// Wakes the consumer if it listens, or if the updates cannot wait.
    fn wake_consumer(&self, cannot_wait: bool) {
        if self.listening.swap(false, Ordering::AcqRel) || cannot_wait {
            match &self.consumer {
                // If the actor has ended, it reads the tails from storage at its next start.
                Consumer::Subscription(actor) => drop(actor.cast(Message::TailsMoved)),
                Consumer::Feed(notify) => notify.notify_one(),
            }
        }
    }

    /// Takes all updates, with the trace of the latest one. Updates of the same stream are in
    /// order.
    pub(crate) fn take(&self) -> (Vec<(StreamName, Seen)>, Option<Arc<TraceContext>>) {
        let Pending { updates, remote, trace, .. } = std::mem::take(&mut *self.pending.lock());
        let is_subscription = matches!(self.consumer, Consumer::Subscription(_));
        let local = updates.iter().flat_map(|update| update.read(is_subscription));
        (local.chain(remote).collect(), trace)
    }

    /// Waits for updates and takes those of at most `limit` streams, for another system. Cancel safe.
    pub(crate) async fn next(
        &self,
        limit: usize,
    ) -> (Vec<(StreamName, Seen)>, Option<Arc<TraceContext>>) {
        loop {
            let (updates, trace): (Vec<_>, _) = {
                let mut pending = self.pending.lock();
                let count = pending.updates.len().min(limit);
                (pending.updates.drain(..count).collect(), pending.trace.take())
            };
            if !updates.is_empty() {
                return (updates.iter().flat_map(|update| update.read(true)).collect(), trace);
            }
            self.ready().await;
        }
    }

    /// Waits until the queue of a feed has updates. Cancel safe.
    pub(crate) async fn ready(&self) {
        while let (true, Consumer::Feed(notify)) = (self.listen(), &self.consumer) {
            notify.notified().await;
        }
    }

    /// Requests a message for the next update; `false` if updates are queued already.
    pub(crate) fn listen(&self) -> bool {
        // Set the flag before checking the queue: an update in between is then reported twice, not
        // missed.
        self.listening.store(true, Ordering::Release);
        let pending = self.pending.lock();
        pending.updates.is_empty() && pending.remote.is_empty()
    }

    /// Turns messages off, except those for urgent updates.
    pub(crate) fn stop_listening(&self) {
        self.listening.store(false, Ordering::Release);
    }

    /// Whether an urgent update is queued.
    pub(crate) fn is_urgent(&self) -> bool {
        self.pending.lock().is_urgent
    }
}
