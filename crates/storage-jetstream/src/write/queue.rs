//! The queue of a shard's writer. It is unbounded: callers limit their requests in flight.

use std::collections::{HashMap, VecDeque};

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_storage::{Completer, Entry, StorageError};
use tokio::sync::{Notify, oneshot};

use crate::write::batch::Replacement;

/// Maximum number of commits that are written together.
const MAX_COMMITS: usize = 800;
/// Maximum number of times that the writer yields to other tasks before a round.
const MAX_YIELDS: usize = 16;

/// Receives the result when everything before it is durable, or the reason why that is unknown.
pub(crate) type Barrier = oneshot::Sender<Result<(), StorageError>>;

/// A request. Requests are processed in order.
pub(crate) enum Request {
    /// A record. One that is imported comes with the state after it.
    Commit(Entry, Option<Box<StreamState>>, Completer),
    Replace(Replacement, Completer),
    Barrier(Barrier),
    /// Requests proof that a message of this term was stored. It may be a message without content.
    Proof(Barrier),
    /// Requests that all earlier commits are in groups, and that the journal has an unused key.
    RetireKey(Barrier),
}

impl Request {
    /// The name of the stream that the request writes to.
    fn committed(&self) -> Option<&StreamName> {
        match self {
            Self::Commit(entry, ..) => Some(&entry.name),
            Self::Replace(..) | Self::Barrier(_) | Self::Proof(_) | Self::RetireKey(_) => None,
        }
    }

    /// Reports that the request was not carried out.
    pub(crate) fn refuse(self, why: StorageError) {
        match self {
            Self::Commit(.., completer) | Self::Replace(_, completer) => {
                completer.complete(Err(why))
            }
            // A caller that has stopped waiting needs no answer.
            Self::Barrier(passed) | Self::Proof(passed) | Self::RetireKey(passed) => {
                drop(passed.send(Err(why)))
            }
        }
    }
}

/// The requests of a shard.
#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    pushed: Notify,
}

#[derive(Default)]
struct State {
    requests: VecDeque<Request>,
    /// Number of commits of each stream that wait or are being written.
    in_flight: HashMap<StreamName, usize>,
    /// The streams of the commits that are being written.
    taken: Vec<StreamName>,
    /// The reason why the queue accepts no requests now.
    refusal: Option<StorageError>,
    closed: bool,
}

impl Queue {
    /// Adds a request, or refuses it immediately.
    pub(crate) fn push(&self, request: Request) {
        let refused = {
            let mut state = self.state.lock();
            match state.refusal.clone() {
                Some(why) => Some((request, why)),
                None => {
                    if let Some(name) = request.committed() {
                        *state.in_flight.entry(name.clone()).or_default() += 1;
                    }
                    state.requests.push_back(request);
                    None
                }
            }
        };
        match refused {
            Some((request, why)) => request.refuse(why),
            None => self.pushed.notify_one(),
        }
    }

    /// Sends a request to the writer, and waits for its answer.
    pub(crate) async fn ask(
        &self,
        request: impl FnOnce(Barrier) -> Request,
    ) -> Result<(), StorageError> {
        let (barrier, passed) = oneshot::channel();
        self.push(request(barrier));
        let gone = |_| StorageError::Unavailable("the writer of the shard has ended".to_owned());
        passed.await.map_err(gone)?
    }

    /// Refuses all waiting and new requests, until [`resume`](Self::resume).
    pub(crate) fn refuse(&self, why: &StorageError) {
        let waiting = {
            let mut state = self.state.lock();
            state.refusal = Some(why.clone());
            let waiting = std::mem::take(&mut state.requests);
            waiting.iter().filter_map(Request::committed).for_each(|name| state.finish(name));
            waiting
        };
        waiting.into_iter().for_each(|request| request.refuse(why.clone()));
    }

    pub(crate) fn resume(&self) {
        let mut state = self.state.lock();
        if !state.closed {
            state.refusal = None;
        }
    }

    /// Accepts no more requests. Those that wait are still processed.
    pub(crate) fn close(&self, why: StorageError) {
        let mut state = self.state.lock();
        state.refusal = Some(why);
        state.closed = true;
        drop(state);
        self.pushed.notify_one();
    }

