//! Pages larger than one read: complete, with bounded memory, and from one moment.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::{
    Client, Connection, OffsetToken, Request, Server, Stream, binary, eventually, rig,
};
use streamkeeper_testkit_http::Setup;

/// Appends numbered lines of about 100 KB, and returns all of them.
async fn fill(stream: &Stream, lines: usize) -> String {
    let mut all = String::new();
    for i in 0..lines {
        let line = format!("{i:>7} {}\n", "x".repeat(100_000));
        stream.append(line.clone()).await;
        all.push_str(&line);
    }
    all
}

#[tokio::test]
async fn a_page_of_many_pieces_is_whole() {
    let server = Setup::default().start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let all = fill(&stream, 50).await;
    let read = stream.read("").await.expect(200);
    assert_eq!(read.header("content-length"), Some(all.len().to_string().as_str()));
    assert!(read.up_to_date() && read.text() == all);
    assert_eq!(read.next_offset(), offset(all.len()));
    // An offset in the middle of a message returns the whole message.
    let line = all.len() / 50;
    let from = stream.offset(line * 7 + 5).await;
    let read = stream.read(&format!("offset={from}")).await.expect(200);
    assert!(read.text() == all[line * 7..]);
}

/// The test of `unpace_loopback` checks that the choice is Reno.
#[tokio::test]
async fn only_a_large_page_changes_the_congestion_control_of_a_local_client() {
    if !rig::require_linux("congestion controls") {
        return;
    }
    // The server sends no pages from a file system in memory, which /tmp may be.
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // The filter is for the server, so cargo must have built it before.
    binary::path().unwrap();
    let start = || Server::start(&["--data-dir", data.path().to_str().unwrap(), "--tail-cache=0"]);
    let mut server = rig::killed_by_congestion_control(start).unwrap();
    let stream = Stream::create(server.address(), "text/plain").await;
    let small = fill(&stream, 9).await;
    assert!(stream.read("").await.expect(200).text() == small);

    fill(&stream, 9).await;
    let large = Client::new(server.address()).send(&stream.get("")).await;
    assert!(large.is_err(), "the server has kept the system's congestion control");
    eventually("the server's end", async || server.exit_status().unwrap().is_some()).await;
    assert!(server.exit_status().unwrap().unwrap().signal().is_some());
}

#[tokio::test]
async fn a_large_json_page_is_one_array() {
    let server = Setup::default().start().await;
    let stream = Stream::create(server.address, "application/json").await;
    let text = "y".repeat(300_000);
    for i in 0..12 {
        stream.append(format!("[{i}, \"{text}\"]")).await;
    }
    // The server has found no table message in the appends, so it knows the length.
    let read = stream.read("").await.expect(200);
    assert_eq!(read.header("content-length"), Some(read.body.len().to_string().as_str()));
    for query in ["message-offsets=false", ""] {
        let again = stream.read(query).await.expect(200);
        let length = again.body.len().to_string();
        assert_eq!(again.header("content-length"), Some(length.as_str()));
        assert_eq!(again.body, read.body);
    }
    let values: Vec<serde_json::Value> = serde_json::from_slice(&read.body).unwrap();
    assert_eq!(values.len(), 24);
    assert_eq!((&values[22], &values[23]), (&11.into(), &text.as_str().into()));
    let tail = stream.read(&format!("offset={}", read.next_offset())).await.expect(200);
    assert_eq!(tail.text(), "[]");
}

#[tokio::test]
async fn a_table_message_among_large_appends_receives_its_offset() {
    let server = Setup::default().start().await;
    let text = format!("\"{}\"", "y".repeat(300_000));
    for place in [0, 6, 11] {
        let stream = Stream::create(server.address, "application/json").await;
        for i in 0..12 {
            let change = r#"{"type":"t","key":"k","headers":{"operation":"delete"}}"#;
            stream.append(if i == place { change } else { &text }.to_owned()).await;
        }
        for _ in 0..2 {
            let read = stream.read("").await.expect(200);
            let values: Vec<serde_json::Value> = serde_json::from_slice(&read.body).unwrap();
            assert!(values[place]["headers"]["offset"].is_string(), "{}", values[place]);
        }
    }
}

