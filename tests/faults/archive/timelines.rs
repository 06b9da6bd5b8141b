//! A server that goes back to any earlier state of its disk, in each way that data can return, and
//! readers of each kind that keep their offsets.
//!
//! Each message is another number. So a reader may continue exactly if the stream still begins with
//! the messages that it has seen.

use std::collections::BTreeMap;
use std::process::Command;

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use streamkeeper_archive::testing::S3Server;
use streamkeeper_testkit::rig::Signal;
use streamkeeper_testkit::{Client, Request, Response};

use crate::archive::place::{Place, program, send, succeeds};
use crate::crash::server::CheckedServer;

const JSON: &str = "application/json";
/// Four digits and a comma.
const MESSAGE_BYTES: usize = 5;

#[derive(Clone, Default)]
struct Stream {
    messages: Vec<u64>,
    /// The offset after each message.
    offsets: Vec<String>,
    trimmed: usize,
    acknowledged: usize,
}

type Streams = BTreeMap<String, Stream>;

struct Trial {
    random: SmallRng,
    store: S3Server,
    place: Place,
    directory: String,
    streams: Streams,
    /// Copies of the data directory.
    snapshots: Vec<(String, Streams)>,
    /// Readers of one stream, with what they have seen.
    readers: Vec<(String, Stream)>,
    /// Readers of all streams, by their event ids.
    groups: Vec<(String, Streams)>,
}

impl Trial {
    fn start(&self) -> CheckedServer {
        self.place.start_plain(&self.directory, &self.store, &[]).expect("a server")
    }

    fn choose(&mut self) -> (String, Stream) {
        let (name, stream) = self.streams.iter().choose(&mut self.random).expect("a stream");
        (name.clone(), stream.clone())
    }

    async fn append(&mut self, server: &CheckedServer, name: &str, message: u64) {
        let post = Request::stream("POST", name).content(JSON, message.to_string());
        let offset = send(server, post).await.expect(204).next_offset().to_string();
        let stream = self.streams.get_mut(name).expect("a stream");
        assert!(stream.offsets.last() < Some(&offset), "offsets sort in stream order");
        stream.messages.push(message);
        stream.offsets.push(offset);
        self.readers.push((name.to_owned(), stream.clone()));
    }

    async fn fork(&mut self, server: &CheckedServer, name: String) {
        let (source, mut fork) = self.choose();
        let kept = self.random.random_range(fork.trimmed.max(1)..=fork.messages.len());
        let put = Request::stream("PUT", &name)
            .header("stream-forked-from", format!("/v1/stream/{source}"))
            .header("stream-fork-offset", &fork.offsets[kept - 1]);
        send(server, put).await.expect(201);
        fork.messages.truncate(kept);
        fork.offsets.truncate(kept);
        self.streams.insert(name, Stream { acknowledged: 0, ..fork });
    }

    async fn trim(&mut self, server: &CheckedServer) {
        let (name, stream) = self.choose();
        let last = self.random.random_range(0..stream.messages.len());
        let trim =
            Request::stream("PATCH", &name).header("stream-earliest-offset", &stream.offsets[last]);
        send(server, trim).await.expect(200);
        self.streams.get_mut(&name).expect("a stream").trimmed = stream.trimmed.max(last + 1);
    }

    fn snapshot(&mut self, server: &CheckedServer, name: String) {
        server.signal(Signal::STOP).expect("a pause");
        self.copy(&self.directory, &name);
        server.signal(Signal::CONT).expect("an end of the pause");
        self.snapshots.push((name, self.streams.clone()));
    }

    fn copy(&self, from: &str, to: &str) {
        let paths = [self.place.path(from), self.place.path(to)];
        assert!(Command::new("cp").arg("-a").args(paths).status().expect("cp").success());
    }

