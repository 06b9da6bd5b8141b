//! Clients that own streams: they create, delete and recreate them, close them, or use a TTL.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::{Client, Request, Response};
use tokio::time::Instant;

use crate::crash::closer::Closer;
use crate::crash::family::Family;
use crate::crash::ledger::Ledger;
use crate::crash::message::Message;
use crate::crash::message::content_type;
use crate::crash::solo::{Content, State, Step};
use crate::crash::writers::Stop;

pub(crate) const OWNERS: usize = 18;

/// A client with its own streams. It keeps its state through all cycles.
pub(crate) struct Owner {
    role: Role,
    context: OwnerContext,
}

enum Role {
    Phoenix,
    Closer(Closer),
    ExpiringStream(ExpiringStream),
    Family(Family),
}

/// The state that all kinds of owner share.
pub(crate) struct OwnerContext {
    pub(crate) index: usize,
    pub(crate) json: bool,
    pub(crate) rng: SmallRng,
    /// Counts messages and incarnations.
    pub(crate) number: u64,
}

impl Owner {
    pub(crate) fn new(index: usize, seed: u64) -> Self {
        let rng = SmallRng::seed_from_u64(seed ^ 0xface ^ (index as u64) << 24);
        let role = match index % 9 {
            0..3 => Role::Phoenix,
            3..5 => Role::Closer(Closer::default()),
            5..7 => Role::ExpiringStream(ExpiringStream {
                ttl: 1 + (index % 4) as u64,
                idle_until: None,
            }),
            _ => Role::Family(Family::default()),
        };
        Self { role, context: OwnerContext { index, json: index % 2 == 1, rng, number: 0 } }
    }

    /// Runs until the server ends.
    pub(crate) async fn run(mut self, ledger: Arc<Ledger>, address: SocketAddr) -> Self {
        let mut client = Client::new(address);
        while !ledger.is_over() && self.step(&ledger, &mut client).await.is_ok() {
            let pause = Duration::from_millis(self.context.rng.random_range(1..12));
            tokio::time::sleep(pause).await;
        }
        self
    }

    /// Takes `steps` steps, and more while it waits for a name to become free.
    pub(crate) async fn steps(
        mut self,
        ledger: &Ledger,
        address: SocketAddr,
        steps: usize,
    ) -> Self {
        let mut client = Client::new(address);
        let mut taken = 0;
        while taken < steps || matches!(&self.role, Role::Family(family) if family.waits()) {
            if self.step(ledger, &mut client).await.is_err() {
                break;
            }
            taken += 1;
        }
        self
    }

    async fn step(&mut self, ledger: &Ledger, client: &mut Client) -> Result<(), Stop> {
        match &mut self.role {
            Role::Phoenix => self.context.phoenix(ledger, client).await,
            Role::ExpiringStream(mortal) => mortal.step(&mut self.context, ledger, client).await,
            Role::Closer(closer) => closer.step(&mut self.context, ledger, client).await,
            Role::Family(family) => family.step(&mut self.context, ledger, client).await,
        }
    }
}

impl OwnerContext {
    /// Creates the next message. Its key contains the stream's owner, the incarnation, and a unique
    /// number.
    pub(crate) fn message(&mut self, incarnation: u64) -> Message {
        self.number += 1;
        let key = format!("owner{}.{incarnation}.{}", self.index, self.number);
        Message::draw(self.json, &key, &mut self.rng)
    }

    /// Creates a stream with a first message.
    pub(crate) async fn create(
        &mut self,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        ttl: Option<u64>,
    ) -> Result<Response, Stop> {
        // The number only grows, so it also identifies the incarnation.
        let incarnation = self.number + 1;
        let message = self.message(incarnation);
        let mut request =
            Request::stream("PUT", name).content(content_type(self.json), message.body);
        ledger.solo(name, self.json, |solo| solo.begins_incarnation(incarnation));
        if let Some(ttl) = ttl {
            request = request.header("Stream-TTL", ttl.to_string());
            ledger.solo(name, self.json, |solo| solo.expires_after(Duration::from_secs(ttl)));
        }
        let next = State::Live(Content { bytes: message.stored, closed: false });
        self.act(ledger, client, name, request, 201, next).await
    }

