//! Readers: catch-up from their last offset, long-poll and server-sent events. They record all data
//! that they received, because it must never disappear.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::token::position;
use streamkeeper_testkit::{Client, Request};

use crate::crash::ledger::{Ledger, Lines, SHARED, Shown, count};
use crate::crash::message::stored;
use crate::crash::solo::Content;
use crate::crash::writers::Stop;

/// The way in which a reader reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    CatchUp,
    LongPoll,
    Sse,
    /// Reads whole streams that are created and deleted.
    Solo,
}

/// A reader. It remembers its offset across crashes, as a client would.
pub(crate) struct Reader {
    mode: Mode,
    stream: usize,
    incarnation: u64,
    /// The position after the data that it has received.
    offset: u64,
    /// The last offset that the server has reported.
    saved: String,
    rng: SmallRng,
}

impl Reader {
    pub(crate) fn new(index: usize, seed: u64) -> Self {
        let modes = [Mode::CatchUp, Mode::LongPoll, Mode::Sse, Mode::Solo];
        let mut rng = SmallRng::seed_from_u64(seed ^ 0xbeef ^ (index as u64) << 40);
        let stream = rng.random_range(0..SHARED);
        Self {
            mode: modes[index % modes.len()],
            stream,
            incarnation: 0,
            offset: 0,
            saved: offset(0).to_string(),
            rng,
        }
    }

    /// Reads until the server ends.
    pub(crate) async fn run(mut self, ledger: Arc<Ledger>, address: SocketAddr) -> Self {
        let mut client = Client::new(address);
        while !ledger.is_over() && self.step(&ledger, &mut client).await.is_ok() {
            let pause = Duration::from_millis(self.rng.random_range(1..20));
            tokio::time::sleep(pause).await;
        }
        self
    }

    async fn step(&mut self, ledger: &Ledger, client: &mut Client) -> Result<(), Stop> {
        if self.mode == Mode::Solo {
            return self.solo(ledger, client).await;
        }
        if self.mode == Mode::CatchUp && self.rng.random_bool(0.2) {
            self.stream = self.rng.random_range(0..SHARED);
            self.saved = offset(0).to_string();
        }
        let (name, json, incarnation) = {
            let shared = ledger.shared[self.stream].lock();
            (shared.name.clone(), shared.json, shared.incarnation)
        };
        if self.incarnation != incarnation {
            (self.incarnation, self.saved) = (incarnation, offset(0).to_string());
        }
        self.offset = position(&self.saved).expect("an offset");
        let read = match self.mode {
            Mode::Sse => self.events(ledger, client, &name, json).await,
            _ => self.page(ledger, client, &name, json).await,
        };
        read.map_err(|error| {
            if !ledger.is_ending() {
                let what = format!("{:?} from {}: {error}", self.mode, self.offset);
                ledger.violation(&name, &what, &ledger.shared[self.stream].lock().lines);
            }
            Stop
        })
    }

    async fn page(
        &mut self,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        json: bool,
    ) -> io::Result<()> {
        let live = if self.mode == Mode::LongPoll { "&live=long-poll" } else { "" };
        let target = format!("{name}?offset={}{live}", self.saved);
        let answer = client.send(&Request::stream("GET", &target)).await?;
        match answer.status {
            200 => {}
            204 if self.mode == Mode::LongPoll => return Ok(()),
            _ => return Err(io::Error::other(answer.summary())),
        }
        let how = if self.mode == Mode::LongPoll { "long-poll" } else { "catch-up" };
        self.record(ledger, how, stored(json, &answer.body));
        self.stands_at(&answer.next_offset())
    }

    /// Reads one connection of server-sent events to its end.
    async fn events(
        &mut self,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        json: bool,
    ) -> io::Result<()> {
        let target = format!("{name}?offset={}&live=sse", self.saved);
        let answer = client.begin(&Request::stream("GET", &target)).await?;
        if answer.status != 200 {
            return Err(io::Error::other(answer.summary()));
        }
        let mut text = String::new();
        while let Some(chunk) = client.chunk().await? {
            text += std::str::from_utf8(&chunk).map_err(io::Error::other)?;
            while let Some(end) = text.find("\n\n") {
                let rest = text.split_off(end + 2);
                let event = std::mem::replace(&mut text, rest);
                self.event(ledger, json, &event)?;
            }
        }
        Ok(())
    }

    fn event(&mut self, ledger: &Ledger, json: bool, event: &str) -> io::Result<()> {
        // Comments and reconnection times are no events.
        if !event.starts_with("event:") {
            return Ok(());
        }
        let data: String = event.lines().filter_map(|line| line.strip_prefix("data:")).collect();
        if event.starts_with("event: control\n") {
            let control: Value = serde_json::from_str(&data)?;
            return self.stands_at(control["streamNextOffset"].as_str().unwrap_or_default());
        }
        let bytes = if json {
            stored(true, data.as_bytes())
        } else {
            STANDARD.decode(data).map_err(io::Error::other)?
        };
        self.record(ledger, "sse", bytes);
        Ok(())
    }

    fn record(&mut self, ledger: &Ledger, how: &'static str, bytes: Vec<u8>) {
        count(&ledger.counts.pages_shown);
        let from = self.offset;
        self.offset += bytes.len() as u64;
        ledger.shared[self.stream].lock().shown.push(Shown { how, from, bytes });
    }

    /// Checks that the reported offset matches the data received so far.
    fn stands_at(&mut self, said: &str) -> io::Result<()> {
        if position(said) == Some(self.offset) {
            said.clone_into(&mut self.saved);
            Ok(())
        } else {
            let what = format!("the reader is at {}, the server reported {said:?}", self.offset);
            Err(io::Error::other(what))
        }
    }

    async fn solo(&mut self, ledger: &Ledger, client: &mut Client) -> Result<(), Stop> {
        let drawn = {
            let solos = ledger.solos.lock();
            let among = solos.iter().filter(|(name, _)| name.starts_with("phoenix"));
            let among: Vec<_> = among.collect();
            let drawn = among.get(self.rng.random_range(0..among.len().max(1)));
            drawn.map(|(name, solo)| ((*name).clone(), solo.json, solo.min_incarnation()))
        };
        let Some((name, json, min_incarnation)) = drawn else { return Ok(()) };
        match client.send(&Request::stream("GET", &format!("{name}?offset=-1"))).await {
            Ok(answer) if answer.status == 200 => {
                count(&ledger.counts.pages_shown);
                let bytes = stored(json, &answer.body);
                let closed = answer.closed();
                ledger.shown(&name, json, min_incarnation, Content { bytes, closed });
            }
            Ok(answer) if answer.status == 404 => {}
            Ok(_) if ledger.is_ending() => return Err(Stop),
            Ok(answer) => {
                ledger.violation(&name, &answer.summary(), &Lines::default());
                return Err(Stop);
            }
            Err(error) => {
                ledger.broken(&name, &error);
                return Err(Stop);
            }
        }
        Ok(())
    }
}
