//! Stops requests whose term has ended before they can write in a later one.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use parking_lot::RecursiveRwLock;

use crate::peers::terms::Terms;

/// For each shard, the term whose requests may continue on this node.
pub(crate) struct Fences(Vec<RecursiveRwLock<Option<u64>>>);

impl Fences {
    /// Creates closed fences.
    pub(crate) fn new(shards: u32) -> Self {
        Self((0..shards).map(|_| RecursiveRwLock::new(None)).collect())
    }

    /// Lets the requests of a term run.
    pub(crate) fn open(&self, shard: u32, term: u64) {
        let before = self.0[shard as usize].write().replace(term);
        debug_assert_eq!(
            before, None,
            "shard {shard} was open during the takeover for term {term}"
        );
    }

    /// Stops the requests of a shard. None of them is being polled when this returns, so it must
    /// not be called from within [`run`](Self::run).
    pub(crate) fn close(&self, shard: u32) {
        *self.0[shard as usize].write() = None;
    }

    pub(crate) fn is_open(&self, shard: u32, term: u64) -> bool {
        self.0.get(shard as usize).is_some_and(|open| *open.read() == Some(term))
    }

    /// Polls `work` only while the fences are open for all `terms`. Otherwise drops it, and returns
    /// `None`.
    pub(crate) async fn run<T>(&self, terms: &Terms, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        poll_fn(|context| {
            // Recursive, because a fork may ask its own shard for its source.
            let hold = |(shard, term): (&u32, &u64)| {
                let open = self.0.get(*shard as usize)?.read();
                (*open == Some(*term)).then_some(open)
            };
            match terms.iter().map(hold).collect::<Option<Vec<_>>>() {
                Some(_held) => work.as_mut().poll(context).map(Some),
                None => Poll::Ready(None),
            }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::channel::oneshot;

    use super::*;

    #[test]
    fn a_waiting_request_does_not_continue_in_a_later_term() {
        let fences = Fences::new(2);
        fences.open(0, 5);
        fences.open(1, 7);
        let terms = Terms::from([(0, 5), (1, 7)]);
        assert_eq!(fences.run(&terms, async { 1 }).now_or_never(), Some(Some(1)));
        let (send_body, body) = oneshot::channel();
        let mut request = pin!(fences.run(&terms, body));
        assert_eq!(request.as_mut().now_or_never(), None);
        fences.close(1);
        fences.open(1, 9);
        send_body.send(()).unwrap();
        assert_eq!(request.now_or_never(), Some(None));
        assert_eq!(fences.run(&[(2, 5)].into(), async {}).now_or_never(), Some(None));
    }
}