/// The length of such a page is not known in advance. Still, several messages are sent per system
/// call: one call per message would cost more than reading it.
#[tokio::test]
async fn messages_of_a_large_json_page_are_sent_together() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    for i in 0..400 {
        stream.append(format!(r#"{{"headers":{{}},"text":"{i} {}"}}"#, "y".repeat(3000))).await;
    }
    let mut connection = Connection::open(server.address()).await;
    connection.write(&stream.get("").encode()).await;
    assert_eq!(connection.head().await.unwrap().status, 200);
    let mut chunks = 0;
    while connection.chunk().await.expect("the body has an end").is_some() {
        chunks += 1;
    }
    assert!(chunks < 80, "{chunks} chunks for 400 messages");
}

/// Large pieces in the log's files are sent directly from there, the rest from memory.
#[tokio::test]
async fn a_page_from_files_is_whole_and_leaves_its_connection_to_others() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().to_str().unwrap();
    let log = ["--storage", "log", "--data-dir", data, "--journal-segment-size", "1MiB"];
    let server = Server::start(&log).unwrap();
    for content_type in ["text/plain", "application/json"] {
        let stream = Stream::create(server.address(), content_type).await;
        let mut messages = Vec::new();
        for (i, length) in [200_000, 40_000, 900_000, 3, 7, 300_000].repeat(6).iter().enumerate() {
            messages.push(format!("\"{i} {}\"", "z".repeat(*length)));
            stream.append(messages[i].clone()).await;
        }
        let all = match content_type {
            "text/plain" => messages.concat(),
            _ => format!("[{}]", messages.join(",")),
        };
        let fork = Stream::fresh(stream.address, content_type);
        let source = fork.put().header("Stream-Forked-From", &stream.path);
        fork.send(&source).await.expect(201);
        // The first read of a JSON page determines its length.
        assert!(stream.text().await == all && fork.text().await == all);
        let mut connection = Connection::open(stream.address).await;
        for _ in 0..2 {
            let requests = [stream.get(""), Request::new("HEAD", &stream.path), fork.get("")];
            connection.write(&requests.each_ref().map(Request::encode).concat()).await;
            for request in &requests {
                let response = connection.response(request.method()).await.expect(200);
                if request.method() == "GET" {
                    assert_eq!(response.header("content-length"), Some(&*all.len().to_string()));
                    assert!(response.text() == all);
                }
            }
        }
        let last = stream.get("").header("connection", "close");
        connection.write(&last.encode()).await;
        assert!(connection.head().await.unwrap().up_to_date());
        assert!(connection.until_end().await == all.as_bytes());
    }
}

/// The page is sent from the files of the log. Files that are no longer needed are overwritten, but
/// not while a client is still receiving their data.
#[tokio::test]
async fn a_slow_client_gets_the_requested_data() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().to_str().unwrap();
    let log = ["--storage", "log", "--data-dir", data, "--journal-segment-size", "1MiB"];
    let server = Server::start(&log).unwrap();
    let [late, other] = [0, 1].map(|_| Stream::create(server.address(), "text/plain"));
    let late = late.await;
    let other = other.await;
    let line = |i: usize| format!("{i:>9}\n").repeat(20_000);
    for i in 0..20 {
        late.append(line(i)).await;
    }
    let mut connection = Connection::open(late.address).await;
    connection.write(&late.get("").header("connection", "close").encode()).await;
    let head = connection.head().await.unwrap();
    assert_eq!(head.next_offset(), offset(20 * 200_000));
    for i in 20..120 {
        other.append(line(i)).await;
    }
    let taken = String::from_utf8(connection.until_end().await).unwrap();
    assert!(taken == (0..20).map(line).collect::<String>());
}

