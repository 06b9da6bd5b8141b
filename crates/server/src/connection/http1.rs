//! Serves HTTP/1 on a socket, with or without TLS. hyper has the socket only while it reads a
//! request or writes a response.
//!
//! ```text
//!             input                 the head of an event stream or a page is sent
//! parked  ────────────►  hyper  ─────────────────────────────────────────────────►  direct
//!    ▲                     │                                                          │
//!    └─────────────────────┴──────────────  the response has ended  ──────────────────┘
//! ```

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use hyper::server::conn::http1::Builder;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWrite;

use super::Answer;
use super::activity::{Activity, Order};
use super::close::close;
use super::http1_socket::{ByteStream, Http1Socket};
use super::limits::{self, ConnectionLimits};
use super::orders::{report, unless_ended, watch};
use super::parking::ParkingTimer;
use super::service::ConnectionService;
use super::state::ConnectionState;

/// The parts of a connection that hyper takes and returns.
struct Parts<T, S> {
    socket: Box<Http1Socket<T>>,
    service: Box<ConnectionService<S>>,
}

/// The reason why hyper has returned the socket.
enum Exit {
    /// The next request has not arrived.
    Idle,
    /// The body of the response is to be sent without hyper.
    Direct,
    /// No further request may be read.
    Ended,
}

/// hyper's settings, without the timer that each connection adds.
pub(super) fn builder(limits: &ConnectionLimits) -> Builder {
    let max_head = limits.max_head.max(limits::LEAST_HEAD);
    let mut builder = Builder::new();
    // `pipeline_flush` is off, because it would copy every body behind its head before sending it.
    // The header timeout only serves parking.
    builder
        .half_close(true)
        .header_read_timeout(Duration::ZERO)
        .max_header_size(max_head)
        .max_buf_size(max_head);
    builder
}

/// Serves the requests of a connection, and closes it.
///
/// This future is all that a parked connection keeps, so it boxes each larger step. An `async fn`
/// would store its arguments twice.
pub(super) fn serve<T: ByteStream + 'static, S: Answer>(
    builder: &Builder,
    stream: T,
    service: Box<ConnectionService<S>>,
    activity: &Arc<Activity>,
) -> impl Future<Output = ()> {
    let mut parts = Parts { socket: Box::new(Http1Socket::new(stream)), service };
    async move {
        loop {
            // Waits for input, or for the order to close. hyper runs in both cases, so that it
            // answers a request that arrived just before that order.
            poll_fn(|context| unless_ended(activity, context, |it| parts.socket.poll_input(it)))
                .await;
            let Some((returned, exit)) = run_hyper(builder, parts, activity).await else { return };
            parts = returned;
            let continues = match exit {
                Exit::Ended => break,
                Exit::Idle => activity.current_order() < Order::Finish,
                Exit::Direct => {
                    let Some(response) = parts.service.direct.take() else { break };
                    match Box::pin(response.send(&mut parts.socket, activity)).await {
                        Ok(continues) => continues,
                        Err(error) => return report(error),
                    }
                }
            };
            if !continues {
                end_output(&mut parts.socket, activity).await;
                break;
            }
        }
        Box::pin(close(parts.socket.stream.socket(), activity)).await;
    }
}

/// Runs a new hyper connection until it returns the socket. `None` after an error without a
/// response.
fn run_hyper<T: ByteStream + 'static, S: Answer>(
    builder: &Builder,
    Parts { socket, service }: Parts<T, S>,
    activity: &Arc<Activity>,
) -> impl Future<Output = Option<(Parts<T, S>, Exit)>> {
    let mut builder = builder.clone();
    builder.timer(ParkingTimer::new(activity.clone()));
    let mut connection = Box::new(builder.serve_connection(TokioIo::new(socket), service));
    async move {
        let exit = match watch(Pin::new(&mut *connection), activity).await {
            Ok(()) if matches!(*activity.state(), ConnectionState::Direct) => Exit::Direct,
            Ok(()) => Exit::Ended,
            Err(error) if is_header_timeout(&error) => Exit::Idle,
            Err(error) => {
                report(&error);
                // hyper has answered an invalid head, and the client may still be sending its body.
                error.is_parse().then_some(Exit::Ended)?
            }
        };
        let returned = connection.into_parts();
        let mut socket = returned.io.into_inner();
        socket.unread.put_back(&returned.read_buf);
        Some((Parts { socket, service: returned.service }, exit))
    }
}

/// Whether hyper's own header timeout has expired. `is_timeout` alone is also true if the cause is
/// a timeout, as when the body of a response comes from another HTTP connection.
fn is_header_timeout(error: &hyper::Error) -> bool {
    error.is_timeout() && std::error::Error::source(error).is_none()
}

/// Ends the output as hyper does after its last response. With TLS, that sends `close_notify`.
fn end_output(
    socket: &mut Http1Socket<impl ByteStream>,
    activity: &Activity,
) -> impl Future<Output = ()> {
    poll_fn(move |context| match activity.ordered(context.waker()) {
        Order::Cut => Poll::Ready(()),
        // The client may have disconnected already.
        _ => Pin::new(&mut *socket).poll_shutdown(context).map(drop),
    })
}
