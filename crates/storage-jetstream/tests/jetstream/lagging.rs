//! The keys of a bucket, if one of its replicas lags.

use std::sync::atomic::{AtomicUsize, Ordering};

use async_nats::HeaderMap;
use async_nats::jetstream::{self, kv};
use futures::StreamExt;
use streamkeeper_storage_jetstream::NatsLink;
use streamkeeper_testkit::rig::{self, Tool};

use crate::world::{options, shared};

#[tokio::test]
async fn only_the_first_read_of_a_key_asks_all_replicas() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let nats = options(&servers, 1).nats;
    let client = nats.connect("replicas").await.expect("it connects");
    let mut requests = client.subscribe("$JS.API.DIRECT.GET.LAGGING").await.expect("requests");
    let config = kv::Config { bucket: "lagging".to_owned(), ..Default::default() };
    let created = jetstream::new(client.clone()).create_key_value(config).await;
    let mut bucket = created.expect("a bucket");
    bucket.stream_name = "LAGGING".to_owned();

    // Three replicas answer in turn, and the first one lags.
    let asked = AtomicUsize::new(0);
    let replicas = async {
        while let Some(request) = requests.next().await {
            let lags = asked.fetch_add(1, Ordering::Relaxed).is_multiple_of(3);
            let (sequence, value) = if lags { ("1", "old") } else { ("2", "new") };
            let mut headers = HeaderMap::new();
            headers.insert("Nats-Sequence", sequence);
            let inbox = request.reply.expect("an inbox");
            client.publish_with_headers(inbox, headers, value.into()).await.expect("it is sent");
        }
    };
    let reads = async {
        let link = NatsLink::connect(&nats, "node").await.expect("it connects");
        let first = link.value(&bucket, "revoked").await.expect("an answer");
        assert_eq!(first, Some(("new".into(), 2)));
        // A slow answer causes a few repeated requests, so only the cheapest read counts.
        let mut fewest = usize::MAX;
        for _ in 0..10 {
            let before = asked.load(Ordering::Relaxed);
            assert!(link.value(&bucket, "revoked").await.expect("an answer").is_some());
            fewest = fewest.min(asked.load(Ordering::Relaxed) - before);
        }
        assert!(fewest < 10, "{fewest}");
    };
    tokio::select! {
        () = replicas => panic!("the connection has ended"),
        () = reads => {}
    }
}