    /// Whether the queue is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// The reason why the queue accepts no requests now.
    pub(crate) fn refusal(&self) -> Option<StorageError> {
        self.state.lock().refusal.clone()
    }

    /// Whether a stream has commits that wait, are being written, or may have been written. If not,
    /// the index includes all of its commits.
    pub(crate) fn has_in_flight(&self, name: &StreamName) -> bool {
        self.state.lock().in_flight.contains_key(name)
    }

    /// Waits until a request waits or the queue is closed. The requests of the previous round must
    /// be completed: refused, or in the index. Cancellation safe.
    pub(crate) async fn ready(&self) {
        self.state.lock().finish_taken();
        while self.waiting() == 0 && !self.is_closed() {
            self.pushed.notified().await;
        }
    }

    /// Takes the requests of the next round once the queue is [ready](Self::ready): up to `most`
    /// bytes, and the request that exceeds them. `None` once the queue is closed and empty.
    pub(crate) async fn take(&self, most: u64) -> Option<Vec<Request>> {
        self.ready().await;
        self.let_others_join().await;
        let mut state = self.state.lock();
        let is_done = state.closed && state.requests.is_empty();
        (!is_done).then(|| state.next_round(most))
    }

    fn waiting(&self) -> usize {
        self.state.lock().requests.len()
    }

    /// Lets other tasks run as long as they add commits. A batch request wakes hundreds of actors
    /// at once, and each additional round costs NATS as much as dozens of commits.
    async fn let_others_join(&self) {
        let mut waiting = self.waiting();
        for _ in 0..MAX_YIELDS {
            tokio::task::yield_now().await;
            let before = std::mem::replace(&mut waiting, self.waiting());
            if waiting == before || waiting >= MAX_COMMITS {
                return;
            }
        }
    }
}

impl State {
    fn next_round(&mut self, most: u64) -> Vec<Request> {
        let mut requests = Vec::new();
        let mut bytes = 0;
        while requests.len() < MAX_COMMITS && (requests.is_empty() || bytes < most) {
            let Some(request) = self.requests.pop_front() else { break };
            if let Request::Commit(entry, ..) = &request {
                bytes += entry.record.batch().map_or(0, |batch| batch.size());
                self.taken.push(entry.name.clone());
            }
            requests.push(request);
        }
        requests
    }

    /// Removes the commits that were taken from the number in flight.
    fn finish_taken(&mut self) {
        let mut taken = std::mem::take(&mut self.taken);
        taken.drain(..).for_each(|name| self.finish(&name));
        self.taken = taken;
    }

    /// Removes a commit of a stream from the number in flight.
    fn finish(&mut self, name: &StreamName) {
        if let Some(count) = self.in_flight.get_mut(name) {
            *count -= 1;
            if *count == 0 {
                self.in_flight.remove(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::stream::{Record, StreamId};
    use streamkeeper_storage::Commit;

    use super::*;

    fn commit(name: &StreamName) -> Request {
        let id = StreamId::new(uuid::Uuid::nil());
        let entry = Entry { name: name.clone(), id, follows: 1, record: Record::Deleted };
        Request::Commit(entry, None, Commit::pending().0)
    }

    #[tokio::test]
    async fn a_commit_is_in_flight_until_its_outcome_is_known() {
        let [doubtful, waiting] = ["a", "b"].map(|name| StreamName::new(name).unwrap());
        let queue = Queue::default();
        let in_flight = || [&doubtful, &waiting].map(|name| queue.has_in_flight(name));
        queue.push(commit(&doubtful));
        queue.push(commit(&doubtful));
        assert_eq!(queue.take(1 << 20).await.map(|taken| taken.len()), Some(2));
        queue.push(commit(&waiting));
        assert_eq!(in_flight(), [true, true]);
        // As if the outcome of the first two were unknown.
        queue.refuse(&StorageError::NotReady(String::new()));
        queue.push(commit(&waiting));
        assert_eq!(in_flight(), [true, false], "what was refused was never begun");
        queue.resume();
        queue.push(commit(&waiting));
        assert_eq!(queue.take(1 << 20).await.map(|taken| taken.len()), Some(1));
        assert_eq!(in_flight(), [false, true]);
        queue.close(StorageError::Fenced);
        assert!(queue.take(1 << 20).await.is_none());
        assert_eq!(in_flight(), [false, false]);
    }
}
