//! Streams with one owner each. The owner sends one request at a time, so at most one outcome is
//! unknown. The test lists the few possible states, and the server must be in one of them.

use std::io;
use std::time::Duration;

use streamkeeper_testkit::{Client, Request, Response};
use tokio::time::Instant;

use crate::crash::checker::{Fetched, fetch};
use crate::crash::ledger::{Ledger, Lines, count};
use crate::crash::message;
use crate::crash::writers::Stop;

/// A possible state of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum State {
    /// 404: the stream does not exist.
    Absent,
    /// 410: soft-deleted, and kept for its forks.
    Gone,
    /// Changing from 410 to 404, because the last fork is deleted.
    Settling,
    Live(Content),
}

/// The bytes in stored form, and whether the stream is closed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) bytes: Vec<u8>,
    pub(crate) closed: bool,
}

/// The known facts about one stream.
#[derive(Debug)]
pub(crate) struct StreamModel {
    name: String,
    pub(crate) json: bool,
    possible: Vec<State>,
    /// The earliest incarnation that may still be served. The message keys contain the incarnation.
    min_incarnation: u64,
    pub(crate) shown: Vec<Content>,
    expiry: Option<Expiry>,
    /// Whether any request was sent since the last check.
    pub(crate) touched: bool,
    lines: Lines,
}

/// The time range in which a stream with a TTL expires.
#[derive(Debug, Clone, Copy)]
struct Expiry {
    ttl: Duration,
    /// The earliest time, from acknowledged accesses. A read does not wait for the disk, so a kill
    /// can violate this if the disk has hung for a tenth of the TTL.
    alive_until: Instant,
    /// The latest time, from accesses that may have succeeded, and the delay that a restart adds.
    ended_by: Instant,
}

impl Expiry {
    fn begin(ttl: Duration) -> Self {
        Self { ttl, alive_until: Instant::now(), ended_by: Instant::now() + ttl * 2 }
    }

    fn used(&mut self, began: Instant) {
        self.alive_until = self.alive_until.max(began + self.ttl);
        self.maybe_used();
    }

    fn maybe_used(&mut self) {
        // A restart adds at most 20 %.
        self.ended_by = Instant::now() + self.ttl * 6 / 5 + Duration::from_secs(1);
    }
}

/// One step of an owner: a request, and the state of the stream if it is accepted.
pub(crate) struct Step<'a> {
    pub(crate) name: &'a str,
    pub(crate) request: Request,
    pub(crate) accept: u16,
    pub(crate) next: State,
    /// Other streams that this request changes, even if the response is lost.
    pub(crate) along: &'a [(&'a str, State)],
}

impl Ledger {
    /// Accesses the known facts about a stream. A new name is free.
    pub(crate) fn solo<T>(
        &self,
        name: &str,
        json: bool,
        access: impl FnOnce(&mut StreamModel) -> T,
    ) -> T {
        let mut solos = self.solos.lock();
        access(solos.entry(name.to_owned()).or_insert_with(|| StreamModel::new(name, json)))
    }

    /// The state of a stream between two steps of its owner.
    pub(crate) fn state(&self, name: &str, json: bool) -> State {
        self.solo(name, json, |solo| solo.possible[0].clone())
    }

    /// Sends a request. Records the possible states before it, and the actual state after the
    /// response.
    pub(crate) async fn act(
        &self,
        client: &mut Client,
        json: bool,
        step: Step<'_>,
    ) -> Result<Response, Stop> {
        let Step { name, request, accept, next, along } = step;
        for (name, state) in along {
            self.solo(name, json, |solo| solo.may_become(state.clone(), "along"));
            self.solo(name, json, |solo| solo.is_now(state.clone()));
        }
        self.solo(name, json, |solo| solo.may_become(next.clone(), &format!("{request:.300?}")));
        let began = Instant::now();
        let answer = self.ask(client, name, json, &request).await?;
        self.solo(name, json, |solo| {
            solo.lines.push(format!("answer {}", answer.summary()));
            if answer.status == accept {
                count(&self.counts.acknowledged);
                solo.is_now(next);
                if let Some(expiry) = &mut solo.expiry {
                    expiry.used(began);
                }
                return Ok(answer);
            }
            if answer.status == 404 && solo.may_have_expired() {
                solo.is_now(State::Absent);
                return Ok(answer);
            }
            let what = format!("expected {accept}, got {}", answer.summary());
            self.violation(name, &what, &solo.lines);
            Err(Stop)
        })
    }

    /// Sends a request, and returns the outcome without recording a state.
    pub(crate) async fn ask(
        &self,
        client: &mut Client,
        name: &str,
        json: bool,
        request: &Request,
    ) -> Result<Response, Stop> {
        match client.send(request).await {
            Ok(answer) if answer.status != 503 || !self.is_ending() => Ok(answer),
            outcome => Err(self.outcome_unknown(name, json, outcome.err())),
        }
    }

    /// Records a request that has failed, or was refused by an ending server. Even a read may have
    /// renewed the TTL.
    fn outcome_unknown(&self, name: &str, json: bool, error: Option<io::Error>) -> Stop {
        self.solo(name, json, |solo| {
            solo.lines.push(format!("outcome unknown: {error:.200?}"));
            if let Some(expiry) = &mut solo.expiry {
                expiry.maybe_used();
            }
        });
        match error {
            Some(error) => self.broken(name, &error),
            None => count(&self.counts.unknown),
        }
        Stop
    }

