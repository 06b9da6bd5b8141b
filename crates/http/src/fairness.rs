//! Shares memory and processor time between requests, so that large ones do not delay small ones.

pub(crate) mod budget;
mod memory;
mod others_first;
pub(crate) mod wake_flag;

use std::future::poll_fn;
use std::task::Poll;

pub use self::others_first::OthersFirst;

/// Is pending once, which moves the task to the end of the runtime's queue.
pub(crate) async fn yield_once() {
    let mut was_polled = false;
    poll_fn(|context| {
        if std::mem::replace(&mut was_polled, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
