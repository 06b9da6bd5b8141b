//! The steps of a run. Each changes the model and the server, and compares their answers.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use rand::RngExt;
use serde_json::{Value, json};
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::{OffsetToken, Request, Response, eventually};

use super::message::{FILTERS, Kind, Message, Role};
use super::server::{describe, request};
use super::streams::{ANY_EPOCH, Append, Id, Refusal, Removed, Retention, Stream};
use super::{Focus, Run};

/// The names of the streams. They are few, so that deleted ones are used again.
pub(super) const NAMES: [&str; 6] = ["m/a", "m/b", "m/c", "m/d", "m/e", "m/f"];

const UNSUPPORTED: Refusal = (501, "erase_unsupported");

/// An append as a request and as an entry of a batch, with the answer of the model.
struct Drawn {
    post: Request,
    entry: Value,
    outcome: Result<u16, Refusal>,
    /// The new end of the stream, if it has moved.
    offset: Option<OffsetToken>,
}

#[track_caller]
fn expect(response: Response, outcome: Result<u16, Refusal>) -> Response {
    match outcome {
        Ok(status) => response.expect(status),
        Err((status, code)) => response.expect_problem(status, code),
    }
}

#[track_caller]
fn expect_removed(response: &Response, (messages, bytes): Removed) {
    let report: Value = serde_json::from_slice(&response.body).unwrap();
    assert_eq!(report, json!({ "messages": messages, "bytes": bytes }));
}

impl Run {
    /// Takes a random step. Returns the stream that it was for.
    pub(super) async fn step(&mut self) -> Option<Id> {
        let readable: Vec<Id> = self.model.readable().collect();
        let is_free = |name: &&str| readable.iter().all(|id| self.model.streams[*id].name != *name);
        let free: Vec<&str> = NAMES.into_iter().filter(is_free).collect();
        if readable.is_empty() {
            return self.create(&free).await;
        }
        let id = self.pick(readable);
        // Most steps need messages.
        let is_empty = self.model.streams[id].end() < 3 && !self.model.streams[id].is_closed;
        let mut choice = self.random.random_range(0..if is_empty { 50 } else { 100 });
        if self.focus == Focus::Tables && !is_empty && self.chance(40) {
            // A fork, or an erasure.
            choice = self.pick([50, 72, 72]);
        }
        match choice {
            0..5 if !free.is_empty() => return self.create(&free).await,
            5..8 | 50..60 if !free.is_empty() => return self.fork(id, &free).await,
            0..8 | 60..65 => {
                let many = self.wait_for_many().await;
                self.delete(id).await;
                self.wake_many(many).await;
            }
            8..50 => {
                let waiting = self.wait_at_tail(id).await;
                let many = self.wait_for_many().await;
                self.write(id).await;
                self.settle().await;
                self.wake(id, waiting).await;
                self.wake_many(many).await;
            }
            50..60 | 65..72 => self.trim(id).await,
            72..86 => self.erase(id).await,
            86..90 => self.erase_deleted().await,
            _ => self.pause().await,
        }
        Some(id)
    }

    /// Draws the settings of a new stream, and creates its request.
    fn settings(&mut self, free: &[&str], kind: Kind, folds: u32) -> (Stream, Request) {
        let name = *self.pick(free);
        let mut stream = Stream::new(name.to_owned(), kind);
        let mut put = request("PUT", name);
        if kind == Kind::Json && self.chance(folds) {
            stream.is_folded = true;
            put = put.header("Stream-Fold", "key");
        } else if self.chance(10) {
            let most = self.random.random_range(1..12);
            stream.retention = Some(Retention::Messages(most));
            put = put.header("Stream-Retention-Max-Messages", most.to_string());
        } else if self.chance(10) {
            let most = self.random.random_range(100..5000);
            stream.retention = Some(Retention::Bytes(most));
            put = put.header("Stream-Retention-Max-Bytes", most.to_string());
        }
        (stream, put)
    }

    async fn put(&mut self, put: &Request, outcome: Result<Id, Refusal>) -> Option<Id> {
        let response = expect(self.server.write(put).await, outcome.map(|_| 201));
        let id = outcome.ok()?;
        assert_eq!(response.next_offset(), self.model.offset(id, self.model.streams[id].end()));
        Some(id)
    }

