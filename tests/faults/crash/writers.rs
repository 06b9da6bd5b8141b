//! 64 writers that share streams: plain ones, ones with `Stream-Seq`, and idempotent producers.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::{Client, Request, Response};

use crate::crash::ledger::{Ledger, SEQUENCED, SHARED, count};
use crate::crash::message::Message;
use crate::crash::message::content_type;

pub(crate) const WRITERS: usize = 64;

/// Ends the cycle for a client, because the server is stopping or a violation was found.
pub(crate) struct Stop;

/// A writer. It keeps the state of a client through all cycles.
pub(crate) struct Writer {
    index: usize,
    /// Whether it is an idempotent producer.
    producer: bool,
    streams: Vec<usize>,
    number: u64,
    standings: HashMap<usize, StreamProgress>,
    rng: SmallRng,
}

/// The progress of a writer in one stream.
#[derive(Default)]
struct StreamProgress {
    incarnation: u64,
    epoch: u64,
    next_seq: u64,
    /// The append without a response yet.
    pending: Option<Pending>,
    /// The last acknowledged append.
    last: Option<Pending>,
}

#[derive(Clone)]
struct Pending {
    key: String,
    message: Message,
    epoch: u64,
    seq: u64,
}

impl Writer {
    pub(crate) fn new(index: usize, seed: u64) -> Self {
        // Each of the first writers is the only one with a `Stream-Seq` on its stream, which also
        // has other writers.
        let streams = match index {
            0..SEQUENCED => vec![index],
            _ => vec![index % SHARED, (index * 7 + 3) % SHARED],
        };
        Self {
            index,
            producer: index >= SEQUENCED && index.is_multiple_of(2),
            streams,
            number: 0,
            standings: HashMap::new(),
            rng: SmallRng::seed_from_u64(seed ^ (index as u64) << 32),
        }
    }

    /// Appends until the server ends.
    pub(crate) async fn run(mut self, ledger: Arc<Ledger>, address: SocketAddr) -> Self {
        let mut client = Client::new(address);
        while !ledger.is_over() && self.step(&ledger, &mut client).await.is_ok() {
            let pause = Duration::from_millis(self.rng.random_range(0..8));
            tokio::time::sleep(pause).await;
        }
        self
    }

    async fn step(&mut self, ledger: &Ledger, client: &mut Client) -> Result<(), Stop> {
        let stream = self.streams[self.rng.random_range(0..self.streams.len())];
        let incarnation = ledger.shared[stream].lock().incarnation;
        let standing = self.standings.entry(stream).or_default();
        if standing.incarnation != incarnation {
            *standing = StreamProgress { incarnation, ..StreamProgress::default() };
        }
        let pending = standing.pending.clone();
        let last = standing.last.clone();
        match (pending, last) {
            (Some(pending), _) => self.resume(ledger, client, stream, pending).await,
            (None, Some(last)) if self.rng.random_bool(0.05) => {
                self.repeat(ledger, client, stream, last).await
            }
            _ => {
                let next = self.next(ledger, stream);
                self.send(ledger, client, stream, next, "200 (or 204 for a plain append)").await
            }
        }
    }

    fn next(&mut self, ledger: &Ledger, stream: usize) -> Pending {
        self.number += 1;
        let json = ledger.shared[stream].lock().json;
        let restarts = self.rng.random_bool(0.02);
        let standing = self.standings.entry(stream).or_default();
        if restarts && standing.next_seq > 0 {
            (standing.epoch, standing.next_seq) = (standing.epoch + 1, 0);
        }
        let epoch = standing.epoch;
        let seq = standing.next_seq;
        let key = format!("{stream}.{}.{}.{}", standing.incarnation, self.index, self.number);
        let message = Message::draw(json, &key, &mut self.rng);
        Pending { key, message, epoch, seq }
    }

    fn request(&self, ledger: &Ledger, stream: usize, pending: &Pending) -> Request {
        let shared = ledger.shared[stream].lock();
        let request = Request::stream("POST", &shared.name);
        let request = request.content(content_type(shared.json), pending.message.body.clone());
        match self.index {
            _ if self.producer => request.producer(self.index, pending.epoch, pending.seq),
            0..SEQUENCED => request.header("Stream-Seq", sequence(&pending.key)),
            _ => request,
        }
    }