    /// Returns to a snapshot: at the same path, as a copy, by an import, or from an archive.
    fn go_back(&mut self, name: String) {
        let chosen = self.snapshots.iter().choose(&mut self.random).cloned();
        let Some((snapshot, streams)) = chosen else { return };
        self.streams = streams;
        let way = self.random.random_range(0..4);
        if way == 0 {
            std::fs::remove_dir_all(self.place.path(&self.directory)).expect("a removal");
        } else {
            self.directory = name;
        }
        let from = self.place.text(&snapshot);
        let to = self.place.text(&self.directory);
        let export = format!("{to}.jsonl");
        let archive = format!("file://{to}.archive");
        let commands: [&[&str]; 2] = match way {
            0 | 1 => return self.copy(&snapshot, &self.directory),
            2 => [&["log", "export", &from, "-o", &export], &["log", "import", &export, &to]],
            _ => [&["backup", &from, &archive], &["restore", &archive, &to]],
        };
        commands.iter().for_each(|command| drop(succeeds(&self.store, command)));
    }

    async fn check_reader(&self, server: &CheckedServer, name: &str, seen: &Stream, live: &str) {
        let offset = seen.offsets.last().expect("an offset");
        let mut client = Client::new(server.address);
        let request = Request::stream("GET", &format!("{name}?offset={offset}{live}"));
        let Some(stream) = self.streams.get(name) else {
            return drop(client.send(&request).await.expect("a response").expect(404));
        };
        let count = seen.messages.len();
        let error = if stream.messages.starts_with(&seen.messages) {
            (count < stream.trimmed).then_some("offset_trimmed")
        } else {
            Some("offset_stale")
        };
        if let Some(code) = error {
            return drop(
                client.send(&request).await.expect("a response").expect_problem(410, code),
            );
        }
        let expected = &stream.messages[count..];
        if live.is_empty() || (live.ends_with("poll") && !expected.is_empty()) {
            let page = client.send(&request).await.expect("a response").expect(200);
            assert_eq!(json_of(&page), json!(expected));
            assert_eq!(Some(&page.next_offset().to_string()), stream.offsets.last());
        } else if live.ends_with("sse") {
            let events = events(server, &request).await;
            let messages = events.iter().filter_map(|(data, _)| data.as_array()).flatten();
            assert_eq!(json!(messages.collect::<Vec<_>>()), json!(expected));
        }
    }

    /// Continues a reader of all streams. Returns its next event id.
    async fn check_group(&self, server: &CheckedServer, id: &str, seen: &Streams) -> String {
        let request = Request::new("GET", format!("/v1/stream?live=sse&prefix=s/&offset={id}"));
        let events = events(server, &request).await;
        let deleted = events[0].0["deleted"]["count"].as_u64().unwrap_or(0);
        let gone = seen.keys().filter(|name| !self.streams.contains_key(*name));
        assert_eq!(deleted, gone.count() as u64);
        for (name, stream) in &self.streams {
            let updates = events.iter().filter_map(|(data, _)| data["updates"].as_array());
            let updates: Vec<_> = updates.flatten().filter(|it| it["stream"] == **name).collect();
            let status = |status: &str| updates.iter().find(|update| update["status"] == status);
            let had = seen.get(name).map_or(&[][..], |seen| &seen.messages);
            assert_eq!(status("replaced").is_some(), !stream.messages.starts_with(had), "{name}");
            let kept = status("replaced").map_or(had.len(), |it| count_of(&it["offset"]));
            assert!(had.starts_with(&stream.messages[..kept]), "{name} has skipped messages");
            let is_trimmed = seen.contains_key(name) && kept < stream.trimmed;
            assert_eq!(status("trimmed").is_some(), is_trimmed, "{name}");
            let messages = updates.iter().filter_map(|it| it["messages"].as_array()).flatten();
            let expected = &stream.messages[kept.max(stream.trimmed)..];
            assert_eq!(json!(messages.collect::<Vec<_>>()), json!(expected), "{name}");
        }
        events.last().expect("an event").1.clone()
    }

