//! Random sequences of all kinds of request.

use std::fmt;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

pub(super) const EVENTS: &str = "text/event-stream";
const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain";

/// The streams that a sequence writes, and their content types.
pub(super) const STREAMS: [(&str, &str); 3] = [("events", EVENTS), ("json", JSON), ("text", TEXT)];

/// A request.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) method: &'static str,
    /// A name in the folder of the run, or after a slash a whole name. It may have a query.
    pub(super) target: String,
    pub(super) headers: Vec<(&'static str, &'static str)>,
    pub(super) messages: Vec<String>,
    pub(super) has_length: bool,
}

/// The end of a sequence. All but the first cut its last request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Complete,
    /// The client closes its sending side, over HTTP/1.1 before it has any response.
    HalfClose,
    /// The client resets the connection, once the server has processed all that is complete.
    Abort,
    /// HTTP/1.1: the same without waiting, so the server may drop complete requests.
    EarlyAbort,
    /// HTTP/2: `RST_STREAM` with this code.
    Reset(u32),
}

#[derive(Debug)]
pub(super) struct Sequence {
    pub(super) seed: u64,
    pub(super) has_tls: bool,
    pub(super) is_http2: bool,
    pub(super) ending: Ending,
    pub(super) calls: Vec<Call>,
}

impl Call {
    pub(super) fn new(method: &'static str, target: impl Into<String>) -> Self {
        Self { method, target: target.into(), headers: vec![], messages: vec![], has_length: true }
    }

    pub(super) fn with(mut self, name: &'static str, value: &'static str) -> Self {
        self.headers.push((name, value));
        self
    }

    pub(super) fn body(self, content_type: &'static str, messages: Vec<String>) -> Self {
        Self { messages, ..self.with("content-type", content_type) }
    }

    pub(super) fn path(&self, folder: &str) -> String {
        let folder = if self.target.starts_with('/') { "" } else { folder };
        format!("/v1/stream{folder}{}", self.target)
    }

    pub(super) fn stream(&self) -> &str {
        self.target.split('?').next().unwrap()
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self.method, "GET" | "HEAD")
    }

    pub(super) fn is_live_append(&self) -> bool {
        self.headers.contains(&("stream-append", "live"))
    }

    /// The request with the effect that this one has if it is cut after `bytes` of its body.
    pub(super) fn cut(&self, bytes: usize) -> Option<Self> {
        let mut call = self.clone();
        let mut end = 0;
        call.headers.retain(|(name, _)| *name != "stream-closed");
        call.messages.retain(|message| {
            end += message.len();
            end <= bytes
        });
        self.is_live_append().then_some(call)
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sizes: Vec<_> = self.messages.iter().map(String::len).collect();
        write!(f, "\n  {} {} {:?} {sizes:?}", self.method, self.target, self.headers)
    }
}

/// Creates the streams that all sequences read: one for each way in which a body is sent.
pub(super) fn fixtures() -> Vec<Call> {
    let random = &mut SmallRng::seed_from_u64(0);
    let fixture = |(name, kind, size)| {
        Call::new("PUT", name)
            .body(kind, vec![message(random, kind, size)])
            .with("stream-closed", "true")
    };
    let closed = [("/done", EVENTS, 20), ("/cached", JSON, 100_000)].map(fixture);
    let part =
        |method| Call::new(method, "/large").body(TEXT, vec![message(random, TEXT, 400_000)]);
    closed.into_iter().chain(["PUT", "POST", "POST"].map(part)).collect()
}

impl Sequence {
    pub(super) fn new(seed: u64) -> Self {
        use Ending::*;
        let random = &mut SmallRng::seed_from_u64(seed);
        let has_tls = random.random_bool(0.3);
        let is_http2 = random.random_bool(0.3);
        let endings: &[_] = if is_http2 {
            &[Complete, HalfClose, Abort, Reset(0), Reset(0), Reset(2), Reset(8)]
        } else {
            &[Complete, HalfClose, HalfClose, Abort, EarlyAbort]
        };
        let ending = *endings.choose(random).unwrap();
        let mut calls = Vec::new();
        for stream in STREAMS {
            if random.random_bool(0.8) {
                calls.push(write(random, "PUT", stream));
            }
        }
        for _ in 0..random.random_range(0..10) {
            calls.push(any(random, has_tls));
        }
        // Bodies are the most interesting place for a cut.
        let method = ["POST", "POST", "PUT"].choose(random);
        let stream = STREAMS.choose(random);
        calls.push(write(random, method.unwrap(), *stream.unwrap()));
        if random.random_bool(0.1) {
            calls.push(any(random, has_tls));
        }
        if ending == EarlyAbort {
            calls.retain(|call| !call.is_live_append());
            calls.push(write(random, "POST", STREAMS[2]));
        }
        Self { seed, has_tls, is_http2, ending, calls }
    }

