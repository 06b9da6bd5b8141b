//! The jobs of `append --producer`, and streams that have had many producers.

use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId};
use streamkeeper_protocol::{ContentType, Producer, ProducerId, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Storage};
use streamkeeper_storage_log::{LogOptions, LogStorage};
use streamkeeper_testkit::eventually;

use crate::kit::Server;
use crate::kit::client::{Started, command, read_head, text};
use crate::kit::proxy::Proxy;

/// Appends lines to the JSON stream `log` as the job `job`.
const JOB: [&str; 5] = ["append", "log", "--json", "--producer", "job"];

/// Creates `log` with the messages 1 and 23, as the job `job` has stored them with this note.
fn with_note(note: &str) -> Server {
    let server = Server::in_memory(&[]);
    server.does(&["create", "log", "--json"]);
    let address = server.url.split('/').nth(2).expect("an address");
    let request = format!(
        "POST /v1/stream/log HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Producer-Id: job\r\nProducer-Epoch: 1\r\nProducer-Seq: 0\r\nProducer-Note: {note}\r\n\
         Content-Length: 6\r\n\r\n[1,23]"
    );
    let mut connection = TcpStream::connect(address).expect("a connection");
    connection.write_all(request.as_bytes()).expect("it is sent");
    assert!(read_head(&mut connection).starts_with("HTTP/1.1 200"));
    server
}

#[track_caller]
fn assert_refused(server: &Server, input: &str) {
    let before = server.does(&["read", "log"]);
    let refused = server.fed(&JOB, input.as_bytes());
    let said = text(&refused.stderr);
    assert_eq!(refused.status.code(), Some(4), "{input:?}: {said}");
    assert!(said.contains("choose a new name, or omit --producer"), "{input:?}: {said}");
    assert!(!said.contains("skipped"), "{input:?}: {said}");
    assert_eq!(server.does(&["read", "log"]), before, "{input:?}");
}

#[test]
fn a_rerun_continues_its_job_and_says_what_it_has_skipped() {
    let server = Server::in_memory(&[]);
    // The program before the pipe has failed, which looks like the end of its output.
    assert_eq!(server.takes(&JOB, b"1\n2\n"), "acknowledged: 2 of 2 messages\n");
    for skipped in ["skipped: 2 messages", "skipped: 4 messages"] {
        let said = server.takes(&JOB, b"1\n2\n3\n4\n");
        assert!(said.contains(skipped), "{said}");
        assert_eq!(server.does(&["read", "log"]), "1\n2\n3\n4\n");
    }
}

#[test]
fn other_input_needs_a_new_name_or_none() {
    let server = Server::in_memory(&[]);
    server.takes(&JOB, b"1\n2\n");
    for other in ["3\n", "3\n4\n", "1\n3\n4\n", "1\n", ""] {
        assert_refused(&server, other);
    }
    let invalid = text(&server.fed(&JOB, b"3\n{\n").stderr);
    assert!(invalid.contains("Nothing was written") && !invalid.contains("skipped"), "{invalid}");
    server.takes(&["append", "log", "--producer", "second"], b"3\n");
    for _ in 0..2 {
        server.takes(&["append", "log"], b"4\n");
    }
    assert_eq!(server.does(&["read", "log"]), "1\n2\n3\n4\n4\n");
}

/// A run of the job whose input stays open.
struct Running(Started);

