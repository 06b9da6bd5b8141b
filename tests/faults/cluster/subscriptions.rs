//! Subscriptions whose streams, wake streams and workers are on other nodes.

use serde_json::{Value, json};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::SubscriptionId;
use streamkeeper_storage_jetstream::shard_of;
use streamkeeper_testkit::link::Way;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Receiver, Request, Subscription, eventually};
use tokio::task::block_in_place;

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, Node, SHARDS, settle};
use crate::cluster::operators::cluster_command;

/// A lease that never expires during a test.
pub(super) const LONG_WORK: u64 = 600_000;

/// The trace id of an append.
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// The shards of each node, as long as none moves.
pub(super) struct Map(Vec<(String, Vec<u32>)>);

impl Map {
    pub(super) async fn of(node: &Node) -> Self {
        Self(node.shards().await.into_iter().collect())
    }

    fn owner(&self, name: &StreamName) -> &str {
        let shard = shard_of(name, SHARDS as u32);
        let owner = self.0.iter().find(|(_, shards)| shards.contains(&shard));
        &owner.expect("each shard has an owner").0
    }

    fn owner_of(&self, subscription: &Subscription) -> &str {
        self.owner(&SubscriptionId::new(&subscription.id).unwrap().stream_name())
    }

    /// Finds a subscription that is on the first node, with its wake stream on the second, and the
    /// name of one of its streams on the third.
    pub(super) fn spread(&self, through: &Node, nodes: [&str; 3]) -> (Subscription, String) {
        let fits = |subscription: &Subscription| {
            let wakes = subscription.wake_stream().parse().unwrap();
            self.owner_of(subscription) == nodes[0] && self.owner(&wakes) == nodes[1]
        };
        let mut fresh = std::iter::repeat_with(|| Subscription::fresh(through.address()));
        let subscription = fresh.find(fits).unwrap();
        let is_there =
            |stream: &String| self.owner(&subscription.stream(stream).parse().unwrap()) == nodes[2];
        let stream = (0..).map(|number| format!("s{number}")).find(is_there).unwrap();
        (subscription, stream)
    }
}

/// Accesses the same subscription through another node.
pub(super) fn through(subscription: &Subscription, node: &Node) -> Subscription {
    Subscription { address: node.address(), ..subscription.clone() }
}

