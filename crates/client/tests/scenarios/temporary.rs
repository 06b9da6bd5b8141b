//! A temporary writer returns after the server has forgotten it.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper_client::{Client, Stream};
use streamkeeper_protocol::ProducerId;
use streamkeeper_testkit::eventually;
use streamkeeper_testkit_http::{InProcess, Setup};
use tokio::sync::Notify;

use crate::kit::{Fault, Proxy, quick};

/// A server with a manual clock, and a stream behind a proxy.
async fn start() -> (InProcess, Proxy, Stream) {
    let server = Setup { manual_clock: true, ..Setup::default() }.start().await;
    let proxy = Proxy::start(server.address).await;
    let client = Client::builder(proxy.url()).retry(quick()).no_proxy().build().unwrap();
    let stream = client.stream("a");
    stream.create().content_type("text/plain").await.unwrap();
    (server, proxy, stream)
}

/// A day later, this number of other temporary producers append a dot each.
async fn others_append(server: &InProcess, count: u64) {
    server.clock.advance(Duration::from_secs(24 * 60 * 60));
    let epoch = server.clock.millis().unsigned_abs();
    let url = format!("http://{}/v1/stream", server.address);
    let direct = Client::builder(url).no_proxy().build().unwrap();
    let stream = direct.stream("a").with_content_type("text/plain");
    let ids = (0..count).map(ProducerId::temporary);
    let appends = ids.map(|id| stream.append(".").producer(id.as_str(), epoch, 0));
    assert!(count == 0 || direct.append_many(appends).await.unwrap().iter().all(Result::is_ok));
}

async fn without_dots(stream: &Stream) -> String {
    stream.read_all("-1").await.unwrap().text().unwrap().replace('.', "")
}

#[tokio::test]
async fn a_forgotten_writer_continues_without_loss_or_repetition() {
    let (server, proxy, stream) = start().await;
    let writer = stream.temporary_writer().max_batch_items(1).start().unwrap();
    writer.append("0").await.unwrap();
    writer.flush().await.unwrap();
    let epoch = writer.epoch();
    others_append(&server, 1_000).await;
    // Later batches are rejected before the first one.
    proxy.script("POST", &[Fault::Delay(Duration::from_millis(20))]);
    for number in 1..10 {
        writer.append(number.to_string()).await.unwrap();
    }
    writer.close().await.unwrap();
    assert_eq!(without_dots(&stream).await, "0123456789");
    assert!(writer.epoch() > epoch);
}

#[tokio::test]
async fn a_first_batch_whose_response_was_lost_is_never_written_twice() {
    for (others, is_forgotten) in [(999, false), (1_000, true)] {
        let (server, proxy, stream) = start().await;
        let retry = Arc::new(Notify::new());
        proxy.script("POST", &[Fault::Pass, Fault::DropAnswer, Fault::Hold(retry.clone())]);
        let writer = stream.temporary_writer().start().unwrap();
        writer.append("once").await.unwrap();
        eventually("the batch is sent again", async || proxy.is_done()).await;
        others_append(&server, others).await;
        retry.notify_one();
        let flushed = writer.flush().await.map_err(|error| error.outcome_unknown());
        assert_eq!(flushed, if is_forgotten { Err(true) } else { Ok(()) });
        assert_eq!(without_dots(&stream).await, "once");
    }
}

#[tokio::test]
async fn after_a_pause_a_lost_response_leaves_no_doubt() {
    for others in [0, 1_000] {
        let (server, proxy, stream) = start().await;
        let writer = stream.temporary_writer().start().unwrap();
        writer.append("0").await.unwrap();
        writer.flush().await.unwrap();
        let epoch = writer.epoch();
        others_append(&server, others).await;
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(11 * 60)).await;
        tokio::time::resume();
        proxy.script("POST", &[Fault::DropAnswer, Fault::Pass, Fault::DropAnswer]);
        writer.append("1").await.unwrap();
        writer.flush().await.unwrap();
        assert_eq!(without_dots(&stream).await, "01");
        // A writer that is remembered keeps its epoch, and so notices a restore.
        assert_eq!(writer.epoch() == epoch, others == 0);
    }
}
