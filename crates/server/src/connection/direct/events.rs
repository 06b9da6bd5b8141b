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
use crate::connection::http1_socket::Http1Socket;

/// Maximum length of a chunk header: 16 hexadecimal digits and a line break.
const CHUNK_HEAD: usize = 18;

/// Whether a response is an event stream, or the data of a raw read, of unknown length.
pub(super) fn is_stream(head: &Parts, is_raw: bool) -> bool {
    let kind = head.headers.get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    (is_raw || kind.is_some_and(|kind| kind.starts_with(b"text/event-stream")))
        && head.status == StatusCode::OK
        && !head.headers.contains_key(header::CONTENT_LENGTH)
}

/// Sends events with chunked transfer coding (RFC 9112, section 7.1).
pub(super) async fn send(body: &mut WatchedBody, socket: &mut Http1Socket) -> io::Result<()> {
    while let Some(frame) = poll_fn(|context| poll_frame(body, socket, context)).await {
        let Ok(data) = frame?.into_data() else { continue };
        if !data.has_remaining() {
            continue;
        }
        let mut head = [0; CHUNK_HEAD];
        let head = chunk_head(data.remaining(), &mut head);
        socket.write_all_buf(&mut head.chain(data).chain(&b"\r\n"[..])).await?;
    }
    socket.write_all(b"0\r\n\r\n").await
}

/// Writes the header of a chunk that is not empty. `write!` would cost each reader several times
/// as much.
fn chunk_head(mut length: usize, buffer: &mut [u8; CHUNK_HEAD]) -> &[u8] {
    let mut start = CHUNK_HEAD - 2;
    buffer[start..].copy_from_slice(b"\r\n");
    while length > 0 {
        start -= 1;
        buffer[start] = b"0123456789abcdef"[length % 16];
        length /= 16;
    }
    &buffer[start..]
}

/// Returns the next frame of the body, or an error if the client has disconnected.
fn poll_frame(
    body: &mut WatchedBody,
    socket: &mut Http1Socket,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_chunk_is_hexadecimal() {
        for length in [1, 15, 16, 0xabc, 1 << 20, usize::MAX] {
            let expected = format!("{length:x}\r\n");
            assert_eq!(chunk_head(length, &mut [0; CHUNK_HEAD]), expected.as_bytes());
        }
    }
}