    async fn create(&mut self, free: &[&str]) -> Option<Id> {
        let others = [Kind::Text, Kind::Events, Kind::Lines, Kind::Binary];
        let [json, folds] = if self.focus == Focus::Tables { [100, 80] } else { [65, 45] };
        let kind = if self.chance(json) { Kind::Json } else { self.pick(others) };
        let (stream, put) = self.settings(free, kind, folds);
        let (messages, body) = self.messages(kind);
        let outcome = self.model.create(stream);
        if let Ok(id) = outcome {
            self.model.append(id, &Append::default(), messages).unwrap();
        }
        self.put(&put.header("Content-Type", kind.content_type()).body(body), outcome).await
    }

    async fn fork(&mut self, id: Id, free: &[&str]) -> Option<Id> {
        let source = self.model.streams[id].clone();
        let (stream, put) = self.settings(free, source.kind, 15);
        let mut put = put.header("Stream-Forked-From", format!("/v1/stream/{}", source.name));
        let mut own = source.end();
        if self.chance(if source.is_folded { 10 } else { 70 }) {
            own = self.random.random_range(source.first.saturating_sub(1)..=own);
            let counts = source.kind == Kind::Json && !source.is_folded && own > source.first;
            let anchor = if counts { self.random.random_range(source.first..=own) } else { own };
            put = put.header("Stream-Fork-Offset", self.model.offset(id, anchor));
            if anchor < own {
                put = put.header("Stream-Fork-Sub-Offset", (own - anchor).to_string());
            }
        }
        // The documents do not say which of two errors comes first.
        if self.model.named(&stream.name).is_some() {
            return None;
        }
        let outcome = self.model.fork(stream, id, own);
        self.put(&put, outcome).await
    }

    async fn delete(&mut self, id: Id) {
        self.model.streams[id].is_deleted = true;
        self.server.write(&request("DELETE", &self.model.streams[id].name)).await.expect(204);
    }

    fn some_messages(&mut self, kind: Kind, most: usize) -> Vec<Message> {
        let serial = self.model.messages.len();
        let count = self.random.random_range(1..=most);
        let draw = |n| match self.focus {
            Focus::Everything => Message::random(kind, n, &mut self.random),
            Focus::Tables => Message::of_table(n, &mut self.random),
        };
        (serial..serial + count).map(draw).collect()
    }

    /// Draws the messages of one request, and returns them with its body.
    fn messages(&mut self, kind: Kind) -> (Vec<Message>, Vec<u8>) {
        let mut messages = self.some_messages(kind, if kind == Kind::Json { 12 } else { 1 });
        if kind != Kind::Json {
            let body = messages[0].data.clone();
            return (messages, body);
        }
        if self.focus == Focus::Everything && self.chance(10) {
            // Many short messages are stored and counted in other ways than a few.
            let count = self.pick([2, 2, 2, 70, 70, 1100]);
            // A single digit could not be erased.
            messages.extend((0..count).map(|n| Message::json(json!(10 + n), Role::Other)));
        }
        let body = Value::from_iter(messages.iter().map(|message| message.value.clone()));
        (messages, format!(" {body}\n").into())
    }

    async fn write(&mut self, id: Id) {
        let stream = &self.model.streams[id];
        // In other streams, the messages of a live append depend on the network.
        let is_split = matches!(stream.kind, Kind::Json | Kind::Events | Kind::Lines);
        if is_split && !stream.is_closed && self.chance(25) {
            self.append_live(id).await;
        } else if self.chance(40) {
            self.append_in_batch(id).await;
        } else {
            self.append(id).await;
        }
    }

    /// Draws an append, and applies it to the model. The entry of a batch has no key.
    fn draw_append(&mut self, id: Id, key: Option<&'static str>) -> Drawn {
        let stream = self.model.streams[id].clone();
        let mut append = Append { closes: self.chance(5), key, ..Append::default() };
        let mut post = request("POST", &stream.name);
        let mut entry = json!({ "stream": stream.name, "close": append.closes });
        if append.closes {
            post = post.header("Stream-Closed", "true");
        }
        if let Some(key) = key {
            post = post.header("Idempotency-Key", key);
        }
        if key.is_none() && self.chance(30) {
            let name = self.pick(["p", "q"]);
            let (epoch, seq) = stream.producers.get(name).map_or((1, 0), |&(epoch, seq)| {
                let next = (epoch, seq + 1);
                self.pick([next, next, (epoch, seq), (epoch, 0), (epoch + 1, 0), (epoch - 1, 0)])
            });
            append.producer = Some((name, epoch, seq));
            post = post.producer(name, epoch, seq);
            entry["producer"] = json!({ "id": name, "epoch": epoch, "seq": seq });
        } else if self.chance(15) {
            let end = self.pick([stream.end(), stream.end(), stream.first]);
            let offset = self.model.offset(id, end);
            // After an earlier entry of the same batch, no client may know the epoch yet.
            if end == 0 || !offset.starts_with(ANY_EPOCH) {
                append.if_match = Some(end);
                post = post.header("If-Match", &offset);
                entry["ifMatch"] = offset.to_string().into();
            }
        }
        if self.chance(20) {
            let seq = stream.seq.unwrap_or(0) + self.pick([0, 1, 1]);
            append.seq = Some(seq);
            post = post.header("Stream-Seq", format!("{seq:04}"));
            entry["seq"] = format!("{seq:04}").into();
        }
        let (messages, body) = self.messages(stream.kind);
        let outcome = self.model.append(id, &append, messages);
        entry["contentType"] = stream.kind.content_type().into();
        match std::str::from_utf8(&body) {
            Ok(text) => entry["text"] = text.into(),
            Err(_) => entry["base64"] = BASE64_STANDARD.encode(&body).into(),
        }
        let post = post.header("Content-Type", stream.kind.content_type()).body(body);
        let end = self.model.streams[id].end();
        let offset = (end > stream.end()).then(|| self.model.offset(id, end));
        Drawn { post, entry, outcome, offset }
    }

