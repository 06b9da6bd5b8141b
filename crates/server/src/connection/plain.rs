//! Serves a connection without TLS: HTTP/1, or HTTP/2 if it starts with the preface.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::activity::{Activity, Order};
use super::service::ConnectionService;
use super::socket::WatchedSocket;
use super::task::{self, WatchedConnection};
use super::{Answer, Protocols};

/// Time for which the rest of a body is read after its response.
const LINGER: Duration = Duration::from_secs(2);

/// Size of the buffer for data that is not used.
const DISCARDED_BYTES: usize = 16 << 10;

/// The connection preface of HTTP/2 (RFC 9113, section 3.4).
const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Serves a connection until it ends.
pub(super) async fn serve<S: Answer>(
    protocols: Arc<Protocols>,
    mut socket: WatchedSocket,
    service: ConnectionService<S>,
    activity: Arc<Activity>,
) {
    match task::unless_ended(begins_http2(&mut socket), &activity).await {
        Some(Ok(false)) => serve_http1(&protocols, socket, service, activity).await,
        Some(Ok(true)) => {
            let connection = protocols.http2.serve_connection(TokioIo::new(socket), service);
            task::run(connection, activity).await;
        }
        Some(Err(error)) => task::report(Err(error)),
        None => {}
    }
}

/// Reads on for a moment after the last response. Otherwise a client that is still sending its body
/// would get a reset, and might lose the response.
async fn linger(mut socket: WatchedSocket, activity: &Activity) {
    let mut discarded = vec![0; DISCARDED_BYTES];
    let mut reading = pin!(async { while matches!(socket.read(&mut discarded).await, Ok(1..)) {} });
    let read_on = poll_fn(|context| match activity.ordered(context.waker()) {
        Order::None | Order::Finish => reading.as_mut().poll(context),
        Order::Cut => Poll::Ready(()),
    });
    // A timeout is the usual end for clients that do not look at responses while they send.
    _ = timeout(LINGER, read_on).await;
}

/// Whether the connection starts with the HTTP/2 preface. The bytes are put back for the parser.
async fn begins_http2(socket: &mut WatchedSocket) -> io::Result<bool> {
    let (mut begin, mut length) = ([0; HTTP2_PREFACE.len()], 0);
    while length < begin.len() && HTTP2_PREFACE.starts_with(&begin[..length]) {
        match socket.read(&mut begin[length..]).await? {
            0 => break,
            read => length += read,
        }
    }
    socket.unread(&begin[..length]);
    Ok(begin == *HTTP2_PREFACE)
}

/// Serves HTTP/1. hyper reads requests and writes responses, except for the bodies of event streams
/// and large pages.
async fn serve_http1<S: Answer>(
    protocols: &Protocols,
    mut socket: WatchedSocket,
    mut service: ConnectionService<S>,
    activity: Arc<Activity>,
) {
    loop {
        let connection = protocols.http1.serve_connection(TokioIo::new(socket), service);
        // Boxed, so that its memory is free while a body is sent without hyper.
        let mut connection = Box::new(WatchedConnection::new(connection, activity.clone()));
        let ended = poll_fn(|context| match Pin::new(&mut *connection).poll(context) {
            // hyper has sent the head and now waits for a body, which it does not get.
            Poll::Pending if activity.is_direct() => Poll::Ready(None),
            ended => ended.map(Some),
        });
        if let Some(ended) = ended.await {
            if activity.is_unread() && ended.is_ok() {
                let socket = connection.into_inner().into_parts().io.into_inner();
                linger(socket, &activity).await;
            }
            return task::report(ended);
        }
        (socket, service) = {
            // Drop the rest of `parts` here. Otherwise hyper's read buffer would stay allocated
            // while the body is sent.
            let parts = connection.into_inner().into_parts();
            let mut socket = parts.io.into_inner();
            socket.unread(&parts.read_buf);
            (socket, parts.service)
        };
        let Some(answer) = service.direct().take() else { return };
        if !answer.send(&mut socket, &activity).await {
            return;
        }
    }
}
