//! No writer changes a later stream of the same name, or reports its lost data as written.

use std::assert_matches;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use streamkeeper_client::transport::{TransportBody, TransportError};
use streamkeeper_client::{
    AppendError, Client, Stream, StreamError, Transport, Writer, WriterError,
};
use streamkeeper_testkit::spawn;
use tokio::io::AsyncWriteExt;
use tokio::sync::Notify;

use crate::kit::{Bench, Fault, quick};

/// Makes the server look like one without incarnations, whose offsets are only positions.
struct Plain(Arc<dyn Transport>);

impl Transport for Plain {
    fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        let response = self.0.send(request);
        async move {
            let mut response = response.await?;
            let headers = response.headers_mut();
            headers.remove("stream-incarnation");
            if let Some(offset) = headers.get_mut("stream-next-offset") {
                *offset = offset.to_str().unwrap()[17..].parse().unwrap();
            }
            Ok(response)
        }
        .boxed()
    }
}

fn on_a_plain_server(bench: &Bench) -> Stream {
    let builder = Client::builder(bench.proxy.url()).retry(quick()).no_proxy();
    builder.transport_layer(Plain).build().unwrap().stream("a")
}

async fn write(writer: &Writer, item: &'static str) -> Result<(), WriterError> {
    writer.append(item).await?;
    writer.flush().await
}

#[track_caller]
fn cause(written: Result<(), WriterError>) -> AppendError {
    let Err(WriterError::Failed { error, .. }) = written else { panic!("{written:?}") };
    error
}

#[tokio::test]
async fn an_old_writer_fails_and_the_new_one_loses_nothing() {
    // The second credential may not read.
    for head in [Fault::Pass, Fault::Answer(403, "")] {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await.with_content_type("text/plain");
        bench.proxy.script("HEAD", std::slice::from_ref(&head));
        let old = stream.writer("w").start().unwrap();
        write(&old, "old 0;").await.unwrap();
        bench.replace("a", "").await;
        let new = stream.writer("w").start().unwrap();
        write(&new, "new 0;").await.unwrap();
        let error = cause(write(&old, "old 1;").await);
        assert_matches!(error, AppendError::Replaced { .. }, "{head:?}: {error}");
        assert!(error.to_string().contains("stream_replaced"), "{error}");
        write(&new, "new 1;").await.unwrap();
        assert_eq!(bench.content("a").await, "new 0;new 1;");
    }
}

#[tokio::test]
async fn a_pipe_is_bound_before_its_first_data() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await.with_content_type("text/plain");
    let mut pipe = stream.pipe(stream.writer("w").start().unwrap()).await.unwrap();
    bench.replace("a", "new").await;
    pipe.write_all(b"old").await.unwrap();
    let error = pipe.shutdown().await.unwrap_err();
    assert!(error.to_string().contains("stream_replaced"), "{error}");
    assert_eq!(bench.content("a").await, "new");
    assert!(!stream.head().await.unwrap().closed);
}

#[tokio::test]
async fn a_bound_handle_changes_only_its_own_stream() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let bound = stream.bind().await.unwrap();
    bound.append("old").await.unwrap();
    let stored = stream.clone().with_incarnation(bound.incarnation().unwrap());
    bench.replace("a", "new").await;
    for old in [bound, stored] {
        for append in [old.append("x"), old.append("x").producer("p", 0, 0), old.close()] {
            let error = append.content_type("text/plain").await.unwrap_err();
            assert_matches!(error, AppendError::Replaced { .. });
        }
        let errors = [
            old.trim("now").await.unwrap_err(),
            old.erase(["message:0"]).await.unwrap_err(),
            old.delete().await.unwrap_err(),
            old.head().await.unwrap_err(),
        ];
        for error in errors {
            assert_matches!(error, StreamError::Replaced { .. });
        }
    }
    assert_eq!(bench.content("a").await, "new");
    // The handle that was not bound still means the name.
    stream.append("er").await.unwrap();
    assert_eq!(bench.content("a").await, "newer");
}

