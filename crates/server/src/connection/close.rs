//! Closes an HTTP/1 connection in stages (RFC 9112, section 9.6). Otherwise a client that is still
//! sending would get a reset, and might lose the last response.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::activity::{Activity, Order};
use super::socket::WatchedSocket;
use super::state::ConnectionState;

/// Time for which input is still read after the last response, and between two checks after that.
const LINGER: Duration = Duration::from_secs(2);

/// Number of bytes within [`LINGER`] from which a client counts as still sending its body.
const SENDING_BYTES: u64 = 4 << 10;

/// Size of the buffer for data that is not used.
const DISCARDED_BYTES: usize = 16 << 10;

/// Number of bytes that any client's system accepts at once.
const ACCEPTED_BYTES: u64 = 4 << 10;

/// Closes the sending side, and keeps the socket for as long as the client needs it. The timeouts
/// of an idle connection apply.
pub(super) async fn close(socket: &mut WatchedSocket, activity: &Activity) {
    let is_live =
        matches!(*activity.state(), ConnectionState::BodyUnread | ConnectionState::LiveBatch);
    let mut closing = pin!(async {
        // The client may have disconnected already.
        _ = socket.shutdown().await;
        discard_input(socket, activity, is_live).await;
        // The system gives up a closed socket after some minutes, even if its client is reading.
        while has_unsent(activity) {
            sleep(LINGER).await;
        }
    });
    poll_fn(|context| match activity.ordered(context.waker()) {
        // A shutdown does not wait for idle clients.
        Order::Finish if !is_live => Poll::Ready(()),
        Order::None | Order::Drain | Order::Finish => closing.as_mut().poll(context),
        Order::Cut => Poll::Ready(()),
    })
    .await;
}

/// Reads until the input ends or pauses. Many clients look at a response only after their body.
async fn discard_input(socket: &mut WatchedSocket, activity: &Activity, is_live: bool) {
    loop {
        let before = activity.received_bytes();
        let ended = timeout(LINGER, poll_fn(|context| poll_discard(socket, context))).await;
        let is_sending = activity.received_bytes() - before >= SENDING_BYTES;
        // The body of a live append may never end, and its writer must learn of the failure.
        if ended.is_ok() || !is_sending || is_live {
            return;
        }
    }
}

/// Reads to the end of the input. The buffer is on the stack, because many connections may wait.
fn poll_discard(socket: &mut WatchedSocket, context: &mut Context<'_>) -> Poll<()> {
    let mut buffer = [0; DISCARDED_BYTES];
    while let Ok(1..) = ready!(pin!(socket.read(&mut buffer)).poll(context)) {}
    Poll::Ready(())
}

fn has_unsent(activity: &Activity) -> bool {
    // The end of the output counts as one byte.
    activity.snapshot().sent > ACCEPTED_BYTES
        && activity.queues().is_some_and(|queues| queues.unsent > 1)
}
