//! Reads that several readers share.
//!
//! If a reader asks for a small page and receives a large one, that page is one message. Other
//! readers of that message join its read, its place in the queue for memory, and its reservation.
//! So a message takes its memory once, however many clients wait for it or are receiving it.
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
use tokio::sync::watch;

use super::{ReadMemory, Request, Waiting, carrying};
use crate::keeper::read::page_of;
use crate::reservation::Reservation;
use crate::runtime::timers::{sleep, timeout};
use crate::stream::Live;
use crate::{Page, ReadError, SharedChunk, Streamkeeper, Unavailable};

/// Number of copies of a message that are reserved until it is encoded: as it is stored, with its
/// offset, and as it is sent.
const COPIES: u64 = 3;

/// Time for which a read without readers keeps its place. A live reader cancels its wait to send a
/// keep-alive comment, and then returns.
const GRACE: Duration = Duration::from_millis(100);

/// Interval at which a reader without a time limit checks whether it should stop waiting.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The identity of a read. Readers with equal keys receive equal messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Key {
    revision: Revision,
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
}

type Publisher = Arc<watch::Sender<Progress>>;

#[derive(Debug)]
enum Entry {
    Running(Weak<watch::Sender<Progress>>),
    Sending(Weak<Reservation>),
}

/// A read that a reader has joined.
enum Joined {
    Running(watch::Receiver<Progress>),
    Sending(Arc<SharedChunk>),
}

/// The reads that are running, and the large messages that clients are receiving.
#[derive(Debug, Default)]
pub(super) struct SharedReads(Mutex<HashMap<Key, Entry>>);

impl Entry {
    fn join(&self) -> Option<Joined> {
        match self {
            Self::Running(publisher) => Some(Joined::Running(publisher.upgrade()?.subscribe())),
            Self::Sending(reservation) => {
                let reservation = reservation.upgrade()?;
                let message = reservation.message()?.clone();
                Some(Joined::Sending(SharedChunk::reserved(message, reservation)))
            }
        }
    }

    fn is_alive(&self) -> bool {
        match self {
            Self::Running(publisher) => publisher.strong_count() > 0,
            Self::Sending(reservation) => reservation.strong_count() > 0,
        }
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
        let earlier = entries.get(&key).and_then(Entry::join);
        if earlier.is_none() {
            insert(&mut entries, key, Entry::Running(Arc::downgrade(publisher)));
        }
        earlier
    }

    /// Offers the message of a page to later readers.
    fn keep(&self, key: Key, page: &Page) {
        let reservation = page.chunks.first().and_then(|first| first.reservation.as_ref());
        if let Some(reservation) = reservation.filter(|_| page.start.position() <= key.start) {
            insert(&mut self.0.lock(), key, Entry::Sending(Arc::downgrade(reservation)));
        }
    }

    /// Completes when a read has no readers and can get none.
    async fn abandoned(&self, key: &Key, publisher: &Publisher) {
        loop {
            publisher.closed().await;
            sleep(GRACE).await;
            // Readers join under this lock.
            let mut entries = self.0.lock();
            if publisher.is_closed() {
                entries.remove(key);
                return;
            }
        }
    }
}

fn insert(entries: &mut HashMap<Key, Entry>, key: Key, entry: Entry) {
    // During an erasure, two reads of one position may differ.
    if !key.revision.is_stable() {
        return;
    }
    if entries.len() == entries.capacity() {
        entries.retain(|_, entry| entry.is_alive());
        entries.reserve(entries.len());
    }
    entries.insert(key, entry);
}

impl Streamkeeper {
    /// Reads a small page or one large message, together with other readers of it.
    pub(super) async fn shared_page(
        &self,
        terms: &Waiting,
        live: &Live,
        request: Request,
    ) -> Result<Page, ReadError> {
        let Request { from, start, max_bytes } = request;
        let memory = &terms.memory;
        let key = Key {
            revision: self.revision(),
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
                    return page;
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
            Joined::Sending(message) => vec![message],
            Joined::Running(progress) => match self.outcome(progress, terms, live).await? {
                page if page.start.position() <= start && !page.chunks.is_empty() => page.chunks,
                // The message still waits, or a trim has overtaken this reader's view.
                page => return Ok(page),
            },
        };
        Ok(page_of(live, start, chunks))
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
        let keeper = Self { _run: None, ..self.clone() };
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
            let (page, permit) = keeper.reserved_page(pool, &live, request, COPIES, wait).await?;
            let page = carrying(page, permit, true);
            memory.shared.keep(key, &page);
            Ok(page)
        }
    }

    /// Waits for the result of a read. The patience limits only its wait for memory.
    async fn outcome(
        &self,
        mut progress: watch::Receiver<Progress>,
        &Waiting { patience, is_first, .. }: &Waiting,
        live: &Live,
    ) -> Result<Page, ReadError> {
        loop {
            let done = progress.wait_for(|progress| matches!(progress, Progress::Done(_)));
            let has_ended = timeout(patience.unwrap_or(CHECK_INTERVAL), done).await.is_ok();
            match &*progress.borrow() {
                Progress::Done(outcome) => return outcome.clone(),
                _ if has_ended => return Err(self.system.runtime.refusal().into()),
                Progress::WaitingForMemory(start) if is_first => {
                    return Ok(page_of(live, *start, Vec::new()));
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
    tokio::select! {
        biased;
        outcome = read => drop(publisher.send_replace(Progress::Done(outcome))),
        () = memory.shared.abandoned(&key, &publisher) => {}
    }
}
