//! Pipes and live appends send all data that they accept, and report exactly what is stored.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use streamkeeper_client::{AppendError, LiveAppendError, LiveAppended, Stream, WriterError};
use streamkeeper_testkit::spawn;
use tokio::io::AsyncWriteExt;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::kit::{Bench, Fault};

/// Waits until the stream has this content.
async fn becomes(bench: &Bench, content: &str) {
    let waiting = async { while bench.content("a").await != content {} };
    let waited = tokio::time::timeout(Duration::from_secs(60), waiting).await;
    assert!(waited.is_ok(), "{:?} instead of {content:?}", bench.content("a").await);
}

#[tokio::test]
async fn a_pipe_sends_accepted_data_without_another_call() {
    for is_dropped in [false, true] {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        let gate = Arc::new(Notify::new());
        bench.proxy.script("POST", &[Fault::Hold(gate.clone())]);
        let writer = stream.writer("w").max_unacknowledged_bytes(4).start().unwrap();
        let mut pipe = stream.pipe(writer).await.unwrap();
        pipe.write_all(b"one ").await.unwrap();
        pipe.write_all(b"two").await.unwrap();
        let _kept = (!is_dropped).then_some(pipe);
        gate.notify_one();
        becomes(&bench, "one two").await;
    }
}

#[tokio::test]
async fn the_first_error_of_a_pipe_stays() {
    let too_large = [&b"1\n"[..], &vec![b'7'; 17 << 20]].concat();
    for (input, cause) in [(&b"1\n{bad\n3\n"[..], "not JSON"), (&too_large, "larger than")] {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "application/json").await;
        let writer = stream.writer("w").start().unwrap();
        let mut pipe = stream.pipe(writer.clone()).await.unwrap();
        let first = pipe.write_all(input).await.unwrap_err().to_string();
        assert!(first.contains(cause), "{first}");
        let later = [
            pipe.write_all(b"4\n").await,
            pipe.flush().await,
            pipe.shutdown().await,
            pipe.shutdown().await,
        ];
        for result in later {
            assert_eq!(result.unwrap_err().to_string(), first);
        }
        writer.flush().await.unwrap();
        assert_eq!(bench.content("a").await, "[1]");
        assert!(!stream.head().await.unwrap().closed);
    }
}

#[tokio::test]
async fn a_shutdown_that_has_failed_fails_again() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    let mut pipe = stream.pipe(stream.writer("w").start().unwrap()).await.unwrap();
    pipe.write_all(b"{\"cut\":").await.unwrap();
    for _ in 0..2 {
        let error = pipe.shutdown().await.unwrap_err().downcast::<WriterError>().unwrap();
        assert_matches!(error, WriterError::InvalidItem(_));
    }
}

#[tokio::test]
async fn a_pipe_takes_no_incomplete_message_after_a_failed_flush() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/event-stream").await;
    let mut pipe = stream.pipe(stream.writer("w").start().unwrap()).await.unwrap();
    stream.close().await.unwrap();
    pipe.write_all(b"data: 1\n\n").await.unwrap();
    let first = pipe.flush().await.unwrap_err().to_string();
    assert_eq!(pipe.write_all(b"data: ").await.unwrap_err().to_string(), first);
}

type Appending = JoinHandle<Result<LiveAppended, LiveAppendError>>;

/// Starts a live append with its first data.
fn live(stream: Stream, first: &'static str) -> (UnboundedSender<Bytes>, Appending) {
    let (input, pieces) = unbounded();
    input.unbounded_send(first.into()).unwrap();
    (input, spawn(async move { stream.append_live(pieces).await }))
}