    /// Sends an append for the first time.
    async fn send(
        &mut self,
        ledger: &Ledger,
        client: &mut Client,
        stream: usize,
        pending: Pending,
        expected: &str,
    ) -> Result<(), Stop> {
        let request = self.request(ledger, stream, &pending);
        ledger.begin(stream, self.index, &pending.key, pending.message.stored.clone());
        self.forget(ledger, stream);
        let standing = self.standings.entry(stream).or_default();
        standing.pending = Some(pending.clone());
        let answer = self.answer(ledger, client, stream, &request).await?;
        if answer.status != if self.producer { 200 } else { 204 } {
            ledger.unexpected(stream, &pending.key, expected, &answer);
            return Err(Stop);
        }
        ledger.acknowledged(stream, &pending.key, &answer);
        self.settle(ledger, stream, pending);
        Ok(())
    }

    /// Continues after a crash: the checker knows whether the append exists, and the server's
    /// response must match.
    async fn resume(
        &mut self,
        ledger: &Ledger,
        client: &mut Client,
        stream: usize,
        pending: Pending,
    ) -> Result<(), Stop> {
        let there = ledger.shared[stream].lock().resolved.get(&pending.key).copied();
        if there != Some(true) {
            let retry = self.producer || self.index < SEQUENCED;
            let next = if retry { pending } else { self.next(ledger, stream) };
            let expected = "200 or 204: the append of unknown outcome is not there";
            return self.send(ledger, client, stream, next, expected).await;
        }
        if !self.producer && self.index >= SEQUENCED {
            self.settle(ledger, stream, pending);
            return Ok(());
        }
        self.repeat(ledger, client, stream, pending).await
    }

    /// Repeats a stored append. The server must recognize it as a duplicate.
    async fn repeat(
        &mut self,
        ledger: &Ledger,
        client: &mut Client,
        stream: usize,
        pending: Pending,
    ) -> Result<(), Stop> {
        let expected = match self.index {
            _ if self.producer => 204,
            0..SEQUENCED => 409,
            _ => return Ok(()),
        };
        let request = self.request(ledger, stream, &pending);
        let answer = self.answer(ledger, client, stream, &request).await?;
        if answer.status != expected {
            let expected = format!("{expected}: it is there already");
            ledger.unexpected(stream, &pending.key, &expected, &answer);
            return Err(Stop);
        }
        count(&ledger.counts.duplicates_refused);
        self.settle(ledger, stream, pending);
        Ok(())
    }

    async fn answer(
        &self,
        ledger: &Ledger,
        client: &mut Client,
        stream: usize,
        request: &Request,
    ) -> Result<Response, Stop> {
        match client.send(request).await {
            // A 503 leaves the outcome unknown, as does a missing response.
            Ok(answer) if answer.status == 503 && ledger.is_ending() => {
                count(&ledger.counts.unknown);
                Err(Stop)
            }
            Ok(answer) => Ok(answer),
            Err(error) => {
                let name = ledger.shared[stream].lock().name.clone();
                ledger.broken(&name, &error);
                Err(Stop)
            }
        }
    }

    /// Forgets the last acknowledged values, because nothing can be concluded from them while an
    /// append is in flight.
    fn forget(&self, ledger: &Ledger, stream: usize) {
        let mut shared = ledger.shared[stream].lock();
        if self.producer {
            shared.producers.remove(&self.index);
        } else if self.index < SEQUENCED {
            shared.sequence = None;
        }
    }

    fn settle(&mut self, ledger: &Ledger, stream: usize, pending: Pending) {
        let standing = self.standings.entry(stream).or_default();
        let mut shared = ledger.shared[stream].lock();
        if self.producer {
            standing.next_seq = pending.seq + 1;
            shared.producers.insert(self.index, (pending.epoch, pending.seq));
        } else if self.index < SEQUENCED {
            shared.sequence = Some(sequence(&pending.key));
        }
        standing.pending = None;
        standing.last = Some(pending);
    }
}

/// The `Stream-Seq` of an append: its number, padded so that text order equals numeric order.
fn sequence(key: &str) -> String {
    let number = key.rsplit('.').next().and_then(|number| number.parse::<u64>().ok());
    format!("{:012}", number.unwrap_or_default())
}