#[tokio::test]
async fn a_page_ends_with_the_last_message_that_fits() {
    let mut setup = Setup::default();
    setup.options.page_bytes = 3_000_000;
    let server = setup.start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let all = fill(&stream, 64).await;
    let line = all.len() / 64;
    let mut read = String::new();
    let mut at = OffsetToken::from("-1");
    loop {
        let page = stream.read(&format!("offset={at}")).await.expect(200);
        let last = page.up_to_date();
        // Pages before the tail are as full as possible, and may be cached.
        assert!(last || page.body.len() == 3_000_000 / line * line, "{}", page.body.len());
        assert_eq!(page.header("cache-control") == Some("no-store"), last);
        assert!(page.header("etag").is_some());
        read.push_str(&page.text());
        at = page.next_offset();
        assert_eq!(at, offset(read.len()));
        if last {
            break;
        }
    }
    assert!(read == all);
}

#[tokio::test]
async fn a_page_is_of_the_moment_when_it_was_asked_for() {
    let server = Setup::default().start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let all = fill(&stream, 120).await;
    let mut connection = Connection::open(stream.address).await;
    connection.write(&stream.get("").encode()).await;
    let head = connection.head().await.unwrap();
    // The page exceeds the socket buffers, so most of it is read after this append.
    stream.append_and_close("later").await;
    assert_eq!(head.next_offset(), offset(all.len()));
    assert!(head.up_to_date() && !head.closed());
    assert_eq!(head.header("content-length"), Some(all.len().to_string().as_str()));
    let rest = stream.read(&format!("offset={}", head.next_offset())).await;
    assert!(rest.closed() && rest.text() == "later");
}

#[tokio::test]
async fn a_message_that_is_larger_than_a_page_is_a_page() {
    let mut setup = Setup::default();
    setup.options.page_bytes = 1000;
    let server = setup.start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let large = "z".repeat(5_000_000);
    stream.append("small").await;
    stream.append(large.clone()).await;
    stream.append("small").await;
    assert_eq!(stream.read("").await.text(), "small");
    let page = stream.read(&format!("offset={}", stream.offset(5).await)).await;
    assert!(page.text() == large && !page.up_to_date());
    let page = stream.read(&format!("offset={}", page.next_offset())).await;
    assert!(page.text() == "small" && page.up_to_date());
}

#[tokio::test]
async fn stalled_readers_leave_memory_for_others() {
    let mut setup = Setup::default();
    setup.options.outgoing_bytes = 64 << 20;
    let server = setup.start().await;
    let stream = Stream::create(server.address, "application/octet-stream").await;
    let message = vec![7; 12 << 20];
    stream.append(message.clone()).await;
    let mut deaf = Vec::new();
    for _ in 0..3 {
        let mut connection = Connection::open(server.address).await;
        connection.write(&stream.get("").encode()).await;
        assert_eq!(connection.head().await.unwrap().status, 200);
        deaf.push(connection);
    }
    for _ in 0..3 {
        assert!(stream.read("").await.expect(200).body == message);
    }
    drop(deaf);
}

#[tokio::test]
async fn a_reader_waits_for_room_and_is_refused_when_there_is_none() {
    let mut setup = Setup::default();
    setup.options.outgoing_bytes = 8 << 20;
    setup.options.outgoing_patience = Duration::from_millis(50);
    let server = setup.start().await;
    let stream = Stream::create(server.address, "application/octet-stream").await;
    stream.append(vec![7; 15 << 20]).await;
    // Another stream, because readers of one message share its memory.
    let other = Stream::create(server.address, "application/octet-stream").await;
    other.append(vec![7; 15 << 20]).await;
    let mut deaf = Connection::open(server.address).await;
    deaf.write(&other.get("").encode()).await;
    assert_eq!(deaf.head().await.unwrap().status, 200);
    let refused = stream.read("").await.expect_problem(503, "overloaded");
    assert!(refused.header("retry-after").is_some());
    // Small pages do not need a permit.
    let small = Stream::create(server.address, "text/plain").await;
    small.append("small").await;
    assert_eq!(small.text().await, "small");
    // When a client disconnects, its memory is available again.
    drop(deaf);
    streamkeeper_testkit::eventually("there is room again", async || {
        stream.send(&stream.get("")).await.status == 200
    })
    .await;
}
