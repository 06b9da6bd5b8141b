//! Erasing messages with PATCH.

mod deleted;
mod forks;
mod prefix;
mod tables;

use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use streamkeeper_testkit::shared::Shared;
use streamkeeper_testkit::stream::{answer, offset};
use streamkeeper_testkit::{Request, Response, Server, Stream, eventually, rig};

/// Flags that no other tests have: an erasure changes the entity tags of all streams of a server.
const ERASING: &[&str] = &["--long-poll-timeout", "11m"];

async fn erase(stream: &Stream, messages: &str, query: &str) -> Response {
    let request = Request::new("PATCH", format!("{}?{query}", stream.path));
    stream.send(&request.header("Stream-Erase", messages)).await
}

async fn trim(stream: &Stream, first_kept: &str) {
    let request = Request::new("PATCH", &stream.path).header("Stream-Earliest-Offset", first_kept);
    stream.send(&request).await.expect(200);
}

/// Creates a stream of the messages `a;` to `f;`.
async fn letters(server: &Shared) -> Stream {
    let stream = Stream::create(server.address(), "text/plain").await;
    for letter in 'a'..='f' {
        stream.append(format!("{letter};")).await;
    }
    stream
}

#[tokio::test]
async fn the_named_messages_become_blanks() {
    let server = Shared::with(ERASING);
    for (messages, count, left) in [
        ("message:1", 1, "a;  c;d;e;f;"),
        (&*format!("{}+1", offset(4)), 1, "a;b;  d;e;f;"),
        (&*format!("{}..{}", offset(5), offset(6)), 1, "a;b;  d;e;f;"),
        (&*format!("{}-1", offset(4)), 1, "a;  c;d;e;f;"),
        ("now-1, message:0", 2, "  b;c;d;e;  "),
        ("message:1..message:3,message:2..message:4, message:3", 3, "a;      e;f;"),
        ("now-2..now", 2, "a;b;c;d;    "),
        ("message:4..message:99", 2, "a;b;c;d;    "),
        ("message:2..message:2", 0, "a;b;c;d;e;f;"),
        ("-1..now", 6, "            "),
    ] {
        let stream = letters(&server).await;
        stream.close().await;
        for _ in ["first", "repeated"] {
            let erased = erase(&stream, &stream.with_epoch(messages).await, "").await.expect(200);
            assert_eq!(erased.text(), format!(r#"{{"messages":{count},"bytes":{}}}"#, 2 * count));
            assert_eq!(stream.text().await, left, "{messages}");
        }
        assert_eq!(stream.read("offset=message:5").await.text(), left[10..]);
        assert_eq!(stream.tail().await, offset(12));
    }
}

#[tokio::test]
async fn a_refused_request_erases_nothing() {
    let server = Shared::with(ERASING);
    let stream = letters(&server).await;
    let trim = Request::new("PATCH", &stream.path).header("Stream-Earliest-Offset", "message:1");
    stream.send(&trim).await.expect(200);
    for (messages, query, status, code) in [
        ("", "", 400, "invalid_offset"),
        ("message:1, 3", "", 400, "invalid_offset"),
        (&*offset(4), "", 400, "invalid_offset"),
        ("-1", "", 400, "invalid_offset"),
        ("message:1+1", "", 400, "invalid_offset"),
        ("message:1,", "", 400, "invalid_offset"),
        ("message:1..", "", 400, "invalid_offset"),
        ("message:1, message:3..message:2", "", 400, "invalid_offset"),
        ("@2000-01-01T00:00:00Z..now", "", 400, "invalid_offset"),
        ("message:1, message:6", "", 400, "no_message"),
        ("now", "", 400, "no_message"),
        ("now-6", "", 400, "no_message"),
        (&*format!("{}-1", offset(2)), "", 400, "no_message"),
        (&*format!("{}-1", offset(14)), "", 400, "no_message"),
        ("message:1, message:0", "", 410, "offset_trimmed"),
        ("-1..now; filtered", "where=a=1", 400, "json_required"),
        // A proxy has dropped the query.
        ("-1..now; filtered", "", 400, "filter_mismatch"),
        ("-1..now", "where=a=1", 400, "filter_mismatch"),
        ("-1..now; filterd", "", 400, "invalid_offset"),
        ("-1..now", "were=a=1", 400, "unknown_parameter"),
        ("-1..now", "where=", 400, "invalid_where"),
    ] {
        erase(&stream, &stream.with_epoch(messages).await, query)
            .await
            .expect_problem(status, code);
    }
    stream.send(&trim.header("Stream-Erase", "now-1")).await.expect_problem(400, "erase_and_trim");
    assert_eq!(stream.text().await, "b;c;d;e;f;");
    let missing = Stream::fresh(server.address(), "text/plain");
    erase(&missing, "now-1", "").await.expect_problem(404, "stream_not_found");
}

#[tokio::test]
async fn a_single_digit_is_refused_because_its_blank_would_be_a_number() {
    let server = Shared::with(ERASING);
    for (content_type, body) in
        [("application/json", "[50,4]"), ("application/x-ndjson", "50\n4\n")]
    {
        let stream = Stream::create(server.address(), content_type).await;
        stream.append(body).await;
        erase(&stream, "-1..now", "").await.expect_problem(409, "message_too_short");
        assert_eq!(stream.text().await, body);
    }
}

#[tokio::test]
async fn forks_lose_the_messages_of_their_source_but_cannot_erase_them() {
    let server = Shared::with(ERASING);
    let source = letters(&server).await;
    let fork = Stream::fresh(server.address(), "text/plain");
    fork.send(&fork.put_fork(&source)).await.expect(201);
    fork.append("g;").await;
    let before = fork.read("").await;
    erase(&fork, "now-2..now", "").await.expect_problem(409, "message_inherited");
    erase(&source, "message:1", "").await.expect(200);
    let cached = fork.get("").header("If-None-Match", before.header("etag").unwrap());
    assert_eq!(fork.send(&cached).await.expect(200).text(), "a;  c;d;e;f;g;");
    erase(&fork, "message:6", "").await.expect(200);
    assert_eq!(fork.text().await, "a;  c;d;e;f;  ");
    assert_eq!(source.text().await, "a;  c;d;e;f;");
}

#[tokio::test]
async fn an_erased_line_leaves_the_others_and_changes_the_tag_of_a_raw_read() {
    let server = Shared::with(ERASING);
    let stream = Stream::create(server.address(), "application/x-ndjson").await;
    for lines in ["{\"n\":1}\n", "{\"n\":2}\r\n33\n", "{\"n\":4}\n"] {
        stream.append(lines).await;
    }
    stream.close().await;
    let raw = || stream.get("offset=-1&live=raw");
    let before = stream.send(&raw()).await.expect(200);
    erase(&stream, "message:1", "").await.expect(200);
    let rest =
        raw().header("Range", "bytes=10-").header("If-Range", before.header("etag").unwrap());
    assert_eq!(
        stream.send(&rest).await.expect(200).text(),
        "{\"n\":1}\nnull   \r\n0 \n{\"n\":4}\n"
    );
}

/// The page cache has its pages in files in memory, which Linux shows.
#[tokio::test]
async fn an_erasure_closes_the_files_of_the_page_cache() {
    if !rig::require_linux("files in memory") {
        return;
    }
    let server = streamkeeper_testkit::shared::start(&[]);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("secret".repeat(20_000)).await;
    for _ in 0..6 {
        stream.read("").await.expect(200);
    }
    let has_page =
        || rig::open_files(server.pid()).iter().any(|file| file.contains("streamkeeper-page"));
    assert!(has_page());
    erase(&stream, "message:0", "").await.expect(200);
    // The thread that sent the last page holds the file until its `sendfile` has returned.
    eventually("the page's file is closed", async || !has_page()).await;
}

/// The bodies of all kinds of reads, each of which has its own cache.
async fn all_reads(stream: &Stream) -> Vec<String> {
    let gzip = stream.send(&stream.get("").header("Accept-Encoding", "gzip")).await.expect(200);
    let mut unpacked = String::new();
    GzDecoder::new(&gzip.body[..]).read_to_string(&mut unpacked).unwrap();
    let mut bodies = vec![unpacked, answer(stream.long_poll("-1").await).await.text()];
    bodies.push(stream.sse("-1").await.catch_up().await.0.concat());
    for query in ["", "fold=key", "message-offsets=false", "offset=now-3", "where=type=user"] {
        bodies.push(stream.read(query).await.expect(200).text());
    }
    bodies
}

fn has_secret(dir: &Path) -> bool {
    has_text(dir, "secret")
}

fn has_text(dir: &Path, text: &str) -> bool {
    std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return has_text(&path, text);
        }
        // The reserve is large, and never written. Compaction may remove a file at any time.
        let bytes = (!path.ends_with("RESERVE")).then(|| std::fs::read(&path).ok()).flatten();
        bytes.is_some_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    })
}

