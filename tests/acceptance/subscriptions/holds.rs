//! Workers that share a subscription: the request `work`, and the creation with `from`.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::{MOUNT, answer, in_background};
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{
    Connection, DEADLINE, Holder, Request, Server, Stream, Subscription, eventually,
};

const JSON: &str = "application/json";

/// A configuration without a wake stream, whose lease never expires in a test.
fn config(subscription: &Subscription, from: &str) -> Value {
    let pattern = subscription.stream("*");
    json!({"type": "pull-wake", "pattern": pattern, "lease_ttl_ms": 600_000, "from": from})
}

async fn subscribe(address: SocketAddr) -> Subscription {
    let subscription = Subscription::fresh(address);
    subscription.put(config(&subscription, "empty")).await.expect(201);
    subscription
}

fn stream(subscription: &Subscription, name: &str, content_type: &str) -> Stream {
    Stream::at(subscription.address, format!("{MOUNT}/{}", subscription.stream(name)), content_type)
}

#[tokio::test]
async fn a_creation_delivers_skips_or_refuses_existing_data() {
    let server = Shared::with(LONG_TIMEOUTS);
    for (from, grants) in [("-1", 1), ("now", 0)] {
        let subscription = Subscription::fresh(server.address());
        subscription.append("a").await;
        let refused = subscription.put(config(&subscription, "empty")).await;
        let detail = body(&refused.expect_problem(409, "from_required"))["detail"].to_string();
        assert!(detail.contains("-1") && detail.contains("now"), "{detail}");
        subscription.put(config(&subscription, "0")).await.expect_problem(400, "invalid_request");

        let created = subscription.put(config(&subscription, from)).await.expect(201);
        assert!(created.header("stream-extensions").unwrap().contains("holds"));
        for other in ["-1", "now", "empty"] {
            subscription.put(config(&subscription, other)).await.expect(200);
        }
        let response = Holder::new(&subscription, "w").work(json!({})).await;
        assert_eq!(response["granted"].as_array().unwrap().len(), grants);
    }
}

#[tokio::test]
async fn omitted_members_do_not_conflict_with_an_existing_subscription() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = Subscription::pull_wake(server.address(), 5_000).await;
    for (more, status) in [
        (json!({"lease_ttl_ms": 5_000}), 200),
        (json!({"from": "empty"}), 200),
        (json!({}), 409),
        (json!({"from": "empty", "lease_ttl_ms": 6_000}), 409),
        (json!({"from": "empty", "wake_stream": "other"}), 409),
    ] {
        let mut config = more;
        config["type"] = json!("pull-wake");
        config["pattern"] = json!(subscription.stream("*"));
        subscription.put(config).await.expect(status);
    }
}

#[tokio::test]
async fn workers_hold_different_streams_and_a_lost_response_is_repeated() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    let [mut one, mut two] = ["one", "two"].map(|name| Holder::new(&subscription, name));
    let tail = subscription.append("slow").await;
    let lost = body(&one.send(json!({})).await.expect(200));
    let slow = one.next(json!({})).await;
    assert_eq!(lost["granted"], json!([slow]));
    assert_eq!(
        body(&subscription.claim("old").await.expect(409))["error"]["current_holder"],
        "one"
    );

    subscription.append("slow").await;
    let (fast, end) = tokio::join!(two.next(json!({"capacity": 9})), subscription.append("fast"));
    assert_eq!(fast["stream"], subscription.stream("fast"));
    two.finish(&fast, &end).await;
    one.finish(&slow, &tail).await;
    let next = two.next(json!({})).await;
    assert_eq!((&next["offset"], &next["producer"]), (&json!(&*tail), &slow["producer"]));
    assert_ne!(fast["producer"], slow["producer"]);
}

#[tokio::test]
async fn a_returned_stream_loses_its_place_only_if_its_handler_had_begun() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    subscription.append("a").await;
    subscription.append("b").await;
    let mut worker = Holder::new(&subscription, "w");
    let mut hold = worker.next(json!({"capacity": 1})).await;
    for (begun, next) in [(json!(null), "a"), (json!(false), "a"), (json!(true), "b")] {
        let results = json!([{"fence": hold["fence"], "begun": begun}]);
        hold = worker.next(json!({"capacity": 1, "results": results})).await;
        assert_eq!(hold["stream"], subscription.stream(next));
        assert_eq!(hold["attempt"], 1);
    }
}

#[tokio::test]
async fn a_subscription_without_a_wake_stream_can_be_claimed() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    subscription.claim("old").await.expect_problem(409, "no_pending_work");
    subscription.append("a").await;
    subscription.claim("old").await.expect(200);
}

