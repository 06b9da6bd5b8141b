//! Consumers handle each batch, and their offset only advances after it was handled.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use streamkeeper_client::consumer::{
    ConsumerError, ConsumerExit, FileOffsets, OffsetStore, StreamOffsets, WithoutOffsets,
};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{
    BatchHandler, Consumer, ConsumerBuilder, DataBatch, OnError, Stream, StreamOffset,
};
use streamkeeper_testkit::Log;
use tokio::sync::Notify;

use crate::kit::{Bench, Fault, TestOffsets};

/// Collects text. Fails or panics on certain words.
#[derive(Default)]
struct Collect {
    text: Arc<Mutex<String>>,
    fails_at: Option<&'static str>,
    panics_at: Option<&'static str>,
    up_to_date: Arc<Notify>,
    errors: Arc<Mutex<Vec<String>>>,
    stops: bool,
}

impl BatchHandler for Collect {
    type Error = String;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), String> {
        let text = batch.text().map_err(|error| error.to_string())?;
        if self.panics_at.is_some_and(|word| text.contains(word)) {
            panic!("a bug in the handler");
        }
        if self.fails_at.take_if(|word| text.contains(*word)).is_some() {
            return Err("not today".to_owned());
        }
        self.text.lock().push_str(text);
        Ok(())
    }

    async fn handle_up_to_date(&mut self, _: &StreamOffset) -> Result<(), String> {
        self.up_to_date.notify_one();
        Ok(())
    }

    async fn handle_error(&mut self, error: &ConsumerError) -> OnError {
        self.errors.lock().push(error.to_string());
        if self.stops { OnError::Stop } else { OnError::Reconnect }
    }
}

fn consumer(stream: Stream) -> ConsumerBuilder<WithoutOffsets> {
    Consumer::builder(stream).backoff(Duration::from_millis(1), Duration::from_millis(2))
}

fn in_memory(stream: Stream) -> ConsumerBuilder {
    consumer(stream).offsets(TestOffsets::default())
}

#[tokio::test]
async fn a_batch_that_failed_is_handled_again() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.append("one,").await.unwrap();
    bench.proxy.script("GET", &vec![Fault::Answer(500, ""); 6]);
    let handler = Collect { fails_at: Some("two"), ..Collect::default() };
    let text = handler.text.clone();
    let errors = handler.errors.clone();
    let running = in_memory(stream.clone()).start(handler);
    stream.append("two,").await.unwrap();
    stream.append("three").close().await.unwrap();
    let exit = running.join().await;
    assert_matches!(exit, ConsumerExit::EndOfStream { .. });
    assert_eq!(*text.lock(), "one,two,three");
    let errors = errors.lock();
    assert!(errors.iter().any(|error| error.contains("500")), "{errors:?}");
    assert!(errors.iter().any(|error| error.contains("not today")), "{errors:?}");
}

#[tokio::test]
async fn offsets_are_kept_over_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let stores: [Arc<dyn OffsetStore>; 2] = [
        Arc::new(FileOffsets::new(directory.path().join("offset"))),
        Arc::new(StreamOffsets::new(bench.direct.stream("offsets"))),
    ];
    stream.append("one,").await.unwrap();
    for store in stores.clone() {
        let handler = Collect::default();
        let text = handler.text.clone();
        let up_to_date = handler.up_to_date.clone();
        let running = consumer(stream.clone()).offsets(store).start(handler);
        up_to_date.notified().await;
        let exit = running.stop().await;
        assert_matches!(exit, ConsumerExit::Stopped { offset: Some(_) });
        assert_eq!(*text.lock(), "one,");
    }
    stream.append("two").close().await.unwrap();
    for store in stores {
        let handler = Collect::default();
        let text = handler.text.clone();
        consumer(stream.clone()).offsets(store).run(handler).await;
        assert_eq!(*text.lock(), "two");
    }
}

/// Keeps the greatest offset, as a database does with `UPDATE .. WHERE offset < ?`.
#[derive(Default)]
struct GreatestOffset(Mutex<Option<StreamOffset>>);

impl OffsetStore for GreatestOffset {
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
        let offset = self.0.lock().clone();
        Box::pin(async move { Ok(offset) })
    }

    fn save(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        let mut stored = self.0.lock();
        *stored = stored.take().max(Some(offset));
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test]
async fn the_stored_start_sorts_before_later_offsets() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.append("one").close().await.unwrap();
    let store = Arc::new(GreatestOffset::default());
    for expected in ["one", ""] {
        let handler = Collect::default();
        let text = handler.text.clone();
        consumer(stream.clone()).offsets(store.clone()).run(handler).await;
        assert_eq!(*text.lock(), expected);
    }
}

#[tokio::test]
async fn a_trim_of_a_forks_first_batch_is_reported() {
    let bench = Bench::start().await;
    let source = bench.stream("source", "text/plain").await;
    source.append("one,").await.unwrap();
    let fork = bench.client.stream("fork");
    fork.create().content_type("text/plain").fork_from(&source).await.unwrap();
    fork.append("two").close().await.unwrap();
    let store = Arc::new(GreatestOffset::default());
    let failing = Collect { fails_at: Some("one"), stops: true, ..Collect::default() };
    consumer(fork.clone()).offsets(store.clone()).run(failing).await;

    fork.trim(StreamOffset::last(1)).await.unwrap();
    let handler = Collect { stops: true, ..Collect::default() };
    let exit = consumer(fork).offsets(store).run(handler).await;
    assert_matches!(exit, ConsumerExit::Failed(ConsumerError::Read(_)));
}

#[tokio::test]
async fn a_handler_may_stop_and_its_panic_is_a_logged_exit() {
    let log = Log::of_this_thread();
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.append("one").await.unwrap();
    let stopping = Collect { fails_at: Some("one"), stops: true, ..Collect::default() };
    let exit = in_memory(stream.clone()).run(stopping).await;
    assert_matches!(exit, ConsumerExit::Failed(ConsumerError::Handler(_)));
    let panicking = Collect { panics_at: Some("one"), ..Collect::default() };
    let exit = in_memory(stream).start(panicking).join().await;
    let ConsumerExit::Panicked(text) = exit else { panic!("{exit:?}") };
    assert_eq!(text, "a bug in the handler");
    for said in ["consumer failed", "consumer panicked"] {
        assert!(log.messages().iter().any(|line| line.contains(said)), "{said}");
    }
}

#[tokio::test]
async fn a_stream_that_is_missing_stops_a_handler_without_an_opinion() {
    struct Nothing;
    impl BatchHandler for Nothing {
        type Error = std::convert::Infallible;
        async fn handle_batch(&mut self, _: &DataBatch) -> Result<(), Self::Error> {
            Ok(())
        }
    }
    let bench = Bench::start().await;
    let exit = in_memory(bench.client.stream("none")).run(Nothing).await;
    assert_matches!(exit, ConsumerExit::Failed(ConsumerError::Read(_)));
}

#[tokio::test]
async fn a_stream_of_offsets_takes_one_before_any_was_loaded() {
    let bench = Bench::start().await;
    let offsets = StreamOffsets::new(bench.client.stream("offsets/a"));
    offsets.save("7".into()).await.unwrap();
    offsets.save("8".into()).await.unwrap();
    assert_eq!(offsets.load().await.unwrap(), Some("8".into()));
}
