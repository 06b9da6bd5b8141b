//! The clients in Rust. They panic at their first failure.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use futures::stream;
use reqwest::{RequestBuilder, Response};
use streamkeeper_testkit::Stream;
use streamkeeper_tls::crypto_provider;
use tokio::sync::watch;
use tokio::time::sleep;

/// Time between two appends to one stream.
const PAUSE: Duration = Duration::from_millis(20);

pub(super) fn message(number: usize) -> String {
    format!("{number};")
}

/// Appends and polls with one pool of connections.
pub(super) async fn reqwest(urls: Vec<String>, stopped: watch::Receiver<bool>) {
    // It fails if another test has installed it.
    drop(crypto_provider().install_default());
    let client = reqwest::Client::builder().no_proxy().retry(reqwest::retry::never());
    let client = client.build().unwrap();
    let write = async |url: &str| {
        for number in (0..).take_while(|_| !*stopped.borrow()) {
            send(client.post(url).header("content-type", "text/plain").body(message(number))).await;
            sleep(PAUSE).await;
        }
    };
    let poll = async |url: &str| {
        let mut offset = "-1".to_owned();
        while !*stopped.borrow() {
            let response = send(client.get(format!("{url}?live=long-poll&offset={offset}"))).await;
            response.headers()["stream-next-offset"].to_str().unwrap().clone_into(&mut offset);
            response.bytes().await.unwrap();
        }
    };
    join_all(urls.iter().map(|url| join(write(url), poll(url)))).await;
}

async fn send(request: RequestBuilder) -> Response {
    request.send().await.unwrap().error_for_status().unwrap()
}

/// Writes through one live append of our client, and then closes the stream.
pub(super) async fn live_writer(stream: Stream, stopped: watch::Receiver<bool>) {
    let base = format!("http://{}/v1/stream", stream.address);
    let client = streamkeeper_client::Client::builder(base).no_proxy().build().unwrap();
    let input = stream::unfold(0, move |number| {
        let is_running = !*stopped.borrow();
        async move {
            sleep(PAUSE).await;
            is_running.then(|| (Bytes::from(message(number)), number + 1))
        }
    });
    let name = stream.path.strip_prefix("/v1/stream/").unwrap();
    client.stream(name).append_live(input).await.unwrap();
    stream.close().await.expect(204);
}
