//! Long-poll readers that wait for changes of a stream.

use std::sync::Arc;

use streamkeeper_protocol::stream::StreamId;

use super::view::View;
use crate::runtime::Reply;

/// A reader that has everything before a position and waits for new messages or the end of the
/// stream.
#[derive(Debug)]
pub(crate) struct Waiter {
    /// The incarnation that it reads.
    pub(crate) id: StreamId,
    /// The position after the last message that it has.
    pub(crate) position: u64,
    /// Receives the first view with news for the reader.
    pub(crate) reply: Reply<Arc<View>>,
}

/// The waiting readers. Those whose clients have disconnected are removed each time the number has
/// doubled.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    waiting: Vec<Waiter>,
    sweep_at: usize,
}

/// Minimum number of waiters for a cleanup.
const MIN_SWEEP: usize = 16;

impl Waiters {
    /// Answers the reader at once if the view has news for it; otherwise adds it to the waiters.
    pub(crate) fn add(&mut self, waiter: Waiter, view: &Arc<View>) {
        if view.has_news(waiter.id, waiter.position) {
            waiter.reply.send(view.clone());
            return;
        }
        if self.waiting.len() >= self.sweep_at {
            self.waiting.retain(|waiter| !waiter.reply.is_closed());
            self.sweep_at = (2 * self.waiting.len()).max(MIN_SWEEP);
        }
        self.waiting.push(waiter);
    }

    /// Whether any reader is still waiting.
    pub(crate) fn any(&mut self) -> bool {
        self.waiting.retain(|waiter| !waiter.reply.is_closed());
        !self.waiting.is_empty()
    }

    /// Answers the waiters for which the view has news.
    pub(crate) fn wake(&mut self, view: &Arc<View>) {
        for waiter in self.waiting.extract_if(.., |w| view.has_news(w.id, w.position)) {
            waiter.reply.send(view.clone());
        }
    }
}
