//! The loop that sends the journal, in steps.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_protocol::Timestamp;
use streamkeeper_storage_log::JournalRange;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::error::ArchiverError;
use super::machine::{ArchivePhase, Event, Machine};
use super::writer::{MAX_SILENCE, Writer, blocking};
use crate::bucket::Creation;
use crate::format::{Name, Part, Step, WriterKind};

/// Number of objects with journal bytes that are sent at a time, each of at most 16 MiB.
const PARALLEL_PARTS: usize = 4;
/// Interval at which an idle server looks whether another one has taken over.
const LOOK: Duration = Duration::from_secs(10);
/// Maximum pause between attempts while the server stops.
pub(super) const LAST_PAUSE: Duration = Duration::from_millis(500);
/// Maximum wait for the audit at a stop, and for the step that marks it.
const MARKING: Duration = Duration::from_secs(3);

/// A step that is ready to be sent. It stays the same until its outcome is known.
pub(super) struct Ready {
    number: u64,
    parts: Vec<Part>,
    object: Bytes,
    /// The time at which the journal was read.
    at: Instant,
    /// The step contains everything that was durable then.
    is_complete: bool,
}

impl Writer {
    /// Sends steps until the server is fenced, or until everything is sent after a stop.
    pub(super) async fn send_steps(&self, mut stopping: watch::Receiver<bool>) {
        let mut ready = None;
        let mut is_audited = false;
        loop {
            let (machine, silence) = {
                let progress = self.progress.borrow();
                (progress.machine, progress.contact.elapsed())
            };
            let outcome = if machine.needs_claim() {
                // What the claim finds includes a step whose outcome was unknown.
                ready = None;
                self.claim().await
            } else if silence > MAX_SILENCE {
                Ok(Event::Lost)
            } else {
                self.step(&mut ready).await
            };
            self.apply(outcome);
            self.remember().await;
            let machine = self.progress.borrow().machine;
            // Everything is in the archive, even if it does not answer now.
            let is_complete = self.status().lag.is_zero();
            if machine.phase() == ArchivePhase::Fenced {
                return;
            }
            if *stopping.borrow() && is_complete {
                if !std::mem::replace(&mut is_audited, true)
                    && timeout(MARKING, self.audit_at_stop()).await == Ok(true)
                {
                    continue;
                }
                return self.progress.send_modify(|progress| progress.is_finished = true);
            }
            self.pause(machine, &mut stopping).await;
        }
    }

    /// Writes an empty step, from which a restore knows that no acknowledged data is lost.
    pub(super) async fn mark_stop(&self) {
        let (term, number) = {
            let progress = self.progress.borrow();
            (progress.term, progress.next_step)
        };
        let step = Step::new(term, self.nonce, WriterKind::Server, (self.clock)());
        // Without it, a restore only takes needless precautions.
        drop(timeout(MARKING, self.bucket.create(Name::Step(number), step.encode())).await);
    }

    /// Waits until the next request is due. A stop or a flush ends the wait.
    async fn pause(&self, machine: Machine, stopping: &mut watch::Receiver<bool>) {
        let pause = machine.pause(self.options.interval);
        if *stopping.borrow() {
            return sleep(pause.min(LAST_PAUSE)).await;
        }
        let next = async {
            sleep(pause).await;
            if !machine.needs_claim() {
                // After that, it is time to look for another server.
                let _ = timeout(LOOK, self.idle()).await;
            }
        };
        tokio::select! {
            () = next => {}
            _ = stopping.changed() => {}
        }
    }

    /// Waits until there is something to send.
    async fn idle(&self) {
        let end = self.progress.borrow().journal.end;
        loop {
            // Taken first: a commit is acknowledged after the log has grown.
            let at = Instant::now();
            if self.log.end() > end || self.progress.borrow().machine.needs_claim() {
                return;
            }
            self.progress.send_modify(|progress| self.note_sent(progress, at));
            // An error means that the log has not grown, which is noted again.
            let _ = timeout(self.options.interval, self.log.grown_beyond(end)).await;
        }
    }