    async fn append(&mut self, id: Id) {
        let key = self.pick([None, None, None, Some("k"), Some("k"), Some("l")]);
        let is_repeat = key.is_some_and(|key| self.model.streams[id].keys.contains(key));
        let Drawn { post, outcome, offset, .. } = self.draw_append(id, key);
        let response = expect(self.server.write(&post).await, outcome);
        assert_eq!(response.header("idempotent-replayed"), is_repeat.then_some("true"));
        let end = self.model.offset(id, self.model.streams[id].end());
        let offset = offset.or(is_repeat.then_some(end));
        if let Some(offset) = offset {
            assert_eq!(response.next_offset(), offset);
        }
    }

    /// Sends some appends in one request, which also asks for the state of all streams.
    async fn append_in_batch(&mut self, id: Id) {
        let appends = (0..self.random.random_range(1..4)).map(|_| self.draw_append(id, None));
        let mut all: Vec<_> = appends.map(|one| (one.entry, one.outcome, one.offset)).collect();
        for id in self.model.readable() {
            let stream = &self.model.streams[id];
            let end = self.model.offset(id, stream.end());
            all.push((json!({ "stream": stream.name, "head": true }), Ok(200), Some(end)));
        }
        eventually("all entries have reached their streams", async || {
            let body = json!({ "entries": Vec::from_iter(all.iter().map(|(entry, ..)| entry)) });
            let post = request("POST", "__ds/batch").header("Content-Type", "application/json");
            let response = self.server.write(&post.body(body.to_string())).await.expect(200);
            let response: Value = serde_json::from_slice(&response.body).unwrap();
            let mut results = response["results"].as_array().unwrap().iter();
            all.retain(|(_, outcome, offset)| {
                let result = results.next().unwrap();
                let code = result["code"].as_str().unwrap_or_default();
                // An entry waits only a second for its stream, and has then done nothing.
                if ["restarting", "no_owner"].contains(&code) {
                    return true;
                }
                let expected = outcome.map_or_else(|refusal| refusal, |status| (status, ""));
                assert!(
                    result["status"] == expected.0 && code == expected.1,
                    "{expected:?}: {result}"
                );
                let end = result["offset"].as_str().map(OffsetToken::from);
                assert!(offset.is_none() || end == *offset, "{offset:?}: {result}");
                false
            });
            all.is_empty()
        })
        .await;
    }

    /// Sends messages in pieces that end anywhere. Sometimes the connection breaks in a message.
    async fn append_live(&mut self, id: Id) {
        let Stream { name, kind, .. } = self.model.streams[id].clone();
        let messages = self.some_messages(kind, 8);
        let end: &[u8] = if kind == Kind::Json { b"\n" } else { b"" };
        let body = messages.iter().map(|message| [&message.data, end].concat());
        let body = body.collect::<Vec<_>>().concat();
        let breaks = self.chance(25);
        let closes = self.chance(10);
        let mut post = request("POST", &name).header("Stream-Append", "live");
        if closes {
            post = post.header("Stream-Closed", "true");
        }
        let append = Append { closes: closes && !breaks, ..Append::default() };
        self.model.append(id, &append, messages).unwrap();
        let tail = self.model.offset(id, self.model.streams[id].end());

        let head = post.head("Transfer-Encoding: chunked\r\n");
        self.server.note(format!("breaks: {breaks}, {}", describe(&[&head[..], &body].concat())));
        let mut connection = self.server.connect().await;
        connection.write(&head).await;
        for piece in body.chunks(self.random.random_range(body.len().div_ceil(8)..=body.len())) {
            connection.write(&chunk_of(piece)).await;
        }
        if breaks {
            connection.write(&chunk_of(b"{\"incomplete")).await;
            let is_stored = async || self.server.head(&name).await.next_offset() == tail;
            eventually("the complete messages are stored", is_stored).await;
        } else {
            connection.write(&chunk_of(b"")).await;
            assert_eq!(connection.response("POST").await.expect(204).next_offset(), tail);
        }
    }

