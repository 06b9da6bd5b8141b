//! Appends in a closed loop.

use std::io::{self, Write};

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::settings::Settings;
use super::setup;
use crate::http::{Connection, request};
use crate::load::{Meter, Sample};
use crate::target::Running;

/// The number of messages in a JSON batch.
const JSON_MESSAGES: usize = 100;
/// The size of a large append.
const LARGE_BYTES: usize = 64 << 10;

/// The body of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Body {
    /// 100 bytes of text.
    Text,
    /// 64 KiB.
    Large,
    /// An array of 100 JSON messages of 100 bytes.
    Json,
    /// 100 bytes of text from an idempotent producer, with one producer per stream.
    Producer,
    /// 100 bytes of text with a new `Idempotency-Key`.
    Key,
}

/// Each connection appends to its own share of the streams, one after the other. If there are fewer
/// streams than connections, several connections share a stream.
pub(super) async fn run(
    server: &Running,
    settings: &Settings,
    connections: usize,
    streams: usize,
    body: Body,
) -> io::Result<Sample> {
    setup::streams(server.address(), streams, body.content_type()).await?;
    measure(server, settings, connections, streams, body).await
}

/// Like [`run`], for existing streams.
pub(super) async fn measure(
    server: &Running,
    settings: &Settings,
    connections: usize,
    streams: usize,
    body: Body,
) -> io::Result<Sample> {
    let opened = setup::connections(server.address(), connections).await?;
    let meter = Meter::start(settings.window)?;
    let mut workers = JoinSet::new();
    for (index, connection) in opened.into_iter().enumerate() {
        let own = (index..streams.max(connections)).step_by(connections);
        let appends = own.map(|i| Append::new(i, i % streams, body)).collect();
        workers.spawn(worker(connection, appends, meter.clone()));
    }
    meter.measure(server.pid(), workers).await
}

async fn worker(
    mut connection: Connection,
    mut appends: Vec<Append>,
    meter: Meter,
) -> io::Result<()> {
    let mut begun = Instant::now();
    while !meter.is_over(begun) {
        for append in &mut appends {
            connection.exchange(append.next()).await?;
            begun = meter.count(begun);
            if meter.is_over(begun) {
                break;
            }
        }
    }
    Ok(())
}

/// The requests to one stream: identical bytes, except for the number of a producer or a key.
struct Append {
    request: Vec<u8>,
    /// The position of the sequence number, and the bytes after it.
    sequence: Option<Sequence>,
}

struct Sequence {
    next: u64,
    at: usize,
    rest: Vec<u8>,
}

impl Append {
    fn new(index: usize, stream: usize, body: Body) -> Self {
        let whole = match body {
            Body::Text | Body::Large | Body::Json => {
                let request = setup::append(stream, body.content_type(), &body.bytes());
                return Self { request, sequence: None };
            }
            Body::Producer => {
                let id = format!("bench-{stream}");
                let headers = [
                    setup::TEXT,
                    ("producer-id", &id),
                    ("producer-epoch", "0"),
                    ("producer-seq", MARK),
                ];
                request("POST", &setup::path(stream), &headers, &body.bytes())
            }
            Body::Key => {
                let key = format!("{index}-{MARK}");
                let headers = [setup::TEXT, ("idempotency-key", &key)];
                request("POST", &setup::path(stream), &headers, &body.bytes())
            }
        };
        let at = memchr::memmem::find(&whole, MARK.as_bytes()).unwrap_or(whole.len());
        let rest = whole[at + MARK.len()..].to_vec();
        Self { request: whole, sequence: Some(Sequence { next: 0, at, rest }) }
    }

    /// Returns the next request.
    fn next(&mut self) -> &[u8] {
        if let Some(sequence) = &mut self.sequence {
            self.request.truncate(sequence.at);
            // Writing to a Vec cannot fail.
            let _ = write!(self.request, "{}", sequence.next);
            self.request.extend_from_slice(&sequence.rest);
            sequence.next += 1;
        }
        &self.request
    }
}

/// The placeholder of the sequence number.
const MARK: &str = "SEQUENCE";

impl Body {
    /// Returns the content type of the streams.
    pub(crate) fn content_type(self) -> (&'static str, &'static str) {
        match self {
            Self::Text | Self::Large | Self::Producer | Self::Key => setup::TEXT,
            Self::Json => setup::JSON,
        }
    }

    fn bytes(self) -> Vec<u8> {
        match self {
            Self::Text | Self::Producer | Self::Key => setup::MESSAGE.to_vec(),
            Self::Large => vec![b'x'; LARGE_BYTES],
            Self::Json => setup::json_array(JSON_MESSAGES),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_counts_its_requests() {
        let mut append = Append::new(0, 7, Body::Producer);
        for sequence in 0..11 {
            let request = String::from_utf8(append.next().to_vec()).unwrap();
            assert!(request.contains(&format!("producer-seq: {sequence}\r\n")), "{request}");
            assert!(request.ends_with(&format!("\r\n\r\n{}", "x".repeat(100))), "{request}");
        }
    }

    #[test]
    fn others_repeat_theirs() {
        let mut append = Append::new(0, 7, Body::Text);
        assert_eq!(append.next().to_vec(), append.next());
    }
}