    /// Works on the subscription, after it has tried to acknowledge all lost offsets.
    async fn work(&mut self, server: &CheckedServer) {
        let claim = control("POST", "/claim", &json!({"worker": "w"}));
        let claimed = send(server, claim).await;
        let is_pending = |stream: &Stream| stream.acknowledged < stream.messages.len();
        let pending = self.streams.values().filter(|stream| is_pending(stream)).count();
        if pending == 0 {
            return drop(claimed.expect(409));
        }
        let claimed = json_of(&claimed.expect(200));
        let token = format!("Bearer {}", claimed["token"].as_str().expect("a token"));
        let ack = async |acks: Value, done: bool| {
            let body = json!({
                "wake_id": claimed["wake_id"], "generation": claimed["generation"],
                "acks": acks, "done": done,
            });
            send(server, control("POST", "/ack", &body).header("authorization", &token)).await
        };
        for (name, seen) in &self.readers {
            if self.streams.get(name).is_some_and(|it| !it.messages.starts_with(&seen.messages)) {
                let refused = ack(json!([{"stream": name, "offset": seen.offsets.last()}]), false);
                assert!(refused.await.text().contains("lost"), "{name}");
            }
        }
        let mut acks = Vec::new();
        for work in claimed["streams"].as_array().expect("streams") {
            let stream = self.streams.get_mut(work["path"].as_str().expect("a name")).unwrap();
            assert_eq!(count_of(&work["acked_offset"]), stream.acknowledged);
            if let Some(last) = stream.acknowledged.checked_sub(1) {
                assert_eq!(work["acked_offset"], stream.offsets[last]);
            }
            assert_eq!(work["tail_offset"], json!(stream.offsets.last()));
            stream.acknowledged = stream.messages.len();
            acks.push(json!({"stream": work["path"], "offset": work["tail_offset"]}));
        }
        assert_eq!(acks.len(), pending);
        ack(json!(acks), true).await.expect(200);
    }

    async fn check(&mut self, server: &CheckedServer) {
        for (name, seen) in self.readers.clone().into_iter().sample(&mut self.random, 12) {
            let live = ["", "&live=long-poll", "&live=sse"][self.random.random_range(0..3)];
            self.check_reader(server, &name, &seen, live).await;
        }
        let mut next = None;
        for (id, seen) in self.groups.clone().into_iter().sample(&mut self.random, 4) {
            next = Some(self.check_group(server, &id, &seen).await);
        }
        self.groups.extend(next.map(|id| (id, self.streams.clone())));
    }
}

fn control(method: &str, path: &str, body: &Value) -> Request {
    Request::stream(method, &format!("__ds/subscriptions/all{path}"))
        .content(JSON, body.to_string())
}

fn json_of(response: &Response) -> Value {
    serde_json::from_slice(&response.body).expect("JSON")
}

/// The number of messages before an offset.
fn count_of(offset: &Value) -> usize {
    offset.as_str().expect("an offset")[17..].parse::<usize>().expect("a position") / MESSAGE_BYTES
}