#[tokio::test]
async fn a_live_append_does_not_take_the_same_data_of_another_client_for_its_own() {
    for (content_type, first, stored, both) in [
        ("text/plain", "1\n", "1\n", "1\n2\n"),
        ("application/json", "[ 1 ]\n", "[[1]]", "[[1],2]"),
    ] {
        let bench = Bench::start().await;
        bench.stream("a", content_type).await;
        let (input, appending) = live(bench.direct.stream("a"), first);
        becomes(&bench, stored).await;
        bench.direct.stream("a").append("2\n").await.unwrap();
        input.unbounded_send("2\n".into()).unwrap();
        drop(input);
        let failed = appending.await.unwrap().unwrap_err();
        assert_matches!(failed.error, AppendError::OffsetMismatch { .. }, "{failed}");
        assert_eq!(failed.stored.bytes, first.replace(' ', "").len() as u64);
        assert_eq!(bench.content("a").await, both);
    }
}

#[tokio::test]
async fn a_live_append_names_the_replacement_of_its_stream() {
    let bench = Bench::start().await;
    bench.stream("a", "text/plain").await;
    let (input, appending) = live(bench.direct.stream("a"), "old");
    becomes(&bench, "old").await;
    bench.replace("a", "new").await;
    // The deletion may have ended the live append already.
    let _ = input.unbounded_send("er".into());
    let failed = appending.await.unwrap().unwrap_err();
    // It is missing if the client has looked before the creation.
    let is_named =
        matches!(failed.error, AppendError::Replaced { .. } | AppendError::NotFound { .. });
    assert!(is_named && failed.to_string().contains("at least 3 bytes"), "{failed}");
    assert_eq!(bench.content("a").await, "new");
}

/// Appends three lines. The first request is lost, and `meanwhile` runs before the client looks at
/// the stream.
async fn with_lost_request(
    bench: &Bench,
    content_type: &str,
    meanwhile: impl Future<Output = ()>,
) -> Result<LiveAppended, LiveAppendError> {
    let stream = bench.stream("a", content_type).await;
    let gate = Arc::new(Notify::new());
    bench.proxy.script("POST", &[Fault::Drop]);
    bench.proxy.script("GET", &[Fault::Hold(gate.clone())]);
    let (input, appending) = live(stream, "1\n2\n3\n");
    while !bench.proxy.is_done() {
        tokio::task::yield_now().await;
    }
    meanwhile.await;
    drop(input);
    gate.notify_one();
    appending.await.unwrap()
}

#[tokio::test]
async fn a_live_append_names_a_replacement_during_a_lost_connection() {
    let bench = Bench::start().await;
    let appended = with_lost_request(&bench, "text/plain", bench.replace("a", "1\n")).await;
    assert_matches!(appended.unwrap_err().error, AppendError::Replaced { .. });
}

#[tokio::test]
async fn a_live_append_fails_if_nothing_shows_whose_data_was_trimmed() {
    let bench = Bench::start().await;
    let stream = bench.direct.stream("a");
    let meanwhile = async {
        stream.append("x\n").await.unwrap();
        stream.trim("now").await.unwrap();
    };
    let failed = with_lost_request(&bench, "text/plain", meanwhile).await.unwrap_err();
    assert!(failed.error.outcome_unknown(), "{failed}");
    assert_eq!(bench.content("a").await, "");
}

#[tokio::test]
async fn a_live_append_continues_after_a_trim_unless_the_data_is_not_its_own() {
    for (content_type, trimmed, kept, expected) in [
        ("text/plain", "1\n", Some("2\n"), Some("2\n3\n")),
        ("text/plain", "1\n2\n3\n", None, Some("")),
        ("application/json", "1", Some("2"), Some("[2,3]")),
        ("text/plain", "1\n", Some("x\n"), None),
        ("text/plain", "more than was sent", None, None),
    ] {
        let bench = Bench::start().await;
        let stream = bench.direct.stream("a");
        let meanwhile = async {
            stream.append(trimmed).await.unwrap();
            stream.trim("now").await.unwrap();
            if let Some(kept) = kept {
                stream.append(kept).await.unwrap();
            }
        };
        let appended = with_lost_request(&bench, content_type, meanwhile).await;
        if let Some(expected) = expected {
            assert_eq!(appended.unwrap().bytes, 6);
            assert_eq!(bench.content("a").await, expected);
        } else {
            assert_matches!(appended.unwrap_err().error, AppendError::OffsetMismatch { .. });
        }
    }
}