    /// The source of chance for the way in which the sequence is sent.
    pub(super) fn random(&self) -> SmallRng {
        SmallRng::seed_from_u64(!self.seed)
    }

    pub(super) fn folder(&self) -> String {
        format!("/{}/tested/", self.seed)
    }
}

fn any(random: &mut SmallRng, is_in_memory: bool) -> Call {
    let stream @ (name, _) = *STREAMS.choose(random).unwrap();
    let get = |target: &str| Call::new("GET", target);
    match random.random_range(0..36) {
        0..4 => get("/done?offset=-1&live=sse"),
        4..8 => get("/done"),
        8 => get("/done?offset=-1&live=raw"),
        9 => get("/cached?offset=-1&live=raw"),
        10 => get("/cached"),
        11 => get("/large"),
        12 => get("/?prefix=missing"),
        13 => get("events?offset=-1&live=long-poll"),
        14 => get("json?where=n=1"),
        15 => get(name).with("accept-encoding", "gzip"),
        16 => get(name).with("connection", "close"),
        17..20 => get(name),
        20 => Call::new("HEAD", name),
        21 => Call::new("OPTIONS", name),
        22 => Call::new("DELETE", name),
        23 => Call::new("PATCH", "text").with("stream-earliest-offset", "now"),
        // In a log, an erasure would rewrite the data of all sequences.
        24 if is_in_memory => Call::new("PATCH", "text").with("stream-erase", "message:0"),
        25 => Call::new("PUT", "events").with("stream-forked-from", "/v1/stream/done"),
        26 => Call::new("POST", name).with("stream-closed", "true"),
        27 => write(random, "POST", ("/__ds/subscriptions/missing/ack", TEXT)),
        28 => write(random, "POST", STREAMS[2])
            .with("producer-id", "p")
            .with("producer-epoch", "0")
            .with("producer-seq", "0"),
        29 => write(random, "PUT", stream),
        _ => write(random, "POST", stream),
    }
}

fn write(random: &mut SmallRng, method: &'static str, (name, kind): (&str, &'static str)) -> Call {
    let mut call = Call { has_length: random.random(), ..Call::new(method, name) };
    let mut count = 1;
    // The messages of plain text depend on how it arrives.
    if kind != TEXT && random.random_bool(0.4) {
        (call, count) = (call.with("stream-append", "live"), random.random_range(1..4));
    }
    if method == "POST" && random.random_bool(0.25) {
        call = call.with("stream-closed", "true");
    }
    let messages = (0..count).map(|_| {
        let most = if kind == TEXT { 70_000 } else { *[30, 300, 12_000].choose(random).unwrap() };
        let size = random.random_range(0..most);
        message(random, kind, size)
    });
    call.body(kind, messages.collect())
}

/// A message of about this size, which differs from all others in each of its parts.
fn message(random: &mut SmallRng, kind: &str, size: usize) -> String {
    let text = format!("{:08x}é ", random.random::<u32>()).repeat(size / 11 + 1);
    match kind {
        EVENTS => format!("data: {text}\n\n"),
        JSON => format!("{{\"n\":{},\"text\":\"{text}\"}}\n", size % 2),
        _ => text,
    }
}

/// Divides bytes into a few pieces of very different sizes.
pub(super) fn pieces<'a>(random: &mut SmallRng, mut bytes: &'a [u8]) -> Vec<&'a [u8]> {
    let mut pieces = Vec::new();
    while !bytes.is_empty() {
        let most = *[3, 200, bytes.len(), 4 * bytes.len()].choose(random).unwrap();
        pieces.push(bytes.split_off(..random.random_range(1..=most).min(bytes.len())).unwrap());
    }
    pieces
}
