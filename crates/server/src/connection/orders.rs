//! Follows the orders of the sweep while a connection waits or hyper runs.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper_util::server::graceful::GracefulConnection;

use super::activity::{Activity, Order};
use super::state::ConnectionState;

/// Returns the result of `poll`; `None` if the connection is ordered to end.
pub(super) fn unless_ended<T>(
    activity: &Activity,
    context: &mut Context<'_>,
    poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
) -> Poll<Option<T>> {
    match activity.ordered(context.waker()) {
        Order::None | Order::Drain => poll(context).map(Some),
        Order::Finish | Order::Cut => Poll::Ready(None),
    }
}

/// Logs the error with which a connection ended.
pub(super) fn report(error: impl Display) {
    tracing::debug!(%error, "connection ended");
}

/// Runs hyper, and passes the orders of the sweep on to it. `hyper_util::server::graceful` can only
/// shut down all connections together.
pub(super) fn watch<C: GracefulConnection>(
    mut connection: Pin<&mut C>,
    activity: &Activity,
) -> impl Future<Output = Result<(), C::Error>> {
    let mut is_finishing = false;
    poll_fn(move |context| {
        loop {
            activity.begin_poll();
            let order = activity.ordered(context.waker());
            if order == Order::Cut {
                return Poll::Ready(Ok(()));
            }
            // Before the order, so that hyper reads a request that has already arrived.
            let ended = connection.as_mut().poll(context)?;
            // hyper has sent the head and now waits for a body, which it does not get.
            let is_direct = matches!(*activity.state(), ConnectionState::Direct);
            if is_direct || ended.is_ready() {
                return Poll::Ready(Ok(()));
            }
            if is_finishing || !must_finish(order, activity) {
                return Poll::Pending;
            }
            is_finishing = true;
            connection.as_mut().graceful_shutdown();
        }
    })
}

/// Whether an order starts hyper's graceful shutdown.
///
/// On HTTP/1 that closes an idle connection at once. On HTTP/2 it loses no request: a first GOAWAY
/// asks the client to stop, and a second one names the last request, a round trip later (RFC 9113,
/// section 6.8). But some clients fail the request for which they opened the connection, if a
/// GOAWAY arrives before they have sent it.
fn must_finish(order: Order, activity: &Activity) -> bool {
    match order {
        Order::None => false,
        Order::Drain => {
            activity.requests() > 0 && matches!(*activity.state(), ConnectionState::Http2)
        }
        Order::Finish | Order::Cut => true,
    }
}
