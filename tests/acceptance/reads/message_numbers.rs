//! Reads from a message number.

use std::process::Command;

use streamkeeper_testkit::shared::{LONG_TIMEOUTS, SMALL_PAGES, Shared};
use streamkeeper_testkit::stream::answer;
use streamkeeper_testkit::{Request, Response, Server, Stream, binary, eventually};
use streamkeeper_testkit_http::Setup;

const NEXT: &str = "stream-next-message";
const EARLIEST: &str = "stream-earliest-message";

/// A JSON stream with the numbers from 0 to 9, which are in one, three and six appends.
async fn ten(server: &Shared) -> Stream {
    let stream = Stream::create(server.address(), "application/json").await;
    for body in ["[0,1,2]", "3", "[4,5,6]", "7", "8", "9"] {
        stream.append(body).await;
    }
    stream
}

async fn from(stream: &Stream, number: u64, more: &str) -> Response {
    stream.read(&format!("offset=message:{number}{more}")).await
}

#[tokio::test]
async fn a_read_begins_at_a_message_and_continues_at_an_offset() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    let whole = stream.read("").await.expect(200);
    assert_eq!(whole.header(NEXT), None, "other reads do not pay for it");
    for number in 0..10 {
        let page = from(&stream, number, "").await.expect(200);
        let expected: Vec<u64> = (number..10).collect();
        assert_eq!(page.text().replace(',', ", "), format!("{expected:?}"));
        assert_eq!((page.header(NEXT), page.next_offset()), (Some("10"), whole.next_offset()));
        let same = stream.get(&format!("offset=message:{number}"));
        let same = same.header("If-None-Match", page.header("etag").expect("a tag"));
        stream.send(&same).await.expect(304);
    }
    let filtered = from(&stream, 2, "&where=x=1").await.expect(200);
    assert_eq!((filtered.text().as_str(), filtered.header(NEXT)), ("[]", None));
}

#[tokio::test]
async fn pages_have_the_number_of_the_next_message() {
    let server = Shared::with(SMALL_PAGES);
    let stream = Stream::create(server.address(), "text/plain").await;
    for letter in 'a'..='j' {
        stream.append(letter.to_string().repeat(400)).await;
    }
    let mut number = 1;
    for expected in ["bc", "de", "fg", "hi", "j"] {
        let page = from(&stream, number, "").await.expect(200);
        let text: String = expected.chars().map(|letter| letter.to_string().repeat(400)).collect();
        assert_eq!((page.text(), page.up_to_date()), (text, expected == "j"));
        number += expected.len() as u64;
        assert_eq!(page.header(NEXT), Some(&*number.to_string()));
    }
}

#[tokio::test]
async fn a_number_after_the_end_waits_at_the_end() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    let tail = stream.tail().await;
    for number in [10, 11, u64::MAX] {
        let page = from(&stream, number, "").await.expect(200);
        assert_eq!((page.text().as_str(), page.up_to_date()), ("[]", true));
        assert_eq!((page.next_offset(), page.header(NEXT)), (tail.clone(), Some("10")));
        assert_eq!(
            (page.header("cache-control"), number > 10),
            (Some("no-store"), page.header("etag").is_none())
        );
    }
}

#[tokio::test]
async fn a_long_poll_from_a_number_after_the_end_receives_the_next_message() {
    let server = Setup::default().start().await;
    let waiters = || server.keeper.processes(None, 10).streams.iter().any(|it| it.waiters > 0);
    for (number, cached) in
        [(10, "private, max-age=60, stale-while-revalidate=300"), (99, "no-store")]
    {
        let stream = Stream::create(server.address, "application/json").await;
        stream.append("[0,1,2,3,4,5,6,7,8,9]").await;
        eventually("no earlier reader", async || !waiters()).await;
        let waiting = stream.long_poll(&format!("message:{number}")).await;
        // An append that overtakes the read would move the end at which it waits.
        eventually("a waiting reader", async || waiters()).await;
        stream.append("10").await;
        let news = answer(waiting).await.expect(200);
        assert_eq!((news.text().as_str(), news.header(NEXT)), ("[10]", Some("11")));
        assert_eq!(news.header("cache-control"), Some(cached), "from {number}");
    }
}