/// The data and the id of each event, until the reader is up to date.
async fn events(server: &CheckedServer, request: &Request) -> Vec<(Value, String)> {
    let mut client = Client::new(server.address);
    assert_eq!(client.begin(request).await.expect("a response").status, 200);
    let mut text = String::new();
    while !text.contains(r#""upToDate":true"#) || !text.ends_with("\n\n") {
        text += str::from_utf8(&client.chunk().await.unwrap().expect("an event")).unwrap();
    }
    let event = |event: &str| {
        let field = |name| event.lines().filter_map(|it| it.strip_prefix(name)).collect::<String>();
        Some((serde_json::from_str(&field("data:")).ok()?, field("id:").trim().to_owned()))
    };
    text.split("\n\n").filter_map(event).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saved_offset_gives_the_next_messages_or_a_true_error() {
    let seed = std::env::var("STREAMKEEPER_SEED").map_or(1, |seed| seed.parse().expect("a seed"));
    let steps = if std::env::var_os("STREAMKEEPER_LONG").is_some() { 1500 } else { 250 };
    let mut trial = Trial {
        random: SmallRng::seed_from_u64(seed),
        store: S3Server::start(),
        place: Place::new(),
        directory: "first".to_owned(),
        streams: Streams::new(),
        snapshots: Vec::new(),
        readers: Vec::new(),
        groups: vec![("-1".to_owned(), Streams::new())],
    };
    let mut server = trial.start();
    send(&server, Request::stream("PUT", "wakes").content(JSON, "")).await.expect(201);
    let config = json!({"type": "pull-wake", "pattern": "s/*", "wake_stream": "wakes"});
    send(&server, control("PUT", "", &config)).await.expect(201);
    for (name, message) in [("s/a", 1000), ("s/b", 1001)] {
        send(&server, Request::stream("PUT", name).content(JSON, "")).await.expect(201);
        trial.streams.insert(name.to_owned(), Stream::default());
        trial.append(&server, name, message).await;
    }
    for step in 1002..1002 + steps {
        match trial.random.random_range(0..100) {
            0..50 => {
                let (name, _) = trial.choose();
                trial.append(&server, &name, step).await;
            }
            50..54 => trial.fork(&server, format!("s/{step}")).await,
            54..57 => trial.trim(&server).await,
            57..65 => trial.snapshot(&server, step.to_string()),
            65..73 => trial.work(&server).await,
            73..86 => trial.check(&server).await,
            end => {
                match end % 2 {
                    0 => server.kill().expect("a kill"),
                    _ => assert!(server.terminate().expect("a clean end").success()),
                }
                if end >= 92 {
                    trial.go_back(step.to_string());
                }
                server = trial.start();
                trial.check(&server).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_changes_no_tag_and_keeps_a_lease() {
    let store = S3Server::start();
    let place = Place::new();
    let start = || place.start_plain("data", &store, &[]).expect("a server");
    let mut server = start();
    send(&server, Request::stream("PUT", "wakes").content(JSON, "")).await.expect(201);
    let config = json!({"type": "pull-wake", "pattern": "a", "wake_stream": "wakes"});
    send(&server, control("PUT", "", &config)).await.expect(201);
    send(&server, Request::stream("PUT", "a").content("text/plain", "one;")).await.expect(201);
    for _ in 0..3 {
        let raw = || Request::stream("GET", "a?offset=-1&live=raw");
        let raw_before = Client::new(server.address).begin(&raw()).await.expect("a response");
        let page = send(&server, Request::stream("GET", "a")).await;
        let claim = control("POST", "/claim", &json!({"worker": "w"}));
        let claimed = json_of(&send(&server, claim).await.expect(200));
        server.kill().expect("a kill");
        server = start();

        let tag = page.header("etag").expect("a tag");
        send(&server, Request::stream("GET", "a").header("if-none-match", tag)).await.expect(304);
        let post = Request::stream("POST", "a").content("text/plain", "more;");
        send(&server, post.header("if-match", tag)).await.expect(204);
        let resume = raw()
            .header("range", format!("bytes={}-", page.body.len()))
            .header("if-range", raw_before.header("etag").expect("a tag"));
        assert_eq!(Client::new(server.address).begin(&resume).await.unwrap().status, 206);

        // Yjs stores an offset plus one. Nothing is removed at such an offset.
        let after = format!("{}{:016}", &page.next_offset()[..17], page.body.len() + 1);
        let read = send(&server, Request::stream("GET", &format!("a?offset={after}"))).await;
        assert_eq!(read.expect(200).text(), "more;");
        let back = Request::stream("GET", &format!("a?offset={after}-0"));
        send(&server, back).await.expect_problem(410, "offset_stale");
        let mut command = program(&store);
        command.args(["read", &format!("http://{}/v1/stream/a", server.address), "--from", &after]);
        let read = command.output().expect("a command");
        assert!(!read.status.success() && read.stdout.is_empty(), "{read:?}");
        for (header, count) in [("stream-erase", "+1"), ("stream-earliest-offset", "")] {
            let removal = Request::stream("PATCH", "a").header(header, format!("{after}{count}"));
            send(&server, removal).await.expect_problem(410, "offset_stale");
        }

        let ack = json!({
            "wake_id": claimed["wake_id"], "generation": claimed["generation"], "done": true,
            "acks": [{"stream": "a", "offset": claimed["streams"][0]["tail_offset"]}],
        });
        let token = format!("Bearer {}", claimed["token"].as_str().expect("a token"));
        send(&server, control("POST", "/ack", &ack).header("authorization", token))
            .await
            .expect(200);
    }
}