    /// Records up to which time the archive is complete, for the next process.
    async fn remember(&self) {
        let age = self.progress.borrow().restorable.elapsed();
        // Both times are cut off to milliseconds, here and when the next process reads it.
        let millis = i64::try_from(age.as_millis()).unwrap_or(i64::MAX).saturating_add(2);
        let time = Timestamp::from_millis((self.clock)().as_millis().saturating_sub(millis));
        let dir = self.dir.clone();
        let recorded = blocking(dir.file(), move || dir.set_complete_until(time)).await;
        if let Err(error) = recorded {
            tracing::debug!(%error, "the next process may report a longer delay");
        }
    }

    /// Sends everything that is durable, as far as a step can contain it.
    pub(super) async fn step(&self, ready: &mut Option<Ready>) -> Result<Event, ArchiverError> {
        if ready.is_none() {
            let (end, number) = {
                let progress = self.progress.borrow();
                (progress.journal.end, progress.next_step)
            };
            let at = Instant::now();
            let durable = self.log.ranges_after(end).map_err(ArchiverError::disk("the journal"))?;
            let Some(durable) = durable else { return Ok(Event::Lost) };
            if durable.is_empty() {
                return self.look(number).await;
            }
            let (ranges, has_objects) =
                self.progress.borrow().journal.plan(&durable, self.options.step_bytes);
            let is_complete =
                ranges.last().map(JournalRange::end) == durable.last().map(JournalRange::end);
            let Some(parts) = self.read(ranges, has_objects).await? else {
                return Ok(Event::Lost);
            };
            let term = self.progress.borrow().term;
            let mut step = Step::new(term, self.nonce, WriterKind::Server, (self.clock)());
            step.parts = parts;
            let object = step.encode();
            *ready = Some(Ready { number, parts: step.parts, object, at, is_complete });
        }
        let Some(sent) = ready.as_ref() else { return Ok(Event::Lost) };
        let created = self.bucket.create(Name::Step(sent.number), sent.object.clone()).await;
        if let Creation::Taken(_) = created? {
            // The step of another server, or one that the last process had on its way.
            return Ok(Event::Lost);
        }
        let Some(sent) = ready.take() else { return Ok(Event::Lost) };
        self.progress.send_modify(|progress| {
            progress.journal.add(sent.number, &sent.parts);
            progress.next_step = sent.number + 1;
            if sent.is_complete {
                progress.sent = sent.at;
            }
        });
        self.log.release(self.progress.borrow().journal.end);
        Ok(Event::Stepped { is_complete: sent.is_complete })
    }

    /// Looks whether another server has taken over, because there is nothing to send.
    async fn look(&self, next_step: u64) -> Result<Event, ArchiverError> {
        match self.bucket.size(Name::Step(next_step)).await? {
            Some(_) => Ok(Event::Lost),
            None => Ok(Event::Stepped { is_complete: true }),
        }
    }

    /// Reads the parts of a step, and sends those that do not fit into it. `None` if the log no
    /// longer has them.
    async fn read(
        &self,
        ranges: Vec<JournalRange>,
        has_objects: bool,
    ) -> Result<Option<Vec<Part>>, ArchiverError> {
        // A step is kept as long as its last segment is needed. The bytes of earlier segments must
        // not stay with it, because they may be those of deleted streams.
        let last = ranges.last().map(|range| range.segment);
        let read =
            |range: JournalRange| self.read_part(range, has_objects || Some(range.segment) != last);
        let parts = stream::iter(ranges).map(read);
        let parts: Vec<Option<Part>> = parts.buffered(PARALLEL_PARTS).try_collect().await?;
        Ok(parts.into_iter().collect())
    }

    async fn read_part(
        &self,
        range: JournalRange,
        is_object: bool,
    ) -> Result<Option<Part>, ArchiverError> {
        let JournalRange { segment, salt, from, .. } = range;
        let log = self.log.clone();
        let Some(bytes) = blocking("the journal", move || log.read(range)).await? else {
            return Ok(None);
        };
        if !is_object {
            return Ok(Some(Part::inline(segment, salt, from, bytes.into())));
        }
        let part = Part::object(segment, salt, from, &bytes);
        self.bucket.put(part.name(), bytes.into()).await?;
        Ok(Some(part))
    }
}
