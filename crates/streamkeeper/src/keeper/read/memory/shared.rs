//! Reads that several readers share.
//!
//! If a reader asks for a small page and receives a large one, that page is one message. Other
//! readers of that message join its read, its place in the queue for memory, and its reservation.
//! Later readers load the message again, but send the bytes that the earlier ones are sending. So a
//! message takes its memory once, however many clients wait for it or are receiving it.
//!
//! A read that has to wait continues in a task. A connection may stop polling, and would otherwise
//! stop the readers that have joined it.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use streamkeeper_protocol::ReadFrom;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::Revision;
use streamkeeper_storage::memory::MemoryPermit;
use tokio::sync::watch;

use super::{ReadMemory, Request, Waiting, carrying};
use crate::keeper::ServerExt;
use crate::keeper::read::page_of;
use crate::reservation::{Encodings, Reservation};
use crate::runtime::timers::{sleep, timeout};
use crate::stream::Live;
use crate::{Page, ReadError, SharedChunk, Streamkeeper, Unavailable};

/// Number of copies of a message that are reserved until it is encoded: as it is stored, with its
/// offset, and as it is sent.
const COPIES: u64 = 3;

/// Time for which a read without readers keeps its place, and a message waits for its readers. A
/// live reader cancels its wait to send a keep-alive comment, and then returns.
const GRACE: Duration = Duration::from_millis(100);

/// Interval at which a reader without a time limit checks whether it should stop waiting.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The identity of a read. Readers with equal keys receive equal messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Key {
    revision: Revision,
    /// An erasure of trimmed messages may leave the revision unchanged.
    erasures: u32,
    stream: StreamId,
    start: u64,
    /// Whether the page may begin later, after a trim.
    is_from_start: bool,
    max_bytes: u64,
    form: u8,
}

#[derive(Debug, Clone)]
enum Progress {
    Reading,
    /// The message at this position waits for memory.
    WaitingForMemory(u64),
    Done(Result<Page, ReadError>),
    /// The message was dropped, because its reader has stalled. That reader must read it again.
    Withdrawn,
}

type Publisher = Arc<watch::Sender<Progress>>;

/// The stages of the reads of one message. Each lasts while a reader needs it.
#[derive(Debug, Default)]
struct Entry {
    running: Weak<watch::Sender<Progress>>,
    loaded: Weak<Reservation>,
    sending: Weak<Encodings>,
}

/// A read that a reader has joined.
enum Joined {
    Running(watch::Receiver<Progress>),
    Loaded(Arc<SharedChunk>),
}

/// The reads that are running, and the large messages that clients are receiving.
#[derive(Debug, Default)]
pub(super) struct SharedReads(Mutex<HashMap<Key, Entry>>);

impl Entry {
    fn join(&self) -> Option<Joined> {
        let Some(reservation) = self.loaded.upgrade() else {
            return Some(Joined::Running(self.running.upgrade()?.subscribe()));
        };
        let message = reservation.message()?.clone();
        Some(Joined::Loaded(SharedChunk::reserved(message, reservation)))
    }

    fn is_alive(&self) -> bool {
        self.running.strong_count() + self.loaded.strong_count() + self.sending.strong_count() > 0
    }
}

impl SharedReads {
    fn join(&self, key: &Key) -> Option<Joined> {
        self.0.lock().get(key)?.join()
    }

    /// Offers a running read to other readers. Joins an equal one instead, if that has begun
    /// meanwhile.
    fn offer(&self, key: Key, publisher: &Publisher) -> Option<Joined> {
        let mut entries = self.0.lock();
        let entry = entry(&mut entries, key)?;
        let earlier = entry.join();
        if earlier.is_none() {
            entry.running = Arc::downgrade(publisher);
        }
        earlier
    }

    /// Whether clients are receiving the message of a read.
    fn is_sending(&self, key: &Key) -> bool {
        self.0.lock().get(key).is_some_and(|entry| entry.sending.strong_count() > 0)
    }

    /// Makes a large page carry its permit, and offers its message to later readers.
    fn keep(&self, key: Key, page: Page, permit: MemoryPermit) -> Page {
        let mut entries = self.0.lock();
        // After a trim, the page has another message than that of its key.
        let entry = entry(&mut entries, key).filter(|_| page.start.position() <= key.start);
        let sending = entry.as_ref().and_then(|entry| entry.sending.upgrade());
        let encodings = sending.unwrap_or_else(|| Encodings::beside(&permit));
        let page = carrying(page, Some(permit), Some(encodings.clone()));
        if let Some((entry, reservation)) = entry.zip(reservation_of(&page)) {
            entry.loaded = Arc::downgrade(reservation);
            entry.sending = Arc::downgrade(&encodings);
        }
        page
    }

    /// Completes when a read has no readers and can get none.
    async fn abandoned(&self, key: &Key, publisher: &Publisher) {
        loop {
            publisher.closed().await;
            sleep(GRACE).await;
            // Readers join under this lock.
            let mut entries = self.0.lock();
            if publisher.is_closed() {
                entries.entry(*key).and_modify(|entry| entry.running = Weak::new());
                return;
            }
        }
    }
}

/// Finds or adds the entry of a key; `None` if its reads cannot be shared.
fn entry(entries: &mut HashMap<Key, Entry>, key: Key) -> Option<&mut Entry> {
    // During an erasure, two reads of one position may differ.
    if !key.revision.is_stable() {
        return None;
    }
    if entries.len() == entries.capacity() {
        entries.retain(|_, entry| entry.is_alive());
        entries.reserve(entries.len());
    }
    Some(entries.entry(key).or_default())
}

