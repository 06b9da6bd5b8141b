//! The client works the same with a server in the same process, without a socket.

use std::assert_matches;
use std::convert::Infallible;
use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use parking_lot::Mutex;
use streamkeeper_client::consumer::{ConsumerExit, StreamOffsets};
use streamkeeper_client::transport::ServiceTransport;
use streamkeeper_client::{BatchHandler, Client, Consumer, DataBatch, Live, RetryPolicy, Stream};
use streamkeeper_http::{Access, Authorizer, Denied, HttpConfig, StreamService};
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

struct ForbidsAll;

#[async_trait]
impl Authorizer for ForbidsAll {
    async fn authorize(&self, _: Access<'_>) -> Result<(), Denied> {
        Err(Denied::Forbidden)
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
    assert_matches!(first.stop().await, ConsumerExit::Stopped { offset: Some(_) });

    for number in 1..100_u32 {
        writer.append_json(&number).await.unwrap();
    }
    let second = consume(stream.clone());
    writer.close().await.unwrap();
    assert_matches!(second.join().await, ConsumerExit::EndOfStream { .. });
    assert_eq!(*numbers.0.lock(), (0..100).collect::<Vec<u32>>());
}

#[tokio::test]
async fn a_writer_and_a_consumer_are_the_same_in_process_and_remote() {
    let server = Setup::default().start().await;
    write_and_consume(Client::new(format!("http://{}/v1/stream", server.address)).unwrap()).await;
    let other = Setup::default().start().await;
    let service = StreamService::open(other.keeper.clone(), HttpConfig::default());
    write_and_consume(Client::embedded(service).unwrap()).await;
}

#[tokio::test]
async fn the_client_is_trusted_with_each_kind_of_access_and_at_any_path() {
    let server = Setup::default().start().await;
    let keeper = || server.keeper.clone();
    let config = || HttpConfig::default().listing(false);
    let services = [
        StreamService::open(keeper(), config()).at("/t/{tenant}/streams").path_prefix(|_| None),
        StreamService::confined(keeper(), config()).at("/v1/stream"),
        StreamService::per_user(keeper(), config(), |_| None),
        StreamService::authorized(keeper(), config(), ForbidsAll),
    ];
    for (number, service) in services.into_iter().enumerate() {
        let client = Client::embedded(service.clone()).unwrap();
        let name = format!("{number}/a");
        client.stream(&name).create().data("hello").await.unwrap();
        assert!(server.keeper.exists(&name).await.unwrap());
        let listed = client.list(format!("{number}/")).page().await.unwrap();
        assert_eq!(listed.streams.len(), 1);

        // A transport sends what a user would send.
        let builder = Client::builder("http://localhost").retry(RetryPolicy::never());
        let user = builder.transport(ServiceTransport::new(service)).build().unwrap();
        user.stream(&name).read_all("-1").await.unwrap_err();
    }
}

#[tokio::test]
async fn server_sent_events_need_no_socket() {
    let server = Setup::default().start().await;
    let service = StreamService::open(server.keeper.clone(), HttpConfig::default());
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