    /// Writes the position before a message in any of its forms.
    pub(super) fn position(&mut self, id: Id, number: usize) -> String {
        let Stream { first, .. } = self.model.streams[id];
        let end = self.model.streams[id].end();
        let later = self.random.random_range(number..=end);
        match self.random.random_range(0..5) {
            0 if number == first => "-1".to_owned(),
            0 if number == end => "now".to_owned(),
            1 if number < end => format!("now-{}", end - number),
            2 if number < later => format!("{}-{}", self.model.offset(id, later), later - number),
            3 => format!("message:{number}"),
            _ => self.model.offset(id, number).to_string(),
        }
    }

    async fn trim(&mut self, id: Id) {
        let stream = self.model.streams[id].clone();
        let mut draw = || self.random.random_range(stream.first..=stream.end());
        let before = draw().min(draw());
        let patch = request("PATCH", &stream.name);
        let patch = patch.header("Stream-Earliest-Offset", self.position(id, before));
        expect_removed(&self.server.write(&patch).await.expect(200), self.model.trim(id, before));
    }

    async fn erase(&mut self, id: Id) {
        let stream = self.model.streams[id].clone();
        let mut items = Vec::new();
        let mut numbers = Vec::new();
        let first = if self.chance(50) { stream.first } else { stream.first.max(stream.own) };
        for _ in 0..self.random.random_range(1..=3) {
            let from = self.random.random_range(first..=stream.end());
            if from < stream.end() && self.chance(70) {
                let before = self.model.offset(id, from);
                let after = self.model.offset(id, from + 1);
                let number = format!("message:{from}");
                let back = stream.end() - from;
                items.push(self.pick([
                    number,
                    format!("{before}+1"),
                    format!("{after}-1"),
                    format!("now-{back}"),
                ]));
                numbers.push(from);
            } else {
                let until = self.random.random_range(from..=stream.end());
                items.push(format!("{}..{}", self.position(id, from), self.position(id, until)));
                numbers.extend(from..until);
            }
        }
        let filter = (stream.kind == Kind::Json && self.chance(30)).then(|| self.pick(FILTERS));
        let query = filter.map_or_default(|(text, _)| format!("?where={text}"));
        let patch = request("PATCH", &format!("{}{query}", stream.name));
        let list = items.join(",") + filter.map_or("", |_| "; filtered");
        let response = self.server.write(&patch.header("Stream-Erase", list)).await;
        let outcome = self.model.erase(id, numbers, filter, response.status == 409);
        let response = expect(response, outcome.as_ref().map(|_| 200).map_err(|error| *error));
        if let Ok((removed, marks)) = outcome {
            // The count of a folded table depends on compaction.
            if !stream.is_folded {
                expect_removed(&response, removed);
            }
            // The earlier changes of a row may be trimmed.
            let sources = std::iter::successors(Some(id), |id| self.model.streams[*id].source);
            let has_rows = { sources }.any(|id| self.model.streams[id].is_folded);
            if !has_rows || self.server.backend.erases_deleted() {
                self.server.assert_not_stored(&marks);
            }
        }
    }

    async fn erase_deleted(&mut self) {
        let name = self.pick(NAMES);
        // No name is a prefix of another.
        let (target, prefix) = self.pick([(name, name), (name, name), ("?prefix=m/", "m/")]);
        let response =
            self.server.write(&request("PATCH", target).header("Stream-Erase", "deleted")).await;
        let (outcome, marks) = self.model.erase_deleted(prefix);
        if self.server.backend.erases_deleted() {
            expect(response, outcome);
            self.server.assert_not_stored(&marks);
        } else {
            expect(response, Err(UNSUPPORTED));
        }
    }

    /// Restarts the server, or leaves it time for dormancy and compaction.
    async fn pause(&mut self) {
        let restarts = self.server.backend.restarts();
        if !restarts.is_empty() && self.chance(70) {
            let restart = *self.pick(restarts);
            self.server.restart(restart).await;
            self.model.restart();
        } else {
            self.server.note("pause".to_owned());
            tokio::time::sleep(Duration::from_millis(80)).await;
        }
    }
}