    /// Appends a message, and sometimes closes the stream with it.
    pub(crate) async fn append(
        &mut self,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        now: Content,
    ) -> Result<Response, Stop> {
        let message = self.message(0);
        let request = Request::stream("POST", name).content(content_type(self.json), message.body);
        let bytes = [now.bytes, message.stored].concat();
        let end = bytes.len() as u64;
        let next = State::Live(Content { bytes, ..now });
        let answer = self.act(ledger, client, name, request, 204, next).await?;
        self.ends_at(ledger, name, &answer, end)?;
        Ok(answer)
    }

    pub(crate) async fn act(
        &self,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        request: Request,
        accept: u16,
        next: State,
    ) -> Result<Response, Stop> {
        ledger.act(client, self.json, Step { name, request, accept, next, along: &[] }).await
    }

    pub(crate) fn ends_at(
        &self,
        ledger: &Ledger,
        name: &str,
        answer: &Response,
        end: u64,
    ) -> Result<(), Stop> {
        if answer.position() == Some(end) || answer.status == 404 {
            return Ok(());
        }
        let what = format!("reported to end at {:?}, ends at {end}", answer.position());
        ledger.solo(name, self.json, |solo| ledger.violation(name, &what, solo.lines()));
        Err(Stop)
    }

    /// Sends a request that must get this status and change nothing.
    pub(crate) async fn expect(
        &self,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        request: Request,
        status: u16,
    ) -> Result<Response, Stop> {
        let answer = ledger.ask(client, name, self.json, &request).await?;
        if answer.status == status {
            return Ok(answer);
        }
        let what = format!("{request:.300?}: expected {status}, got {}", answer.summary());
        ledger.solo(name, self.json, |solo| ledger.violation(name, &what, solo.lines()));
        Err(Stop)
    }

    /// Deletes a stream and creates it again under the same name.
    async fn phoenix(&mut self, ledger: &Ledger, client: &mut Client) -> Result<(), Stop> {
        let name = format!("phoenix/{}", self.index);
        let State::Live(now) = ledger.state(&name, self.json) else {
            return self.create(ledger, client, &name, None).await.map(drop);
        };
        match self.rng.random_range(0..100) {
            0..15 => {
                let request = Request::stream("DELETE", &name);
                self.act(ledger, client, &name, request, 204, State::Absent).await?;
                let over = self.number + 1;
                ledger.solo(&name, self.json, |solo| solo.begins_incarnation(over));
            }
            15..25 => ledger.verify(client, &name).await?,
            25..30 => {
                let request = Request::stream("PUT", &name);
                let request = request.header("Content-Type", content_type(self.json));
                self.expect(ledger, client, &name, request, 200).await?;
            }
            _ => drop(self.append(ledger, client, &name, now).await?),
        }
        Ok(())
    }
}

/// Uses a stream with a TTL from time to time, and sometimes leaves it idle until it expires.
struct ExpiringStream {
    ttl: u64,
    idle_until: Option<Instant>,
}

impl ExpiringStream {
    async fn step(
        &mut self,
        context: &mut OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
    ) -> Result<(), Stop> {
        if self.idle_until.is_some_and(|until| Instant::now() < until) {
            return if ledger.is_ending() { Err(Stop) } else { Ok(()) };
        }
        let name = format!("mortal/{}", context.index);
        let ttl = Duration::from_secs(self.ttl);
        let idle = if context.rng.random_bool(0.04) {
            ttl.mul_f64(context.rng.random_range(0.9..2.0)) + Duration::from_millis(500)
        } else {
            Duration::from_millis(context.rng.random_range(0..100))
        };
        self.idle_until = Some(Instant::now() + idle);
        let State::Live(now) = ledger.state(&name, context.json) else {
            let ttl = if ledger.has_takeovers.load(Ordering::SeqCst) { 86_400 } else { self.ttl };
            return context.create(ledger, client, &name, Some(ttl)).await.map(drop);
        };
        if context.rng.random_bool(0.5) {
            ledger.verify(client, &name).await
        } else {
            context.append(ledger, client, &name, now).await.map(drop)
        }
    }
}