#[tokio::test]
async fn a_batch_is_what_a_read_returns_or_is_omitted() {
    let server = Shared::with(LONG_TIMEOUTS);
    let change = r#"[{"type":"t","key":"k","value":1,"headers":{"operation":"insert"}}]"#;
    for (content_type, data, page_size, has_batch) in [
        (JSON, br#"[12345678901234567890,"b"]"#.to_vec(), 1, true),
        (JSON, change.into(), 1_000, true),
        ("text/plain", "é\n\0".into(), 1_000, true),
        ("application/octet-stream", vec![0xff], 1_000, false),
        ("text/plain", vec![b'x'; 100_000], 1, false),
    ] {
        let subscription = subscribe(server.address()).await;
        let input = stream(&subscription, "a", content_type);
        input.send(&input.put().body(data).closing()).await.expect(201);
        let mut worker = Holder::new(&subscription, "w");
        // A busy server omits any batch, and a repeated grant can have it.
        eventually("the batch", async || {
            let hold = worker.next(json!({"page_size": page_size, "after": 0})).await;
            let offset = hold["offset"].as_str().unwrap();
            let read = input.read(&format!("offset={offset}&page-size={page_size}")).await;
            let Some(batch) = hold.get("batch") else { return !has_batch };
            let expected = json!({
                "content_type": content_type,
                "next_offset": &*read.next_offset(),
                "up_to_date": read.up_to_date(),
                "closed": read.closed(),
                "body": read.text(),
            });
            assert_eq!((batch, has_batch), (&expected, true));
            true
        })
        .await;
    }
}

#[tokio::test]
async fn an_open_request_ends_with_its_successor_or_with_the_subscription() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    let mut worker = Holder::new(&subscription, "w");
    worker.work(json!({})).await;
    let wait = json!({"wait": true});
    let first = in_background(server.address(), worker.request(wait.clone())).await;
    let second = in_background(server.address(), worker.request(wait)).await;
    let replaced = answer(first).await;
    assert!(replaced.status == 204 || replaced.code() == "stale_request", "{replaced:?}");
    worker.send(json!({"seq": 1})).await.expect_problem(409, "stale_request");
    subscription.send(&Request::new("DELETE", &subscription.path)).await.expect(204);
    answer(second).await.expect_problem(404, "subscription_not_found");
}

#[tokio::test]
async fn a_closed_request_receives_no_grant() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    let mut gone = Holder::new(&subscription, "gone");
    gone.work(json!({})).await;
    let mut connection = Connection::open(server.address()).await;
    connection.write(&gone.request(json!({"wait": true})).encode()).await;
    let is_open = async || gone.send(json!({"seq": 1, "capacity": 0})).await.status == 409;
    eventually("the request is open", is_open).await;
    drop(connection);
    // Nothing shows when the server has noticed.
    tokio::time::sleep(Duration::from_secs(2)).await;
    subscription.append("a").await;
    assert_eq!(Holder::new(&subscription, "next").next(json!({})).await["attempt"], 1);
}

#[tokio::test]
async fn a_worker_is_told_of_pending_data_that_was_deleted_or_has_expired() {
    let server = Shared::with(LONG_TIMEOUTS);
    // While a wake lasts, this subscription takes the changes of a stream all at once.
    let subscription = Subscription::pull_wake(server.address(), 600_000).await;
    let expiring = stream(&subscription, "expires", JSON);
    let created = expiring.send(&expiring.put().header("Stream-TTL", "1").body("1")).await;
    let expired = created.expect(201).next_offset();
    let deleted = subscription.append("again").await;
    stream(&subscription, "again", JSON).delete().await.expect(204);
    subscription.append("again").await;
    eventually("the expiry", async || subscription.cursor("expires").await.is_none()).await;

    let mut worker = Holder::new(&subscription, "w");
    for (name, end) in [("expires", expired), ("again", deleted)] {
        let notice = worker.next(json!({"page_size": 1})).await;
        assert_eq!(notice["stream"], subscription.stream(name));
        assert_eq!((&notice["removed"], notice.get("batch")), (&json!(&*end), None));
        worker.finish(&notice, &end).await;
    }
    assert_eq!(worker.next(json!({})).await.get("removed"), None);
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    let offset = "0000000000000000_0000000000000001";
    for members in [
        json!({"worker": ""}),
        json!({"seq": -1}),
        json!({"capacity": null}),
        json!({"after": 1u64 << 53}),
        json!({"lease_ms": 999}),
        json!({"retry_pause_ms": 86_400_001}),
        json!({"page_size": 0}),
        json!({"lease": 5_000}),
        json!({"results": [{"fence": 1, "offset": "now"}]}),
        json!({"results": [{"fence": 1, "offset": offset, "error": "both"}]}),
        json!({"results": vec![json!({"fence": 1}); 1_001]}),
    ] {
        let refused = Holder::new(&subscription, "w").send(members).await;
        refused.expect_problem(400, "invalid_request");
    }
    let half_emoji =
        r#"{"worker":"w","seq":1,"capacity":1,"results":[{"fence":1,"error":"\ud83d"}]}"#;
    let request = Request::new("POST", format!("{}/work", subscription.path)).body(half_emoji);
    subscription.send(&request).await.expect(200);
}

#[tokio::test]
async fn holds_and_attempts_survive_a_kill_and_a_shutdown_does_not_wait_for_workers() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Server::start(&["--data-dir", dir.path().to_str().unwrap()]).unwrap();
    let server = start();
    let subscription = subscribe(server.address()).await;
    subscription.append("a").await;
    let mut worker = Holder::new(&subscription, "w");
    let failed = json!([{"fence": worker.next(json!({})).await["fence"], "error": "a secret"}]);
    let hold = worker.next(json!({"results": failed, "retry_pause_ms": 1})).await;
    assert_eq!(hold["attempt"], 2);
    assert!(!server.log().contains("a secret"));
    server.kill().unwrap();

    let server = start();
    worker.subscription.address = server.address();
    let other = Holder::new(&worker.subscription, "other").work(json!({})).await;
    assert_eq!(other["held"], json!([]));
    assert_eq!(worker.work(json!({"after": 0})).await["granted"], json!([hold]));
    let open = in_background(server.address(), worker.request(json!({"wait": true}))).await;
    assert!(
        tokio::task::spawn_blocking(|| server.terminate(DEADLINE))
            .await
            .unwrap()
            .unwrap()
            .success()
    );
    assert!([204, 503].contains(&answer(open).await.status));
}