    /// Reads a stream and compares it with the possible states. The state found becomes the only
    /// possible one.
    pub(crate) async fn verify(&self, client: &mut Client, name: &str) -> Result<(), Stop> {
        let json = self.solo(name, false, |solo| solo.json);
        let began = Instant::now();
        let fetched = match fetch(client, name, json, 0).await {
            Ok(fetched) if fetched.status != 503 || !self.is_ending() => fetched,
            outcome => return Err(self.outcome_unknown(name, json, outcome.err())),
        };
        count(&self.counts.probes);
        self.solo(name, json, |solo| {
            let verdict = solo.compare(fetched, began);
            verdict.map_err(|what| {
                self.violation(name, &what, &solo.lines);
                Stop
            })
        })
    }

    /// Records data that a reader received. It must not belong to an incarnation that had ended
    /// before the request.
    pub(crate) fn shown(&self, name: &str, json: bool, min_incarnation: u64, content: Content) {
        self.solo(name, json, |solo| {
            let incarnation = incarnation(json, &content.bytes);
            if incarnation.is_some_and(|incarnation| incarnation < min_incarnation) {
                let what = format!("incarnation {incarnation:?} was read after it had ended");
                self.violation(name, &what, &solo.lines);
            }
            solo.shown.push(content);
        });
    }
}

impl StreamModel {
    fn new(name: &str, json: bool) -> Self {
        Self {
            name: name.to_owned(),
            json,
            possible: vec![State::Absent],
            min_incarnation: 0,
            shown: Vec::new(),
            expiry: None,
            touched: false,
            lines: Lines::default(),
        }
    }

    pub(crate) fn lines(&self) -> &Lines {
        &self.lines
    }

    pub(crate) fn min_incarnation(&self) -> u64 {
        self.min_incarnation
    }

    /// Records that all incarnations before this one have ended.
    pub(crate) fn begins_incarnation(&mut self, incarnation: u64) {
        self.min_incarnation = incarnation;
    }

    /// Records that the current incarnation has a TTL.
    pub(crate) fn expires_after(&mut self, ttl: Duration) {
        self.expiry = Some(Expiry::begin(ttl));
    }

    fn may_have_expired(&self) -> bool {
        self.expiry.is_some_and(|expiry| Instant::now() >= expiry.alive_until)
    }

    fn may_become(&mut self, state: State, why: &str) {
        self.touched = true;
        self.lines.push(why.to_owned());
        if !self.possible.contains(&state) {
            self.possible.push(state);
        }
    }

    fn is_now(&mut self, state: State) {
        self.possible = vec![state];
    }

    fn compare(&mut self, fetched: Fetched, began: Instant) -> Result<(), String> {
        let seen = fetched.state()?;
        self.lines.push(format!("read: {}", describe(&seen)));
        let fits = |state: &State| {
            *state == seen
                || *state == State::Settling && matches!(seen, State::Absent | State::Gone)
        };
        if let Some(expiry) = &mut self.expiry {
            if seen == State::Absent && Instant::now() >= expiry.alive_until {
                self.is_now(State::Absent);
                return Ok(());
            }
            if matches!(seen, State::Live(_)) && began > expiry.ended_by {
                return Err(format!("outlived its TTL of {:?}", expiry.ttl));
            }
            expiry.used(began);
        }
        let Some(state) = self.possible.iter().find(|state| fits(state)) else {
            let possible: Vec<_> = self.possible.iter().map(describe).collect();
            return Err(format!("is {}; possible: {possible:#?}", describe(&seen)));
        };
        match (state, &seen) {
            (State::Settling, State::Gone) => self.is_now(State::Settling),
            _ => self.is_now(seen),
        }
        self.check_shown()
    }

    /// Checks that data of the current incarnation that readers received still exists.
    fn check_shown(&mut self) -> Result<(), String> {
        let shown = std::mem::take(&mut self.shown);
        let State::Live(now) = &self.possible[0] else { return Ok(()) };
        let first = message::key(self.json, &now.bytes);
        for then in shown {
            let same_incarnation = first.is_some() && message::key(self.json, &then.bytes) == first;
            let kept = now.bytes.starts_with(&then.bytes) && (now.closed || !then.closed);
            if same_incarnation && !kept {
                let then = describe(&State::Live(then));
                let now = describe(&self.possible[0]);
                return Err(format!("a reader was shown {then}; now it is {now}"));
            }
        }
        Ok(())
    }
}

impl std::fmt::Display for StreamModel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.name, describe(&self.possible[0]))
    }
}

/// The incarnation that the bytes of a stream belong to.
fn incarnation(json: bool, bytes: &[u8]) -> Option<u64> {
    message::key(json, bytes)?.split('.').nth(1)?.parse().ok()
}

/// Describes a state, with only the last 160 bytes of its data.
fn describe(state: &State) -> String {
    let State::Live(Content { bytes, closed }) = state else { return format!("{state:?}") };
    let end = &bytes[bytes.len().saturating_sub(160)..];
    format!("{} bytes, closed: {closed}, ending in `{}`", bytes.len(), end.escape_ascii())
}