#[tokio::test]
async fn live_reads_begin_at_a_message() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    let page = from(&stream, 8, "&live=long-poll").await.expect(200);
    assert_eq!((page.text().as_str(), page.header(NEXT)), ("[8,9]", Some("10")));
    let mut events = stream.sse("message:8").await;
    assert_eq!(events.head.header(NEXT), Some("8"), "of the first message");
    assert_eq!(events.step().await.unwrap().0.as_deref(), Some("[8,9]"));
    stream.append_and_close("10").await;
    assert_eq!(events.step().await.unwrap().0.as_deref(), Some("[10]"));
    let raw = from(&stream, 9, "&live=raw").await.expect(200);
    assert_eq!(raw.text(), "9\n10\n");
}

#[tokio::test]
async fn numbers_outlive_deleted_messages() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    let trim = Request::new("PATCH", &stream.path).header("Stream-Earliest-Offset", "now-4");
    let earliest = stream.send(&trim).await.expect(200);
    let earliest = earliest.header("stream-earliest-offset").expect("the new beginning");
    for live in ["", "&live=long-poll", "&live=sse"] {
        let refused = from(&stream, 5, live).await;
        let refused = refused.expect_problem(410, "offset_trimmed");
        assert_eq!(refused.header("stream-earliest-offset"), Some(earliest));
        assert_eq!(refused.header(EARLIEST), Some("6"));
    }
    assert_eq!(from(&stream, 6, "").await.expect(200).text(), "[6,7,8,9]");
    let head = stream.head().await.expect(200);
    assert_eq!((head.header(EARLIEST), head.header(NEXT)), (Some("6"), Some("10")));
    // An `EventSource` repeats its URL, but continues after its last event.
    let resumed = stream.get("offset=message:5&live=sse").header("Last-Event-ID", earliest);
    stream.close().await;
    let resumed = stream.send(&resumed).await.expect(200);
    assert!(resumed.text().contains("[6,7,8,9]"), "{resumed:?}");

    let fork = Stream::fresh(server.address(), "application/json");
    fork.send(&fork.put_fork(&stream)).await.expect(201);
    fork.append("\"own\"").await;
    assert_eq!(from(&fork, 9, "").await.expect(200).text(), "[9,\"own\"]");
    assert_eq!(from(&fork, 10, "").await.expect(200).header(NEXT), Some("11"));
    from(&fork, 3, "").await.expect_problem(410, "offset_trimmed");
}

#[tokio::test]
async fn other_forms_are_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    for bad in ["message:", "message:-1", "message:x", "message", "7"] {
        let refused = stream.read(&format!("offset={bad}")).await;
        let refused = refused.expect_problem(400, "invalid_offset");
        assert!(refused.text().contains("message:50"), "{refused:?}");
    }
    let missing = Stream::fresh(server.address(), "text/plain");
    from(&missing, 0, "").await.expect_problem(404, "stream_not_found");
    assert_eq!(
        stream.read(&format!("offset={}", stream.offset(2).await)).await.expect(200).header(NEXT),
        None
    );
}

#[tokio::test]
async fn the_command_line_reads_from_a_message_to_another_one() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    let url = format!("http://{}{}", stream.address, stream.path);
    let path = binary::path().expect("the binary");
    for (arguments, expected) in [
        (&["--from", "message:7"][..], "7\n8\n9\n"),
        (&["--from", "message:5", "--until", "message:8"], "5\n6\n7\n"),
        (&["--from", "message:2", "-n", "2", "--format", "{data};"], "2;\n3;\n"),
        (&["--from", "message:99"], ""),
    ] {
        let mut command = Command::new(path);
        let output = command.args(["read", &url]).args(arguments).output().expect("it runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
        assert!(output.status.success(), "{arguments:?}");
    }
}

#[tokio::test]
async fn forks_keep_their_numbers_when_their_sources_are_trimmed() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", directory.path().to_str().unwrap()]).unwrap();
    let patch = async |stream: &Stream, name, value: &str| {
        stream.send(&Request::new("PATCH", &stream.path).header(name, value)).await.expect(200)
    };
    let mut source = Stream::create(server.address(), "application/json").await;
    source.append("[0,1]").await;
    for own in [2, 4] {
        let fork = Stream::fresh(source.address, "application/json");
        fork.send(&fork.put_fork(&source)).await.expect(201);
        fork.append(format!("[{own},{}]", own + 1)).await;
        source.append("[-1,-2,-3]").await;
        patch(&source, "Stream-Earliest-Offset", "now-1").await;
        source = fork;
    }
    for number in 0..6 {
        let page = from(&source, number, "").await.expect(200);
        assert_eq!(page.text().replace(',', ", "), format!("{:?}", Vec::from_iter(number..6)));
    }
    source.append("60").await;
    patch(&source, "Stream-Erase", "message:6").await;
    assert_eq!(source.text().await, "[0,1,2,3,4,5,0 ]");
}
