//! Streams, requests and connections used by scenarios.

use std::io;
use std::net::SocketAddr;

use tokio::task::JoinSet;

use crate::http::{Connection, Framing, request};

/// A header: its name and value.
pub(crate) type Header = (&'static str, &'static str);

/// Text, which every server returns unchanged.
pub(crate) const TEXT: Header = ("content-type", "text/plain");

/// Bytes, for large streams.
pub(crate) const BYTES: Header = ("content-type", "application/octet-stream");

/// JSON, for which servers must know the message boundaries.
pub(crate) const JSON: Header = ("content-type", "application/json");

/// A small message.
pub(crate) const MESSAGE: [u8; 100] = [b'x'; 100];

/// The size of an append when a large stream is filled.
pub(crate) const LARGE_BYTES: usize = 1 << 20;

/// The number of connections that prepare streams.
const SENDERS: usize = 64;

/// The buffer size of a subscriber.
const SUBSCRIBER_BYTES: usize = 2048;

/// Returns the name of a stream.
pub(crate) fn name(stream: usize) -> String {
    format!("bench-{stream}")
}

/// Returns the path of a stream.
pub(crate) fn path(stream: usize) -> String {
    format!("/v1/stream/{}", name(stream))
}

/// Builds an append request.
pub(crate) fn append(stream: usize, content_type: Header, body: &[u8]) -> Vec<u8> {
    request("POST", &path(stream), &[content_type], body)
}

/// Builds a create request.
pub(crate) fn create(stream: usize, headers: &[(&str, &str)]) -> Vec<u8> {
    request("PUT", &path(stream), headers, b"")
}

/// Builds a request that reads from an offset on.
pub(crate) fn read(stream: usize, offset: &str) -> Vec<u8> {
    request("GET", &format!("{}?offset={offset}", path(stream)), &[], b"")
}

/// Builds an array of JSON messages of 100 bytes each.
pub(crate) fn json_array(messages: usize) -> Vec<u8> {
    let text = "x".repeat(MESSAGE.len() - r#"{"id":123456,"text":""}"#.len());
    let message = |index| format!(r#"{{"id":{},"text":"{text}"}}"#, 100_000 + index % 900_000);
    let joined = (0..messages).map(message).collect::<Vec<_>>().join(",");
    format!("[{joined}]").into_bytes()
}

/// Opens several connections.
pub(crate) async fn connections(address: SocketAddr, count: usize) -> io::Result<Vec<Connection>> {
    let mut opened = Vec::with_capacity(count);
    for _ in 0..count {
        opened.push(Connection::open(address).await?);
    }
    Ok(opened)
}

/// Creates one stream, and returns the connection that was used.
pub(crate) async fn one_stream(
    address: SocketAddr,
    stream: usize,
    headers: &[(&str, &str)],
) -> io::Result<Connection> {
    let mut connection = Connection::open(address).await?;
    connection.exchange(&create(stream, headers)).await?;
    Ok(connection)
}

/// Creates the streams with the indices `0..count`.
pub(crate) async fn streams(
    address: SocketAddr,
    count: usize,
    content_type: Header,
) -> io::Result<()> {
    each_stream(address, count, move |stream| create(stream, &[content_type])).await
}

/// Sends one request for each of the streams `0..count`, a few at a time.
pub(crate) async fn each_stream(
    address: SocketAddr,
    count: usize,
    request: impl Fn(usize) -> Vec<u8> + Copy + Send + 'static,
) -> io::Result<()> {
    let mut senders = JoinSet::new();
    for first in 0..SENDERS.min(count) {
        senders.spawn(async move {
            let mut connection = Connection::open(address).await?;
            for stream in (first..count).step_by(SENDERS) {
                connection.exchange(&request(stream)).await?;
            }
            io::Result::Ok(())
        });
    }
    while let Some(sent) = senders.join_next().await {
        sent.map_err(io::Error::other)??;
    }
    Ok(())
}

/// A large stream that was filled.
#[derive(Debug, Clone)]
pub(crate) struct Large {
    /// The size of its messages in bytes, without the separators between JSON messages.
    pub(crate) bytes: u64,
    /// The offsets after each append; the last one is the tail.
    pub(crate) offsets: Vec<String>,
}

/// Fills an existing stream with at least `bytes` bytes.
pub(crate) async fn fill(
    address: SocketAddr,
    stream: usize,
    content_type: Header,
    bytes: u64,
) -> io::Result<Large> {
    fill_in_steps(address, stream, content_type, bytes, LARGE_BYTES).await
}

/// Like [`fill`], with appends of `append_bytes`.
pub(crate) async fn fill_in_steps(
    address: SocketAddr,
    stream: usize,
    content_type: Header,
    bytes: u64,
    append_bytes: usize,
) -> io::Result<Large> {
    let mut connection = Connection::open(address).await?;
    let body = if content_type == JSON {
        json_array(append_bytes / (MESSAGE.len() + 1))
    } else {
        vec![b'x'; append_bytes]
    };
    // Servers may send arbitrary separators between JSON messages.
    let counted = body.iter().filter(|byte| !b"[],".contains(byte)).count() as u64;
    let append = append(stream, content_type, &body);
    let mut made = Large { bytes: 0, offsets: Vec::new() };
    while made.bytes < bytes {
        made.offsets.push(next_offset(&mut connection, &append).await?.ok_or_else(no_offset)?);
        made.bytes += counted;
    }
    Ok(made)
}

/// Appends, and returns the stream's next offset; `None` if the server does not send it.
pub(crate) async fn next_offset(
    connection: &mut Connection,
    append: &[u8],
) -> io::Result<Option<String>> {
    connection.send(append).await?;
    let (head, offset) = connection.head_and("stream-next-offset").await?;
    connection.body(head.framing, |_| {}).await?;
    Ok(offset)
}

/// Subscribes to a stream by SSE. Returns once the head of the response arrives, which means that
/// the subscription is active.
pub(crate) async fn subscribe(
    address: SocketAddr,
    stream: usize,
) -> io::Result<(Connection, Framing)> {
    let path = format!("{}?offset=now&live=sse", path(stream));
    let mut reader = Connection::with_buffer(address, SUBSCRIBER_BYTES).await?;
    reader.send(&request("GET", &path, &[("accept", "text/event-stream")], b"")).await?;
    let head = reader.head().await?;
    Ok((reader, head.framing))
}

/// Returns the error for a server that violates the protocol.
pub(crate) fn no_offset() -> io::Error {
    io::Error::other("no Stream-Next-Offset")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_messages_are_json_of_their_size() {
        let array = json_array(3);
        let messages: Vec<serde_json::Value> = serde_json::from_slice(&array).unwrap();
        assert_eq!(messages.len(), 3);
        assert_eq!(array.len(), 3 * (MESSAGE.len() + 1) + 1);
    }
}