impl Running {
    fn start(url: &str) -> Self {
        let mut job = command(url, &JOB);
        Self(Started(job.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts")))
    }

    fn feed(&mut self, lines: &str) {
        self.0.0.stdin.as_mut().expect("its input").write_all(lines.as_bytes()).expect("it reads");
    }

    fn end(mut self) -> Option<i32> {
        self.0.0.wait().expect("it ends").code()
    }
}

async fn until_stored(server: &Server, lines: &str) {
    let is_stored = async || text(&server.run(&["read", "log"]).stdout) == lines;
    eventually("the job has stored its lines", is_stored).await;
}

#[tokio::test]
async fn a_refused_run_leaves_the_running_job_alone() {
    let server = Server::in_memory(&[]);
    let mut job = Running::start(&server.url);
    job.feed("1\n2\n");
    until_stored(&server, "1\n2\n").await;
    for other in ["3\n4\n5\n", "1\n3\n", "1\n", ""] {
        assert_refused(&server, other);
    }

    // This run agrees with what is stored when it begins, but not with what the job stores next.
    let proxy = Proxy::start(&server.url);
    let mut late = Running::start(&proxy.origin);
    late.feed("1\n");
    let has_asked = async || proxy.heads().iter().any(|head| head.starts_with("POST"));
    eventually("the second run has asked", has_asked).await;
    job.feed("3\n");
    until_stored(&server, "1\n2\n3\n").await;
    late.feed("2\n9\n");
    assert_eq!(late.end(), Some(4));

    job.feed("4\n");
    assert_eq!(job.end(), Some(0));
    assert_eq!(server.does(&["read", "log"]), "1\n2\n3\n4\n");
}

#[tokio::test]
async fn a_run_with_the_same_input_stops_the_running_job() {
    let server = Server::in_memory(&[]);
    let mut job = Running::start(&server.url);
    job.feed("1\n");
    until_stored(&server, "1\n").await;
    server.takes(&JOB, b"1\n2\n");
    job.feed("2\n");
    assert_eq!(job.end(), Some(4));
    assert_eq!(server.does(&["read", "log"]), "1\n2\n");
}

#[test]
fn an_unfinished_run_of_0_2_0_continues() {
    let server = with_note("2:aa900a53");
    server.takes(&JOB, b"1\n23\n4\n");
    assert_eq!(server.does(&["read", "log"]), "1\n23\n4\n");
}

#[test]
fn a_name_whose_input_is_unknown_is_refused() {
    // The notes of a finished run of 0.2.0, and of a writer that keeps no checksum.
    for note in ["finished", "2"] {
        let server = with_note(note);
        for input in ["1\n23\n4\n", "5\n", ""] {
            assert_refused(&server, input);
        }
    }
}

/// Stores a stream `log` whose producers have appended long ago.
async fn store_producers(directory: &Path, ids: impl Iterator<Item = String>) {
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    let (log, _) = LogStorage::open(directory, options).expect("it opens");
    let name = StreamName::new("log").expect("a name");
    let id = StreamId::new(Default::default());
    let at = Timestamp::from_millis(1);
    let content_type = ContentType::parse("text/plain").expect("a type");
    let config = StreamConfig { content_type, ..StreamConfig::default() };
    let created = Record::Created { id, config, origin: None, batch: None, closed: false, at };
    let appends = ids.map(|id| {
        let id = ProducerId::parse(id.as_bytes()).expect("an id");
        let producer = Some(Producer { id, epoch: 0, seq: 0 });
        Record::Appended { batch: None, producer, note: None, seq: None, closes: false, at }
    });
    let records = std::iter::once(created).chain(appends);
    let mut commits = Vec::new();
    for (follows, record) in (0..).zip(records) {
        commits.push(log.commit(Entry { name: name.clone(), id, follows, record }));
    }
    for commit in commits {
        commit.await.expect("it is stored");
    }
}

#[tokio::test]
async fn doctor_warns_long_before_the_limit_of_chosen_ids() {
    let data = tempfile::tempdir().expect("a directory");
    store_producers(data.path(), (1..100_000).map(|number| number.to_string())).await;
    let server = Server::start(&["--data-dir", data.path().to_str().expect("text")]);
    let warns = || server.does(&["doctor"]).contains("many_producers: 1 stream has 100000 ");
    server.does(&["append", "log", "a run without a name does not count"]);
    assert!(!warns());
    server.does(&["append", "log", "--producer", "one-more", "--epoch", "0", "line"]);
    assert!(warns());
    server.does(&["delete", "log"]);
    assert!(!warns());
}

#[tokio::test]
async fn idle_runs_of_append_use_no_quota() {
    let data = tempfile::tempdir().expect("a directory");
    store_producers(data.path(), (0..5).map(|number| format!("cli-{number:016x}"))).await;
    let data = data.path().to_str().expect("text");
    let server = Server::start(&["--data-dir", data, "--quota", "producers=2:*"]);
    server.does(&["append", "log", "one"]);
    server.does(&["append", "log", "two"]);
    assert!(!server.run(&["append", "log", "three", "--retry-for", "0s"]).status.success());
    assert_eq!(server.does(&["read", "log"]), "one\ntwo\n");
}

#[test]
fn only_data_that_is_too_large_gets_the_advice_to_raise_the_limit() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    for (problem, code, advice) in [
        (r#"{"code":"stream_full","detail":"500000 producers"}"#, 6, "Without --producer"),
        (r#"{"code":"body_too_large","detail":"too large"}"#, 1, "--max-body"),
    ] {
        let answer = ("413 Content Too Large", "application/problem+json", problem);
        proxy.set(move |head| head.starts_with("POST").then_some(answer));
        let refused = command(&proxy.origin, &JOB).arg("1").output().expect("it runs");
        let said = text(&refused.stderr);
        assert!(refused.status.code() == Some(code) && said.contains(advice), "{said}");
        assert_eq!(said.contains("--max-body"), advice == "--max-body", "{said}");
    }
}