fn reservation_of(page: &Page) -> Option<&Arc<Reservation>> {
    page.chunks.first()?.reservation.as_ref()
}

impl Streamkeeper {
    /// Reads a small page or one large message, together with other readers of it.
    pub(super) async fn shared_page(
        &self,
        terms: &Waiting,
        live: &Live,
        request: Request,
    ) -> Result<Page, ReadError> {
        loop {
            if let Some(page) = self.join_read(terms, live, request).await? {
                return Ok(page);
            }
        }
    }

    /// Joins or starts a read. Returns `None` if its message was withdrawn.
    async fn join_read(
        &self,
        terms: &Waiting,
        live: &Live,
        request: Request,
    ) -> Result<Option<Page>, ReadError> {
        let Request { from, start, max_bytes } = request;
        let memory = &terms.memory;
        let key = Key {
            revision: self.revision(),
            erasures: self.erasures(live),
            stream: live.id,
            start,
            is_from_start: from == ReadFrom::Start,
            max_bytes,
            form: terms.form,
        };
        let joined = match memory.shared.join(&key) {
            Some(joined) => joined,
            None => {
                let publisher = Arc::new(watch::Sender::new(Progress::Reading));
                let mut read = self.read_for_all(memory, live, request, key, &publisher).boxed();
                if let Poll::Ready(page) = futures::poll!(&mut read) {
                    return page.map(Some);
                }
                let own = Joined::Running(publisher.subscribe());
                memory.shared.offer(key, &publisher).unwrap_or_else(|| {
                    let task = publish(memory.clone(), key, publisher, read);
                    self.system.runtime.tasks.spawn("shared read", task);
                    own
                })
            }
        };
        let chunks = match joined {
            Joined::Loaded(message) => vec![message],
            Joined::Running(progress) => match self.outcome(progress, terms, live).await? {
                Some(page) if page.start.position() <= start && !page.chunks.is_empty() => {
                    page.chunks
                }
                // The message still waits, or a trim has overtaken this reader's view.
                page => return Ok(page),
            },
        };
        Ok(Some(page_of(live, start, chunks)))
    }

    /// The read that others may join.
    fn read_for_all(
        &self,
        memory: &Arc<ReadMemory>,
        live: &Live,
        request: Request,
        key: Key,
        publisher: &Publisher,
    ) -> impl Future<Output = Result<Page, ReadError>> + Send + use<> {
        // The task must not keep the system running.
        let keeper = Self { _activation: None, ..self.clone() };
        let memory = memory.clone();
        let live = live.clone();
        let publisher = publisher.clone();
        async move {
            let pool = &memory.pool;
            let publisher = &publisher;
            let wait = |start, bytes| async move {
                publisher.send_replace(Progress::WaitingForMemory(start));
                let permit = pool.reserve(bytes, COPIES).await;
                publisher.send_replace(Progress::Reading);
                Some(permit)
            };
            // A message that others are sending needs this memory only for a moment.
            let take = |bytes| {
                if memory.shared.is_sending(&key) {
                    return Some(pool.reserve_now(bytes, COPIES));
                }
                pool.try_reserve(bytes, COPIES)
            };
            Ok(match keeper.reserved_page(&live, request, COPIES, take, wait).await? {
                (page, Some(permit)) => memory.shared.keep(key, page, permit),
                (small, None) => small,
            })
        }
    }

    /// Waits for the result of a read; `None` if it was withdrawn. The patience limits only its wait
    /// for memory.
    async fn outcome(
        &self,
        mut progress: watch::Receiver<Progress>,
        &Waiting { patience, is_first, .. }: &Waiting,
        live: &Live,
    ) -> Result<Option<Page>, ReadError> {
        loop {
            let done =
                progress.wait_for(|it| matches!(it, Progress::Done(_) | Progress::Withdrawn));
            let has_ended = timeout(patience.unwrap_or(CHECK_INTERVAL), done).await.is_ok();
            match &*progress.borrow() {
                Progress::Done(outcome) => return outcome.clone().map(Some),
                Progress::Withdrawn => return Ok(None),
                _ if has_ended => return Err(self.system.runtime.refusal().into()),
                Progress::WaitingForMemory(start) if is_first => {
                    return Ok(Some(page_of(live, *start, Vec::new())));
                }
                Progress::WaitingForMemory(_) if patience.is_some() => {
                    return Err(Unavailable::Overloaded.into());
                }
                Progress::WaitingForMemory(_) if self.is_closing() => {
                    return Err(self.closing_error().into());
                }
                Progress::WaitingForMemory(_) | Progress::Reading => {}
            }
        }
    }
}

/// Completes a read for its readers, unless all of them leave.
async fn publish(
    memory: Arc<ReadMemory>,
    key: Key,
    publisher: Publisher,
    read: impl Future<Output = Result<Page, ReadError>>,
) {
    let outcome = tokio::select! {
        biased;
        outcome = read => outcome,
        () = memory.shared.abandoned(&key, &publisher) => return,
    };
    let is_large = outcome.as_ref().is_ok_and(|page| reservation_of(page).is_some());
    publisher.send_replace(Progress::Done(outcome));
    // A reader of many streams runs several reads, and may stall while it sends the first.
    if is_large && timeout(GRACE, publisher.closed()).await.is_err() {
        publisher.send_replace(Progress::Withdrawn);
    }
}