#[tokio::test]
async fn erased_messages_leave_the_disk_and_every_cache() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap(), "--journal-segment-size", "128KiB"];
    let server = Server::start(&flags).unwrap();
    let stream = Stream::create(server.address(), "application/json").await;
    for first in (0..4000).step_by(200) {
        let change = |n: u32| {
            let name = if n % 1000 == 999 { "secret" } else { "public" };
            let headers = json!({ "operation": "insert" });
            json!({ "type": "user", "key": n.to_string(), "value": { "name": name }, "headers": headers })
        };
        stream.append(Value::from_iter((first..first + 200).map(change)).to_string()).await;
    }
    assert!(all_reads(&stream).await.iter().all(|body| body.contains("secret")));
    assert!(has_secret(dir.path()));
    let old_tag = stream.read("").await.header("etag").unwrap().to_owned();

    let erased = erase(&stream, "-1..now; filtered", "where=value.name=secret").await.expect(200);
    assert!(erased.text().starts_with(r#"{"messages":4,"#), "{}", erased.text());
    assert!(!has_secret(dir.path()));
    let bodies = all_reads(&stream).await;
    assert!(bodies.iter().all(|body| body.contains("public") && !body.contains("secret")));
    let messages: Vec<Value> = serde_json::from_str(&bodies[0]).unwrap();
    assert_eq!((messages.len(), messages.iter().filter(|m| m.is_null()).count()), (4000, 4));
    let new_tag = stream.read("").await.header("etag").unwrap().to_owned();

    server.kill().unwrap();
    let server = Server::start(&flags).unwrap();
    let stream = Stream::at(server.address(), stream.path, "application/json");
    assert_eq!(stream.read("").await.text(), bodies[0]);
    for (tag, status) in [(&old_tag, 200), (&new_tag, 304)] {
        stream.send(&stream.get("").header("If-None-Match", tag)).await.expect(status);
    }
    stream.send(&stream.post("1").header("If-Match", new_tag)).await.expect(204);
}
