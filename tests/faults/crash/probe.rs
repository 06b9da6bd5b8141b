//! Requests to shared streams that must change nothing: duplicates, gaps, and stale epochs or
//! sequence numbers.

use std::net::SocketAddr;

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use streamkeeper_testkit::{Client, Request, Response};

use crate::crash::ledger::{Ledger, SHARED, count};
use crate::crash::message::content_type;

/// Number of producers to check per stream, unless all are checked.
const PRODUCER_SAMPLE: usize = 2;

/// Sends requests that must change nothing.
pub(crate) struct Probe<'a> {
    pub(crate) ledger: &'a Ledger,
    pub(crate) client: &'a mut Client,
    pub(crate) index: usize,
}

impl Probe<'_> {
    /// Checks that a duplicate is recognized, and that a gap and a stale epoch are refused.
    pub(crate) async fn producers(
        &mut self,
        rng: &mut SmallRng,
        thorough: bool,
    ) -> Result<(), String> {
        let producers: Vec<_> = {
            let shared = self.ledger.shared[self.index].lock();
            let all = shared.producers.iter().map(|(id, last)| (*id, *last));
            let some = if thorough { shared.producers.len() } else { PRODUCER_SAMPLE };
            all.sample(rng, some)
        };
        for (id, (epoch, seq)) in producers {
            let probe = self.append().producer(id, epoch, seq);
            self.expect(probe, 204, ("Producer-Seq", seq)).await?;
            let probe = self.append().producer(id, epoch, seq + 2);
            self.expect(probe, 409, ("Producer-Expected-Seq", seq + 1)).await?;
            if let Some(stale) = epoch.checked_sub(1) {
                let probe = self.append().producer(id, stale, 0);
                self.expect(probe, 403, ("Producer-Epoch", epoch)).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn sequence(&mut self) -> Result<(), String> {
        let last = self.ledger.shared[self.index].lock().sequence.clone();
        let Some(last) = last else { return Ok(()) };
        let answer = self.ask(self.append().header("Stream-Seq", &last)).await?;
        match answer.status {
            409 => Ok(()),
            _ => Err(format!("Stream-Seq {last} was accepted again: {}", answer.summary())),
        }
    }

    pub(crate) async fn tail(&mut self, tail: u64) -> Result<(), String> {
        let name = self.ledger.shared[self.index].lock().name.clone();
        self.expect(Request::stream("HEAD", &name), 200, ("", 0)).await.and_then(|answer| {
            let said = answer.position();
            (said == Some(tail)).ok_or(format!("HEAD: tail {said:?}, not {tail}"))
        })
    }

    pub(crate) async fn recreate(&mut self) -> Result<(), String> {
        let name = self.ledger.shared[self.index].lock().name.clone();
        self.expect(Request::stream("DELETE", &name), 204, ("", 0)).await?;
        self.expect(Request::stream("GET", &name), 404, ("", 0)).await?;
        create(self.ledger, self.client, self.index).await?;
        self.ledger.shared[self.index].lock().reset();
        Ok(())
    }

    fn append(&self) -> Request {
        let shared = self.ledger.shared[self.index].lock();
        Request::stream("POST", &shared.name).content(content_type(shared.json), "\"probe\"")
    }

    async fn expect(
        &mut self,
        request: Request,
        status: u16,
        (header, value): (&str, u64),
    ) -> Result<Response, String> {
        let sent = format!("{request:?}");
        let answer = self.ask(request).await?;
        if answer.status != status || !header.is_empty() && answer.number(header) != Some(value) {
            let got = format!("{answer:?}");
            return Err(format!("{sent}: expected {status} with {header}: {value}, got {got}"));
        }
        Ok(answer)
    }

    async fn ask(&mut self, request: Request) -> Result<Response, String> {
        count(&self.ledger.counts.probes);
        self.client.send(&request).await.map_err(|error| format!("{request:?}: {error}"))
    }
}

/// Creates all shared streams.
pub(crate) async fn create_all(ledger: &Ledger, address: SocketAddr) {
    let mut client = Client::new(address);
    for index in 0..SHARED {
        create(ledger, &mut client, index).await.expect("a stream is created");
    }
}

/// Creates a missing shared stream.
pub(crate) async fn create(
    ledger: &Ledger,
    client: &mut Client,
    index: usize,
) -> Result<(), String> {
    let (name, json) = {
        let shared = ledger.shared[index].lock();
        (shared.name.clone(), shared.json)
    };
    let request = Request::stream("PUT", &name).header("Content-Type", content_type(json));
    let answer = client.send(&request).await.map_err(|error| error.to_string())?;
    match answer.status {
        201 => Ok(()),
        _ => Err(format!("creating it: {}", answer.summary())),
    }
}
