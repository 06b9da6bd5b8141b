//! A batch is done only once ordinary writers have stored what its handler has appended.

use std::assert_matches;
use std::num::NonZeroUsize;
use std::sync::atomic::Ordering;

use streamkeeper_client::consumer::{ConsumerError, ConsumerExit};
use streamkeeper_client::subscriptions::WorkItem;
use streamkeeper_client::{
    BatchHandler, Consumer, DataBatch, OnError, Stream, Writer, WriterError,
};
use streamkeeper_testkit::spawn;
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;

use crate::kit::TestOffsets;
use crate::kit::queue::{LEASE, Queue, SECOND};

async fn text_stream(queue: &Queue, name: &str) -> Stream {
    let stream = queue.client.stream(name);
    stream.create().content_type("text/plain").await.unwrap();
    stream
}

/// A writer that sends only if it is flushed.
fn lazy_writer(stream: &Stream) -> Writer {
    stream.writer("lazy").linger(1000 * LEASE).start().unwrap()
}

async fn content(stream: &Stream) -> String {
    stream.read_all("-1").await.unwrap().text().unwrap().to_owned()
}

#[tokio::test(start_paused = true)]
async fn a_worker_waits_for_the_writers_of_each_handler_and_for_no_other() {
    let queue = Queue::new().await;
    for path in ["jobs/cut-off", "jobs/plain", "jobs/refused", "jobs/spawning"] {
        queue.add(path).await;
    }
    let outputs = [text_stream(&queue, "one").await, text_stream(&queue, "two").await];
    let writers = outputs.each_ref().map(lazy_writer);
    let closed = text_stream(&queue, "closed").await;
    closed.close().await.unwrap();
    let elsewhere = Queue::new().await;
    text_stream(&elsewhere, "far").await;
    let cut_off = lazy_writer(&elsewhere.remote.stream("far"));
    cut_off.append("before,").await.unwrap();
    elsewhere.network.is_down.store(true, Ordering::SeqCst);
    let handle = async |item: &WorkItem, _: &_| {
        match item.path.as_str() {
            "jobs/cut-off" => cut_off.append("own,").await?,
            "jobs/refused" => lazy_writer(&closed).append("lost").await?,
            "jobs/spawning" => {
                let writer = cut_off.clone();
                spawn(async move { writer.append("spawned,").await }).await??;
            }
            _ => {
                for writer in &writers {
                    writer.append("plain").await?;
                }
            }
        }
        // The calls overlap, in one task.
        sleep(SECOND).await;
        Ok(())
    };
    let checks = async {
        sleep(LEASE).await;
        assert_eq!([content(&outputs[0]).await, content(&outputs[1]).await], ["plain"; 2]);
        assert!(queue.is_acknowledged("jobs/plain").await);
        assert!(queue.is_acknowledged("jobs/spawning").await);
        assert!(!queue.is_acknowledged("jobs/cut-off").await);
        elsewhere.network.is_down.store(false, Ordering::SeqCst);
        sleep(LEASE).await;
    };
    queue.worker.clone().run_concurrently(NonZeroUsize::new(4).unwrap(), handle, checks).await;
    assert!(queue.is_acknowledged("jobs/cut-off").await);
    assert_eq!(content(&elsewhere.client.stream("far")).await.matches("own,").count(), 1);
    assert!(!queue.is_acknowledged("jobs/refused").await);
}

#[tokio::test(start_paused = true)]
async fn a_later_failure_of_a_writer_does_not_fail_a_batch_whose_items_are_stored() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let out = text_stream(&queue, "out").await;
    let writer = lazy_writer(&out);
    let handle = async |_: &_, _: &_| {
        writer.append("own").await?;
        writer.flush().await?;
        out.close().await?;
        let other = writer.clone();
        assert!(spawn(async move { other.close_with("refused").await }).await?.is_err());
        Ok(())
    };
    queue.worker.clone().run_until(handle, sleep(SECOND / 2)).await;
    assert!(queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_worker_waits_for_what_a_full_pipe_appends_in_the_background() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let out = queue.client.stream("out");
    out.create().content_type("application/json").await.unwrap();
    let writer = out.writer("w").linger(1000 * LEASE).max_batch_items(2).start().unwrap();
    let mut pipe = out.pipe(writer).await.unwrap();
    let handle = async |_: &_, _: &_| Ok(pipe.write_all(b"1\n2\n3\n").await?);
    queue.worker.clone().run_until(handle, sleep(SECOND)).await;
    assert!(queue.is_acknowledged("jobs/a").await);
    assert_eq!(content(&out).await, "[1,2,3]");
}

struct Forward(Writer);

impl BatchHandler for Forward {
    type Error = WriterError;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), WriterError> {
        self.0.append(batch.data.clone()).await
    }

    async fn handle_error(&mut self, _: &ConsumerError) -> OnError {
        OnError::Stop
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_passes_a_batch_only_once_its_output_is_stored() {
    let queue = Queue::new().await;
    let input = queue.client.stream("in");
    input.create().content_type("text/plain").data("a").closed().await.unwrap();
    let out = text_stream(&queue, "out").await;
    let copy = async || {
        // The handle outlives the handler, whose end would otherwise send the items.
        let writer = lazy_writer(&out);
        let consumer = Consumer::builder(input.clone()).offsets(TestOffsets::default());
        let exit = consumer.start(Forward(writer.clone())).join().await;
        (exit, writer.stats().acknowledged)
    };
    assert_matches!(copy().await, (ConsumerExit::EndOfStream { .. }, 1));
    out.close().await.unwrap();
    assert_matches!(copy().await, (ConsumerExit::Failed(ConsumerError::Handler(_)), 0));
}
