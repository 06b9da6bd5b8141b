//! Runs a sequence over HTTP/1.1. All requests are sent before any response is awaited.

use std::ops::Range;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::time::Instant;

use super::reference::Reference;
use super::sequence::{Call, Ending, Sequence, pieces};
use super::server::{ComparedServer, receive, request, send_in_pieces, within_timeout};

/// Time for which the live read of a half-closed connection may be silent.
const LIVE_SILENCE: Duration = Duration::from_millis(250);

/// The bytes of a request.
struct Encoded {
    bytes: Vec<u8>,
    head: usize,
    body: Vec<Range<usize>>,
}

impl Encoded {
    fn new(call: &Call, folder: &str, random: &mut SmallRng) -> Self {
        let data = call.messages.concat();
        let bytes = request(call, folder).head(&if call.has_length {
            format!("Content-Length: {}\r\n", data.len())
        } else {
            "Transfer-Encoding: chunked\r\n".to_owned()
        });
        let mut encoded = Self { head: bytes.len(), bytes, body: Vec::new() };
        let Self { bytes, body, .. } = &mut encoded;
        for piece in pieces(random, data.as_bytes()).into_iter().chain([&[][..]]) {
            if !call.has_length {
                bytes.extend_from_slice(format!("{:x}\r\n", piece.len()).as_bytes());
            }
            body.push(bytes.len()..bytes.len() + piece.len());
            bytes.extend_from_slice(piece);
            if !call.has_length {
                bytes.extend_from_slice(b"\r\n");
            }
        }
        encoded
    }

    /// Cuts the request. Returns the length of the body that is left; `None` within the head.
    fn cut(&mut self, random: &mut SmallRng) -> Option<usize> {
        let length = self.bytes.len();
        let places =
            [0..1, 0..self.head, self.head - 1..length, self.head - 1..length, length - 8..length];
        let place = places[random.random_range(0..places.len())].clone();
        let end = random.random_range(place);
        self.bytes.truncate(end);
        (end >= self.head)
            .then(|| self.body.iter().map(|part| (part.start..part.end.min(end)).len()).sum())
    }
}

pub(super) async fn run(server: &ComparedServer, sequence: &Sequence) {
    let random = &mut sequence.random();
    let ending = sequence.ending;
    let mut calls = &sequence.calls[..];
    let mut encoded: Vec<_> =
        calls.iter().map(|call| Encoded::new(call, &sequence.folder(), random)).collect();
    let mut cut = None;
    if ending != Ending::Complete {
        cut = calls.split_off_last().zip(encoded.last_mut().unwrap().cut(random));
    }
    let bytes = encoded.into_iter().map(|request| request.bytes).collect::<Vec<_>>().concat();
    let (from, mut to) = tokio::io::split(server.connect("http/1.1").await);
    let mut from = BufReader::new(from);
    let mut replies = Vec::new();
    let began = Instant::now();
    let sending = async {
        // The server may close the connection first. The responses show whether that was right.
        if send_in_pieces(&mut to, &bytes, random).await.is_ok() && ending == Ending::HalfClose {
            _ = to.shutdown().await;
        }
    };
    let receiving = async {
        for call in calls {
            let Some(reply) = within_timeout(receive(&mut from, call.method)).await else { break };
            replies.push(reply);
        }
    };
    if ending == Ending::EarlyAbort {
        tokio::select! { () = sending => {}, () = receiving => {} }
        drop((from, to));
        return compare_with_any_start(Reference::new(server, sequence).await, calls).await;
    }
    tokio::join!(sending, receiving);
    let may_be_silent = ending == Ending::HalfClose && began.elapsed() >= LIVE_SILENCE;
    let mut reference = Reference::new(server, sequence).await;
    let mut replies = replies.into_iter();
    for call in calls {
        let reply = replies.next();
        let expected = reference.call(call).await;
        // On a busy machine, a live read can be so slow that its client seems to have left.
        let has_left = reply.is_none() && may_be_silent && call.target.contains("live=");
        assert!(
            has_left || reply.as_ref() == Some(&expected),
            "{reply:?}, not {expected:?}, for {call:?}"
        );
        if has_left || expected.1 {
            cut = None;
            break;
        }
    }
    assert_eq!(replies.next(), None, "a response after the last");
    if let Some((call, bytes)) = cut {
        reference.cut(call, bytes).await;
    }
    if ending == Ending::HalfClose {
        let reply = within_timeout(receive(&mut from, "POST")).await;
        assert!(reply.is_none_or(|(reply, _)| reply.status >= 400), "half a request was accepted");
    }
    drop((from, to));
    reference.compare(&[]).await;
}

/// Checks that each stream has the data of the first requests, however many these are.
async fn compare_with_any_start(mut reference: Reference<'_>, calls: &[Call]) {
    let mut earlier = Vec::new();
    for call in calls.iter().filter(|call| call.method != "GET") {
        earlier.push((call.stream(), reference.expected(call.stream()).await));
        reference.call(call).await;
    }
    reference.compare(&earlier).await;
}