/// Deletes, closes, trims or erases, depending on the name.
async fn change(stream: Stream, operation: &str) -> Result<(), AppendError> {
    match operation {
        "delete" => stream.delete().await?,
        "close" => drop(stream.close().await?),
        "trim" => drop(stream.trim("message:1").await?),
        _ => drop(stream.erase(["message:0"]).await?),
    }
    Ok(())
}

const CHANGES: [(&str, &str); 4] =
    [("delete", "DELETE"), ("close", "POST"), ("trim", "PATCH"), ("erase", "PATCH")];

/// Runs an operation, and replaces the stream while the request after `faults` is on its way.
async fn overtaken(
    bench: &Bench,
    (operation, method): (&'static str, &'static str),
    faults: &[Fault],
) -> Result<(), AppendError> {
    let stream = bench.stream("a", "text/plain").await;
    bench.direct.stream("a").append("old").await.unwrap();
    let gate = Arc::new(Notify::new());
    bench.proxy.script(method, &[faults, &[Fault::Hold(gate.clone())]].concat());
    let changing = spawn(change(stream, operation));
    while !bench.proxy.is_done() {
        tokio::task::yield_now().await;
    }
    bench.replace("a", "new").await;
    gate.notify_one();
    changing.await.unwrap()
}

#[tokio::test]
async fn a_retry_does_not_change_the_next_stream() {
    for operation in CHANGES {
        let bench = Bench::start().await;
        let changed = overtaken(&bench, operation, &[Fault::DropAnswer]).await;
        match operation.0 {
            "delete" => changed.unwrap(),
            _ => assert_matches!(changed, Err(AppendError::Replaced { .. })),
        }
        assert_eq!(bench.content("a").await, "new", "{operation:?}");
        assert!(!bench.direct.stream("a").head().await.unwrap().closed);
    }
}

#[tokio::test]
async fn a_first_attempt_means_the_stream_that_has_the_name() {
    let bench = Bench::start().await;
    overtaken(&bench, CHANGES[0], &[]).await.unwrap();
    let found = bench.direct.stream("a").head().await;
    assert_matches!(found, Err(StreamError::NotFound { .. }));
}

#[tokio::test]
async fn a_change_that_cannot_be_bound_is_not_repeated() {
    for (operation, method) in CHANGES {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        bench.proxy.script("HEAD", &[Fault::Answer(403, "")]);
        bench.proxy.script(method, &[Fault::Drop]);
        let error = change(stream.clone(), operation).await.unwrap_err();
        assert!(error.outcome_unknown() && bench.proxy.seen(method) == 1, "{error}");

        bench.proxy.script("HEAD", &vec![Fault::Drop; 6]);
        let error = change(stream, operation).await.unwrap_err();
        assert!(!error.outcome_unknown() && error.to_string().starts_with(method), "{error}");
    }
}

#[tokio::test]
async fn on_a_plain_server_a_duplicate_of_a_new_batch_is_an_error() {
    let bench = Bench::start().await;
    bench.stream("a", "text/plain").await;
    let stream = on_a_plain_server(&bench);
    let old = stream.writer("w").start().unwrap();
    write(&old, "old 0;").await.unwrap();
    bench.replace("a", "").await;
    let new = stream.writer("w").start().unwrap();
    write(&new, "new 0;").await.unwrap();
    write(&new, "new 1;").await.unwrap();
    let error = cause(write(&old, "old 1;").await);
    assert_matches!(error, AppendError::StaleEpoch { .. });
    assert_eq!(bench.content("a").await, "new 0;new 1;");
}

#[tokio::test]
async fn on_a_plain_server_an_offset_that_moves_back_is_an_error() {
    let bench = Bench::start().await;
    bench.stream("a", "text/plain").await;
    let stream = on_a_plain_server(&bench);
    let old = stream.writer("w").epoch(0).start().unwrap();
    write(&old, "a long first item").await.unwrap();
    bench.replace("a", "").await;
    write(&stream.writer("w").epoch(0).start().unwrap(), "0").await.unwrap();
    let written = write(&old, "1").await;
    assert!(written.as_ref().is_err_and(WriterError::outcome_unknown), "{written:?}");
    assert_matches!(cause(written), AppendError::Replaced { .. });
}
