//! The client works the same with a server in the same process, without a socket.

use std::convert::Infallible;
use std::sync::Arc;

use futures::StreamExt;
use parking_lot::Mutex;
use streamkeeper_client::consumer::{ConsumerExit, StreamOffsets};
use streamkeeper_client::{BatchHandler, Client, Consumer, DataBatch, Live, Stream};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit_http::Setup;

/// A handler that collects numbers.
#[derive(Clone, Default)]
struct Numbers(Arc<Mutex<Vec<u32>>>);

impl BatchHandler for Numbers {
    type Error = Infallible;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), Infallible> {
        self.0.lock().extend(batch.items::<u32>().unwrap());
        Ok(())
    }
}

/// Writes numbers and reads them with a consumer that resumes at the stored offset.
async fn write_and_consume(client: Client) {
    let stream = client.stream("a/numbers");
    stream.create().content_type("application/json").await.unwrap();
    let numbers = Numbers::default();
    let consume = |stream: Stream| {
        let offsets = StreamOffsets::new(client.stream("a/offsets"));
        Consumer::builder(stream).offsets(offsets).start(numbers.clone())
    };
    let writer = stream.writer("w").start().unwrap();
    let receipt = writer.append_acked("0").await.unwrap().await.unwrap();
    assert!(!receipt.duplicate);
    let first = consume(stream.clone());
    while numbers.0.lock().is_empty() {
        tokio::task::yield_now().await;
    }
    assert!(matches!(first.stop().await, ConsumerExit::Stopped { offset: Some(_) }));

    for number in 1..100_u32 {
        writer.append_json(&number).await.unwrap();
    }
    let second = consume(stream.clone());
    writer.close().await.unwrap();
    assert!(matches!(second.join().await, ConsumerExit::EndOfStream { .. }));
    assert_eq!(*numbers.0.lock(), (0..100).collect::<Vec<u32>>());
}

#[tokio::test]
async fn a_writer_and_a_consumer_are_the_same_in_process_and_remote() {
    let server = Setup::default().start().await;
    write_and_consume(Client::new(format!("http://{}/v1/stream", server.address)).unwrap()).await;
    let other = Setup::default().start().await;
    let service = StreamService::new(other.keeper.clone(), HttpConfig::default());
    write_and_consume(Client::embedded(service).unwrap()).await;
}

#[tokio::test]
async fn server_sent_events_need_no_socket() {
    let server = Setup::default().start().await;
    let service = StreamService::new(server.keeper.clone(), HttpConfig::default());
    let stream = Client::embedded(service).unwrap().stream("a");
    stream.create().content_type("application/json").await.unwrap();
    let mut batches = stream.follow("-1", Live::Sse).json::<u32>();
    for number in 0..10_u32 {
        stream.append_json(&number).unwrap().await.unwrap();
    }
    stream.close().await.unwrap();
    let mut items = Vec::new();
    while let Some(batch) = batches.next().await {
        items.extend(batch.unwrap().items);
    }
    assert_eq!(items, (0..10).collect::<Vec<_>>());
}
