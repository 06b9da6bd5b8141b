//! Long-polls: their conditions, their timeout, and the cursor.

use streamkeeper_testkit::shared::{BRISK, LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::{answer, offset};
use streamkeeper_testkit::{OffsetToken, Stream, spawn};

#[tokio::test]
async fn without_news_a_long_poll_ends_with_204_and_a_cursor() {
    let server = Shared::with(BRISK);
    let stream = Stream::create(server.address(), "text/plain").await;
    let tail = stream.append("hello").await;
    let response = stream.read(&format!("offset={tail}&live=long-poll")).await.expect(204);
    assert_eq!((response.next_offset(), response.body.len()), (tail, 0));
    assert!(response.up_to_date() && !response.closed() && response.cursor().is_some());
    response.expect_browser_headers();
}

#[tokio::test]
async fn the_cursor_is_always_past_the_clients() {
    let server = Shared::with(BRISK);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("hello").await;
    let mut cursor = stream.read("offset=-1&live=long-poll").await.cursor().unwrap();
    for _ in 0..5 {
        let query = format!("offset=-1&live=long-poll&cursor={cursor}");
        let next = stream.read(&query).await.expect(200).cursor().unwrap();
        assert!(next > cursor && next - cursor <= 180, "at most an hour of intervals: {next}");
        cursor = next;
    }
    let query = format!("offset=now&live=long-poll&cursor={cursor}");
    assert!(stream.read(&query).await.expect(204).cursor().unwrap() > cursor);
}

#[tokio::test]
async fn readers_without_a_cursor_or_behind_share_one() {
    let server = Shared::with(BRISK);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("hello").await;
    let mut cursors = Vec::new();
    for cursor in ["", "&cursor=1", "&cursor=junk", "&cursor=-5", "&cursor=99999999999999999999"] {
        let query = format!("offset=-1&live=long-poll{cursor}");
        cursors.push(stream.read(&query).await.expect(200).cursor().unwrap());
    }
    // The cursor interval may end once during the test.
    assert!(cursors.iter().all(|cursor| *cursor <= cursors[0] + 1), "{cursors:?}");
}

#[tokio::test]
async fn a_long_poll_behind_the_tail_answers_at_once() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("one").await;
    stream.append("two").await;
    for (at, text) in [(OffsetToken::from("-1"), "onetwo"), (stream.offset(3).await, "two")] {
        let response = stream.read(&format!("offset={at}&live=long-poll")).await.expect(200);
        assert_eq!((response.text().as_str(), response.up_to_date()), (text, true));
        assert_eq!(response.next_offset(), offset(6));
    }
}

#[tokio::test]
async fn a_long_poll_from_past_the_tail_waits_at_the_tail() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("hello").await;
    let waiting = stream.long_poll(&stream.offset(999).await).await;
    // The server may resolve the tail after the first append.
    while !waiting.is_finished() {
        stream.append("news").await;
    }
    assert!(answer(waiting).await.expect(200).text().starts_with("news"));
}

#[tokio::test]
async fn all_waiting_readers_get_new_data() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    let mut waiting = Vec::new();
    for _ in 0..30 {
        let stream = stream.clone();
        waiting.push(spawn(async move { stream.read("offset=-1&live=long-poll").await }));
    }
    streamkeeper_testkit::stream::overtake(server.address()).await;
    stream.append(r#"{"n": 1}"#).await;
    for poll in waiting {
        let response = answer(poll).await.expect(200);
        assert_eq!(response.text(), r#"[{"n":1}]"#);
        assert_eq!(response.header("content-type"), Some("application/json"));
        assert!(response.cursor().is_some());
    }
}

#[tokio::test]
async fn a_reader_that_goes_on_by_long_polls_misses_nothing_of_a_busy_stream() {
    let server = Shared::with(BRISK);
    let stream = Stream::create(server.address(), "text/plain").await;
    let writer = stream.clone();
    let writing = spawn(async move {
        for i in 0..200 {
            writer.append(format!("{i}\n")).await;
        }
        writer.close().await;
    });
    let got =
        streamkeeper_testkit::reader::follow(stream, streamkeeper_testkit::reader::Mode::LongPoll)
            .await;
    writing.await.unwrap();
    assert_eq!(got.lines, (0..200).map(|i| i.to_string()).collect::<Vec<_>>());
    assert_eq!(got.errors, 0);
}

#[tokio::test]
async fn a_client_that_gives_up_while_it_waits_does_no_harm() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    for _ in 0..50 {
        let mut connection = streamkeeper_testkit::Connection::open(stream.address).await;
        connection.write(&stream.get("offset=-1&live=long-poll").encode()).await;
    }
    let waiting = stream.long_poll("-1").await;
    stream.append("news").await;
    assert_eq!(answer(waiting).await.expect(200).text(), "news");
}

#[tokio::test]
async fn the_client_may_ask_for_a_shorter_wait() {
    // The server's timeout is longer than the test's deadline.
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    for timeout in ["0", "0.05", "1"] {
        let query = format!("offset=-1&live=long-poll&timeout={timeout}");
        let nothing = stream.read(&query).await.expect(204);
        assert!(nothing.up_to_date() && nothing.cursor().is_some(), "{nothing:?}");
    }
    for timeout in ["", "-1", "x", "1s", "1e9", "NaN"] {
        let query = format!("offset=-1&live=long-poll&timeout={timeout}");
        stream.read(&query).await.expect_problem(400, "invalid_timeout");
    }
}

#[tokio::test]
async fn a_wait_is_never_longer_than_the_servers() {
    let server = Shared::with(BRISK);
    let stream = Stream::create(server.address(), "text/plain").await;
    for timeout in ["3600", "99999999999999999999999999"] {
        let query = format!("offset=-1&live=long-poll&timeout={timeout}");
        stream.read(&query).await.expect(204);
    }
}

#[tokio::test]
async fn live_is_true_means_long_poll() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.read("offset=now&live=true&timeout=0").await.expect(204);
    stream.append("data").await;
    let read = stream.read("offset=-1&live=true").await.expect(200);
    assert_eq!(read.text(), "data");
    assert!(read.cursor().is_some());
}

#[tokio::test]
async fn live_is_false_means_an_ordinary_read() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("data").await;
    for (query, expected) in [("live=false", "data"), ("offset=now&live=false", "")] {
        let read = stream.read(query).await.expect(200);
        assert_eq!(read.text(), expected);
        assert!(read.up_to_date() && read.cursor().is_none());
    }
}
