//! Streams that a producer appends to and then closes: no data may follow.

use rand::RngExt;
use streamkeeper_testkit::{Client, Request};

use crate::crash::ledger::Ledger;
use crate::crash::message::content_type;
use crate::crash::owners::OwnerContext;
use crate::crash::solo::{Content, State};
use crate::crash::writers::Stop;

/// Creates streams, appends to them as a producer, and closes them.
#[derive(Default)]
pub(crate) struct Closer {
    generation: u64,
    seq: u64,
    /// The last append, whose outcome may be unknown.
    pending: Option<Closing>,
}

#[derive(Clone)]
struct Closing {
    request: Request,
    stored: Vec<u8>,
    closed: bool,
}

impl Closer {
    pub(crate) async fn step(
        &mut self,
        context: &mut OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
    ) -> Result<(), Stop> {
        let name = format!("closer/{}/{}", context.index, self.generation);
        let State::Live(now) = ledger.state(&name, context.json) else {
            self.seq = 0;
            self.pending = None;
            return context.create(ledger, client, &name, None).await.map(drop);
        };
        if let Some(pending) = self.pending.clone() {
            return self.resume(context, ledger, client, &name, now, pending).await;
        }
        if now.closed {
            let request =
                Request::stream("POST", &name).content(content_type(context.json), "\"late\"");
            let answer = context.expect(ledger, client, &name, request, 409).await?;
            context.ends_at(ledger, &name, &answer, now.bytes.len() as u64)?;
            self.generation += 1;
            return Ok(());
        }
        if context.rng.random_bool(0.1) {
            let request = Request::stream("POST", &name).closing();
            let next = State::Live(Content { closed: true, ..now });
            return context.act(ledger, client, &name, request, 204, next).await.map(drop);
        }
        let message = context.message(0);
        let request =
            Request::stream("POST", &name).content(content_type(context.json), message.body);
        let request = request.producer("closer", 0, self.seq);
        let closed = context.rng.random_bool(0.4);
        let request = if closed { request.closing() } else { request };
        let pending = Closing { request, stored: message.stored, closed };
        self.pending = Some(pending.clone());
        self.write(context, ledger, client, &name, now, pending).await
    }

    async fn write(
        &mut self,
        context: &mut OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        now: Content,
        pending: Closing,
    ) -> Result<(), Stop> {
        let bytes = [now.bytes, pending.stored].concat();
        let end = bytes.len() as u64;
        let next = State::Live(Content { bytes, closed: pending.closed });
        let answer = context.act(ledger, client, name, pending.request, 200, next).await?;
        context.ends_at(ledger, name, &answer, end)?;
        // Sometimes the same request is sent again nevertheless.
        if context.rng.random_bool(0.8) {
            self.pending = None;
            self.seq += 1;
        }
        Ok(())
    }

    /// Repeats a request with an unknown outcome. The response must match what the checker has
    /// found.
    async fn resume(
        &mut self,
        context: &mut OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        now: Content,
        pending: Closing,
    ) -> Result<(), Stop> {
        if !now.bytes.ends_with(&pending.stored) {
            return self.write(context, ledger, client, name, now, pending).await;
        }
        let answer = context.expect(ledger, client, name, pending.request, 204).await?;
        if answer.closed() != now.closed {
            let what = format!("closed: {}; a duplicate got another answer", now.closed);
            ledger.solo(name, context.json, |solo| ledger.violation(name, &what, solo.lines()));
            return Err(Stop);
        }
        self.pending = None;
        self.seq += 1;
        Ok(())
    }
}
