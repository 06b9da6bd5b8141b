//! Holds on streams of other nodes, while the subscription moves.

use std::time::Duration;

use serde_json::json;
use streamkeeper_testkit::stream::{MOUNT, answer, in_background};
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{DEADLINE, Holder, Request, Subscription, eventually};
use tokio::task::block_in_place;
use tokio::time::Instant;

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE};
use crate::cluster::subscriptions::{LONG_WORK, Map, through};

#[tokio::test(flavor = "multi_thread")]
async fn holds_attempts_and_notices_survive_the_death_of_the_subscriptions_node() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let (subscription, stream) = Map::of(&first).await.spread(&first, ["n3", "n1", "n2"]);
    let tail = subscription.append(&stream).await;
    let config = |from| {
        let pattern = subscription.stream("*");
        json!({"type": "pull-wake", "pattern": pattern, "lease_ttl_ms": LONG_WORK, "from": from})
    };
    subscription.put(config("empty")).await.expect_problem(409, "from_required");
    subscription.put(config("-1")).await.expect(201);
    let mut worker = Holder::new(&subscription, "w");
    let failed = json!([{"fence": worker.next(json!({})).await["fence"], "error": "no"}]);
    let hold = worker.next(json!({"results": failed, "retry_pause_ms": 1})).await;
    assert_eq!(hold["attempt"], 2);

    third.server.kill().unwrap();
    assert_eq!(worker.work(json!({"after": 0})).await["granted"], json!([hold]));
    let mut other = Holder::new(&through(&subscription, &second), "other");
    assert_eq!(other.work(json!({})).await["held"], json!([]));

    let end = subscription.append(&stream).await;
    let delete = Request::new("DELETE", format!("{MOUNT}/{}", subscription.stream(&stream)));
    subscription.send(&delete).await.expect(204);
    eventually("the end", async || subscription.cursor(&stream).await.is_none()).await;
    worker.finish(&hold, &tail).await;
    let notice = other.next(json!({})).await;
    assert_eq!((&notice["offset"], &notice["removed"]), (&json!(&*tail), &json!(&*end)));
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_shows_skips_and_keeps_the_backlog_of_another_nodes_stream() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let [first, _second, third] = cluster.three().await;
    let (subscription, stream) = Map::of(&first).await.spread(&first, ["n3", "n1", "n2"]);
    subscription.create_pull_wake(LONG_WORK).await;
    let delete = Request::new("DELETE", format!("{}?keep=pending", subscription.path));
    let show = Request::new("GET", format!("{}/backlog", subscription.path));
    let pending = async || body(&subscription.send(&show).await.expect(200))["streams"][0].take();
    let tail = subscription.append(&stream).await;
    subscription.send(&delete).await.expect_problem(409, "pending_work");

    let mut worker = Holder::new(&subscription, "w");
    let failed = json!([{"fence": worker.next(json!({})).await["fence"], "error": "no"}]);
    worker.work(json!({"results": failed, "retry_pause_ms": LONG_WORK})).await;
    assert_eq!(pending().await["error"], "no");

    third.server.kill().unwrap();
    eventually("the takeover", async || subscription.send(&show).await.status == 200).await;
    let failing = pending().await;
    assert_eq!((&failing["failures"], failing.get("error")), (&json!(1), None));
    let skip = json!({"stream": failing["path"], "from": failing["acked_offset"], "to": &*tail});
    subscription.post("seek", "", skip).await.expect(204);
    worker.work(json!({})).await;
    subscription.send(&delete).await.expect_problem(409, "living_workers");
    worker.work(json!({"capacity": 0})).await;
    subscription.send(&delete).await.expect(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_requests_delay_neither_a_handover_nor_the_node_that_forwards_them() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let (subscription, stream) = Map::of(&first).await.spread(&first, ["n3", "n1", "n2"]);
    subscription.create_pull_wake(LONG_WORK).await;
    let mut worker = Holder::new(&subscription, "w");
    let tail = subscription.append(&stream).await;
    let hold = worker.next(json!({})).await;
    for (entry, stopped) in [(second.address(), second), (first.address(), third)] {
        worker.subscription = Subscription { address: entry, ..subscription.clone() };
        worker.work(json!({})).await;
        let open = in_background(entry, worker.request(json!({"wait": true}))).await;
        let began = Instant::now();
        let ended = tokio::spawn(async move { (answer(open).await, began.elapsed()) });
        assert!(block_in_place(|| stopped.server.terminate(DEADLINE)).unwrap().success());
        let (response, waited) = ended.await.unwrap();
        // A request that arrives during the handover reaches the new owner, which answers at once.
        assert!([200, 204, 503].contains(&response.status), "{response:?}");
        assert!(waited < Duration::from_secs(8), "it has waited to its end, after 10 s");
    }
    worker.finish(&hold, &tail).await;
    assert_eq!(subscription.cursor(&stream).await, Some(tail));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_ends_when_another_nodes_stream_is_erased_and_deleted() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, _second, _third] = cluster.three().await;
    let (subscription, stream) = Map::of(&first).await.spread(&first, ["n3", "n1", "n2"]);
    subscription.create_pull_wake(LONG_WORK).await;
    let path = format!("{MOUNT}/{}", subscription.stream(&stream));
    let erase = Request::new("PATCH", &path).header("Stream-Erase", "-1..now");
    let mut worker = Holder::new(&subscription, "w");
    for is_erased in [false, true] {
        let tail = subscription.append(&stream).await;
        let hold = worker.next(json!({})).await;
        if is_erased {
            subscription.send(&erase).await.expect(200);
            assert_eq!(worker.work(json!({})).await["held"], json!([hold["fence"]]));
        }
        subscription.send(&Request::new("DELETE", &path)).await.expect(204);
        eventually("the end", async || subscription.cursor(&stream).await.is_none()).await;
        let held = worker.work(json!({"capacity": 0})).await["held"].take();
        assert_eq!(held, if is_erased { json!([]) } else { json!([hold["fence"]]) });
        worker.finish(&hold, &tail).await;
    }
}
