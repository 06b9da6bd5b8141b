//! Sends event streams without hyper, whose two buffers would occupy memory while a reader waits.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Buf;
use http::response::Parts;
use http::{HeaderValue, StatusCode, header};
use http_body::Body;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::connection::body::{Piece, WatchedBody};
use crate::connection::http1_socket::{ByteStream, Http1Socket};

/// Whether a response is an event stream, or the data of a raw read, of unknown length.
pub(super) fn is_stream(head: &Parts, is_raw: bool) -> bool {
    let kind = head.headers.get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    (is_raw || kind.is_some_and(|kind| kind.starts_with(b"text/event-stream")))
        && head.status == StatusCode::OK
        && !head.headers.contains_key(header::CONTENT_LENGTH)
}

/// Sends events with chunked transfer coding (RFC 9112, section 7.1).
pub(super) async fn send(
    body: &mut WatchedBody,
    socket: &mut Http1Socket<impl ByteStream>,
) -> io::Result<()> {
    while let Some(frame) = poll_fn(|context| poll_frame(body, socket, context)).await {
        let Ok(data) = frame?.into_data() else { continue };
        if !data.has_remaining() {
            continue;
        }
        let head = format!("{:x}\r\n", data.remaining());
        socket.write_all_buf(&mut head.as_bytes().chain(data).chain(&b"\r\n"[..])).await?;
    }
    socket.write_all(b"0\r\n\r\n").await?;
    // TLS may still hold data.
    socket.stream.flush().await
}

/// Returns the next frame of the body, or an error if the client has disconnected.
fn poll_frame(
    body: &mut WatchedBody,
    socket: &mut Http1Socket<impl ByteStream>,
    context: &mut Context<'_>,
) -> Poll<Option<io::Result<http_body::Frame<Piece>>>> {
    match Pin::new(body).poll_frame(context) {
        Poll::Ready(frame) => Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other))),
        Poll::Pending => match Pin::new(socket).poll_flush(context) {
            Poll::Ready(Err(error)) => Poll::Ready(Some(Err(error))),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Pending,
        },
    }
}
