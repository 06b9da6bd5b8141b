//! Runs a sequence over HTTP/2. Requests are concurrent wherever the server keeps their order.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Ping, SendStream};
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, duplex, split};
use tokio::time::Instant;

use super::reference::Reference;
use super::sequence::{Call, Ending, Sequence, pieces};
use super::server::{ComparedServer, Link, Reply, send_in_pieces, within_timeout};

/// Time for which a read waits for the writes before it. A busy machine can need longer.
const READ_WAIT: Duration = Duration::from_secs(2);

/// Size of the head of a frame.
const FRAME_HEAD: usize = 9;

pub(super) async fn run(server: &ComparedServer, sequence: &Sequence) {
    let mut reference = Reference::new(server, sequence).await;
    let mut link = server.connect("h2").await;
    let (near, far) = duplex(1 << 20);
    let allowed = Cell::new(usize::MAX);
    let (client, mut connection) = h2::client::handshake(near).await.unwrap();
    let mut pings = connection.ping_pong().unwrap();
    let script = async {
        let random = &mut sequence.random();
        let mut calls = &sequence.calls[..];
        let is_cut =
            sequence.ending != Ending::Complete && !calls.last().unwrap().messages.is_empty();
        let cut = if is_cut { calls.split_off_last() } else { None };
        send_whole(&client, calls, sequence, &mut reference).await;
        let Some(call) = cut else { return };
        let data = Bytes::from(call.messages.concat());
        let length = random.random_range(0..=data.len() * 9 / 8).min(data.len());
        let (_response, mut body) =
            begin(&client, call, &sequence.folder(), &data[..length], random).await;
        reference.cut(call, length).await;
        // A ping may overtake the data, but the next one does not.
        for _ in 0..2 {
            pings.ping(Ping::opaque()).await.unwrap();
        }
        match sequence.ending {
            Ending::Reset(code) => body.send_reset(code.into()),
            _ => {
                allowed.set(random.random_range(0..FRAME_HEAD + (data.len() - length).min(1000)));
                // The server may have refused the request.
                _ = body.send_data(data.slice(length..), true);
            }
        }
        for _ in 0..2 {
            pings.ping(Ping::opaque()).await.unwrap();
        }
    };
    tokio::select! {
        () = within_timeout(script) => {}
        () = relay(far, &mut link, &allowed, sequence.random()) => {}
        ended = connection => panic!("the connection has ended: {ended:?}"),
    }
    if sequence.ending == Ending::HalfClose {
        link.shutdown().await.unwrap();
    }
    let _open = (sequence.ending != Ending::Abort).then_some(link);
    reference.compare(&[]).await;
}

/// Passes bytes on in random pieces, until the `allowed` number was sent to the server.
async fn relay(
    client: DuplexStream,
    server: &mut Link,
    allowed: &Cell<usize>,
    mut random: SmallRng,
) {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_server, mut to_server) = split(server);
    let up = async {
        let mut buffer = vec![0; 1 << 16];
        while allowed.get() > 0 {
            let length = from_client.read(&mut buffer).await.unwrap().min(allowed.get());
            allowed.set(allowed.get() - length);
            send_in_pieces(&mut to_server, &buffer[..length], &mut random).await.unwrap();
        }
    };
    tokio::select! {
        () = up => {}
        ended = copy(&mut from_server, &mut to_client) => panic!("the server has left: {ended:?}"),
    }
}

async fn send_whole(
    client: &SendRequest<Bytes>,
    calls: &[Call],
    sequence: &Sequence,
    reference: &mut Reference<'_>,
) {
    let mut open = Vec::new();
    let mut replies = Vec::new();
    let random = &mut sequence.random();
    let began = Instant::now();
    for (index, call) in calls.iter().enumerate() {
        // Later requests for a stream do not wait for a read or a live append.
        let is_overtaken = |earlier: &Call| {
            earlier.stream() == call.stream() && (earlier.is_live_append() || earlier.is_read())
        };
        if call.target.contains("long-poll") || calls[replies.len()..index].iter().any(is_overtaken)
        {
            replies.extend(join_all(open.drain(..)).await);
        }
        let data = call.messages.concat();
        let (response, mut body) =
            begin(client, call, &sequence.folder(), data.as_bytes(), random).await;
        match random.random_bool(0.2) {
            _ if data.is_empty() => {}
            true => body.send_trailers(http::HeaderMap::new()).unwrap(),
            false => body.send_data(Bytes::new(), true).unwrap(),
        }
        open.push(receive(response));
    }
    replies.extend(join_all(open).await);
    let was_slow = began.elapsed() >= READ_WAIT;
    for (call, reply) in calls.iter().zip(replies) {
        let expected = reference.call(call).await.0;
        if !(was_slow && call.is_read()) {
            assert_eq!(reply, expected, "{call:?}");
        }
    }
}

/// Sends the head of a request and `data`. Its body does not end, if it has one.
pub(super) async fn begin(
    client: &SendRequest<Bytes>,
    call: &Call,
    folder: &str,
    data: &[u8],
    random: &mut SmallRng,
) -> (ResponseFuture, SendStream<Bytes>) {
    let mut head = http::Request::builder()
        .method(call.method)
        .uri(format!("http://localhost{}", call.path(folder)));
    for (name, value) in call.headers.iter().filter(|(name, _)| *name != "connection") {
        head = head.header(*name, *value);
    }
    if call.has_length {
        head = head.header("content-length", call.messages.concat().len());
    }
    let mut client = client.clone().ready().await.unwrap();
    let (response, mut body) =
        client.send_request(head.body(()).unwrap(), call.messages.is_empty()).unwrap();
    for piece in pieces(random, data) {
        body.send_data(Bytes::copy_from_slice(piece), false).unwrap();
    }
    (response, body)
}

async fn receive(response: ResponseFuture) -> Reply {
    let (head, mut from) = response.await.unwrap().into_parts();
    let mut body = Vec::new();
    while let Some(data) = from.data().await.transpose().unwrap() {
        from.flow_control().release_capacity(data.len()).unwrap();
        body.extend_from_slice(&data);
    }
    Reply::new(head.status.as_u16(), &head.headers, body)
}