/// The body of an ack for all streams of a claim or a wake.
pub(crate) fn ack_of(reported: &Value) -> Value {
    let streams = reported["streams"].as_array().unwrap();
    let ack = |stream: &Value| json!({"stream": stream["path"], "offset": stream["tail_offset"]});
    json!({
        "wake_id": reported["wake_id"],
        "generation": reported["generation"],
        "acks": streams.iter().map(ack).collect::<Vec<_>>(),
        "done": true,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_gets_the_news_of_streams_on_other_nodes() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let map = Map::of(&nodes[0]).await;
    for places in [["n1", "n2", "n3"], ["n2", "n3", "n1"], ["n3", "n3", "n2"]] {
        let (subscription, stream) = map.spread(&nodes[0], places);
        let past = subscription.append(&stream).await;
        subscription.create_pull_wake(LONG_WORK).await;
        assert_eq!(subscription.cursor(&stream).await, Some(past), "it begins at the end");
        subscription.claim("early").await.expect_problem(409, "no_pending_work");

        let [first, second, third] = nodes.each_ref().map(|node| through(&subscription, node));
        for generation in 1..4 {
            let tail = second.append(&stream).await;
            eventually("a wake event", async || first.wakes().await.len() == generation).await;
            let claimed = body(&third.claim("worker").await.expect(200));
            assert_eq!(claimed["streams"][0]["path"], subscription.stream(&stream));
            let token = claimed["token"].as_str().unwrap();
            let done = first.post("ack", token, ack_of(&claimed)).await.expect(200);
            assert_eq!(body(&done)["next_wake"], false);
            assert_eq!(second.cursor(&stream).await, Some(tail));
        }
        // A stream that is created later is followed from its beginning. A deleted one is removed.
        first.append("later").await;
        eventually("a wake event", async || second.wakes().await.len() == 4).await;
        let path = format!("{MOUNT}/{}", subscription.stream(&stream));
        third.send(&Request::new("DELETE", path)).await.expect(204);
        eventually("the link is gone", async || first.cursor(&stream).await.is_none()).await;
        first.send(&Request::new("DELETE", &first.path)).await.expect(204);
        third.claim("late").await.expect_problem(404, "subscription_not_found");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_lists_the_subscriptions_of_all() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let map = Map::of(&nodes[0]).await;
    let mut ids = Vec::new();
    for places in [["n1", "n2", "n3"], ["n2", "n3", "n1"], ["n3", "n3", "n2"]] {
        let (subscription, _) = map.spread(&nodes[0], places);
        subscription.create_pull_wake(LONG_WORK).await;
        ids.push(subscription.id);
    }
    ids.sort_unstable();
    for node in &nodes {
        let any = Subscription::fresh(node.address());
        let list = async |query: &str| {
            let path = format!("{MOUNT}/__ds/subscriptions?{query}");
            let page = body(&any.send(&Request::new("GET", path)).await.expect(200));
            let listed = page["subscriptions"].as_array().unwrap().clone();
            assert!(listed.iter().all(|entry| entry["type"] == "pull-wake"), "{page}");
            let listed = listed.iter().map(|entry| entry["id"].as_str().unwrap().to_owned());
            (listed.collect::<Vec<_>>(), page["next"].as_str().map(str::to_owned))
        };
        assert_eq!(list("").await, (ids.clone(), None));
        assert_eq!(list("limit=2").await, (ids[..2].to_vec(), Some(ids[1].clone())));
        assert_eq!(list(&format!("after={}", ids[1])).await, (ids[2..].to_vec(), None));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_knows_the_keys_and_tokens_of_a_webhook() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let map = Map::of(&nodes[0]).await;
    let (subscription, stream) = map.spread(&nodes[0], ["n2", "n1", "n3"]);
    let mut receiver = Receiver::start().await;
    let config = subscription.webhook_config(&receiver.url(), LONG_WORK);
    subscription.put(config).await.expect(201);
    let path = format!("{MOUNT}/{}", subscription.stream(&stream));
    let json = |method| Request::new(method, &path).header("Content-Type", "application/json");
    subscription.send(&json("PUT")).await.expect(201);
    let append = json("POST").header("traceparent", format!("00-{TRACE}-00f067aa0ba902b7-01"));
    let tail = subscription.send(&append.body("{}")).await.expect(204).next_offset();
    let wake = receiver.wake().await;
    assert!(wake.header("traceparent").contains(TRACE), "{}", wake.head);
    let reported = subscription.get().await;
    for node in &nodes {
        let keys = Request::new("GET", format!("{MOUNT}/__ds/jwks.json"));
        let keys = body(&through(&subscription, node).send(&keys).await.expect(200));
        assert_eq!(keys["keys"][0]["kid"], reported["webhook"]["signing"]["kid"]);
        assert!(
            wake.header("webhook-signature").contains(keys["keys"][0]["kid"].as_str().unwrap())
        );
    }
    let token = wake.text("callback_token");
    let third = through(&subscription, &nodes[2]);
    third.post("callback", token, ack_of(&wake.body)).await.expect(200);
    assert_eq!(subscription.cursor(&stream).await, Some(tail));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_news_are_lost_with_the_node_of_a_subscription_or_of_a_stream() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let map = Map::of(&first).await;
    let (subscription, stream) = map.spread(&first, ["n3", "n1", "n2"]);
    subscription.create_pull_wake(LONG_WORK).await;
    subscription.append(&stream).await;
    eventually("a wake event", async || subscription.wakes().await.len() == 1).await;
    let claimed = body(&subscription.claim("worker").await.expect(200));
    subscription.append(&stream).await;
    third.server.kill().unwrap();
    let tail = subscription.append(&stream).await;

    // The claim stays valid, and messages since then are delivered next.
    let token = claimed["token"].as_str().unwrap();
    let mut next_wake = Value::Null;
    eventually("the next owner takes the ack", async || {
        let acked = subscription.post("ack", token, ack_of(&claimed)).await;
        assert!([200, 503].contains(&acked.status), "{acked:?}");
        next_wake = body(&acked)["next_wake"].clone();
        acked.status == 200
    })
    .await;
    assert_eq!(next_wake, true);
    eventually("another wake event", async || subscription.wakes().await.len() == 2).await;
    let claimed = body(&subscription.claim("worker").await.expect(200));
    assert_eq!(
        (&claimed["generation"], &claimed["streams"][0]["tail_offset"]),
        (&json!(2), &json!(&*tail))
    );
    let token = claimed["token"].as_str().unwrap();
    subscription.post("ack", token, ack_of(&claimed)).await.expect(200);

    // Now the node of the stream is killed, perhaps before it has reported the last message.
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let tail = subscription.append(&stream).await;
    second.server.kill().unwrap();
    eventually("a third wake event", async || {
        let wakes = Request::new("GET", format!("{MOUNT}/{}", subscription.wake_stream()));
        let wakes = subscription.send(&wakes).await;
        wakes.status == 200 && body(&wakes).as_array().unwrap().len() == 3
    })
    .await;
    eventually("the work is given out", async || {
        let claimed = subscription.claim("worker").await;
        claimed.status == 200 && body(&claimed)["streams"][0]["tail_offset"] == json!(&*tail)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_to_a_named_stream_needs_only_its_owner_and_follows_its_shard() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let first = cluster.node("n1");
    let owner = cluster.node("n2");
    let (unrelated, link) = cluster.node_behind_link("n3");
    settle(&[&first, &owner, &unrelated]).await;
    link.set(Way::Closed);
    let (subscription, stream) = Map::of(&first).await.spread(&first, ["n1", "n1", "n2"]);
    let wakes = subscription.wake_stream();
    let create = Request::stream("PUT", &wakes).header("Content-Type", "application/json");
    subscription.send(&create).await.expect(201);
    let streams = [subscription.stream(&stream)];
    let config = json!({"type": "pull-wake", "streams": streams, "wake_stream": wakes, "lease_ttl_ms": LONG_WORK});
    subscription.put(config).await.expect(201);
    let append_and_work = async || {
        let before = subscription.wakes().await.len();
        let tail = subscription.append(&stream).await;
        eventually("a wake", async || subscription.wakes().await.len() > before).await;
        let claim = body(&subscription.claim("worker").await.expect(200));
        subscription
            .post("ack", claim["token"].as_str().unwrap(), ack_of(&claim))
            .await
            .expect(200);
        assert_eq!(subscription.cursor(&stream).await, Some(tail));
    };
    append_and_work().await;

    link.set(Way::Open);
    assert!(block_in_place(|| cluster_command(&cluster, &["drain", "n2"])).status.success());
    first.until_shards(&[("n1", SHARDS / 2), ("n2", 0), ("n3", SHARDS / 2)]).await;
    append_and_work().await;
}
