//! What operators see of pending work, and how they retry, skip and delete.

use std::net::SocketAddr;

use serde_json::{Value, json};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{DEADLINE, Holder, Receiver, Request, Response, Subscription, until};

/// A lease and a pause that never end in a test.
const LONG: u64 = 600_000;

async fn subscribe(address: SocketAddr) -> Subscription {
    Subscription::pull_wake(address, LONG).await
}

async fn ask(subscription: &Subscription, method: &str, rest: &str) -> Response {
    subscription.send(&Request::new(method, format!("{}{rest}", subscription.path))).await
}

/// Waits until a member of the summary has a value, and returns the first page.
async fn backlog_with(subscription: &Subscription, member: &str, value: u64) -> Value {
    until(DEADLINE, member, async || {
        let page = body(&ask(subscription, "GET", "/backlog").await.expect(200));
        (page["backlog"][member] == value).then_some(page)
    })
    .await
}

fn seek(pending: &Value, to: &Value) -> Value {
    json!({"stream": pending["path"], "from": pending["acked_offset"], "to": to})
}

#[tokio::test]
async fn the_description_the_list_and_the_backlog_have_the_same_summary() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    let none = json!({
        "streams": 0, "bytes": 0, "running": 0, "failing": 0, "workers": 0, "oldest_ms": 0,
        "runnable": 0, "full": false,
    });
    let empty = ask(&subscription, "GET", "/backlog").await.expect(200);
    assert_eq!(empty.header("cache-control"), Some("no-store"));
    assert_eq!(body(&empty), json!({"backlog": none, "streams": []}));

    for stream in ["a", "b", "c"] {
        subscription.append(stream).await;
    }
    let page = backlog_with(&subscription, "streams", 3).await;
    let list =
        Request::new("GET", format!("{MOUNT}/__ds/subscriptions?prefix={}", subscription.id));
    let listed = body(&subscription.send(&list).await.expect(200))["subscriptions"][0].take();
    for other in [subscription.get().await, listed] {
        assert_eq!(other["backlog"]["streams"], 3);
        assert_eq!(other["backlog"]["bytes"], page["backlog"]["bytes"]);
    }

    let first = body(&ask(&subscription, "GET", "/backlog?limit=2").await.expect(200));
    let after = format!("/backlog?after={}", first["next"].as_str().unwrap());
    let one = format!("/backlog?stream={}", subscription.stream("c"));
    for rest in [after, one] {
        let last = body(&ask(&subscription, "GET", &rest).await.expect(200));
        assert_eq!(last["streams"][0]["path"], subscription.stream("c"));
        assert_eq!((last["streams"].as_array().unwrap().len(), last.get("next")), (1, None));
    }
}

#[tokio::test]
async fn a_skip_passes_over_one_failing_message_once_and_removes_nothing() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    let second = subscription.append("a").await;
    subscription.append("a").await;
    let mut worker = Holder::new(&subscription, "w");
    let hold = worker.next(json!({"page_size": 1})).await;
    let failed = json!([{"fence": hold["fence"], "error": "<no>"}]);
    worker.work(json!({"results": failed, "retry_pause_ms": LONG, "page_size": 1})).await;
    let pending = backlog_with(&subscription, "failing", 1).await["streams"][0].take();
    assert_eq!((&pending["failures"], &pending["error"]), (&json!(1), &json!("<no>")));
    assert!(pending["retry_in_ms"].as_u64().unwrap() > LONG / 2, "{pending}");

    let skip = seek(&pending, &json!(&*second));
    subscription.post("seek", "", skip.clone()).await.expect(204);
    subscription.post("seek", "", skip).await.expect_problem(409, "cursor_moved");
    let hold = worker.next(json!({})).await;
    assert_eq!((&hold["offset"], &hold["attempt"]), (&json!(&*second), &json!(1)));
    let next = json!({"stream": pending["path"], "from": &*second, "to": pending["tail_offset"]});
    subscription.post("seek", "", next).await.expect_problem(409, "force_required");
    let read = Request::new("GET", format!("{MOUNT}/{}", subscription.stream("a")));
    assert_eq!(body(&subscription.send(&read).await).as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_deferred_stream_is_listed_with_its_time_until_a_retry() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    subscription.append("a").await;
    let mut worker = Holder::new(&subscription, "w");
    assert_eq!(worker.work(json!({"capacity": 0})).await.get("idle"), None);
    let hold = worker.next(json!({})).await;
    let later = |pause: u64| json!({"results": [{"fence": hold["fence"], "pause_ms": pause}]});
    worker.send(later(86_400_001)).await.expect_problem(400, "invalid_request");
    let response = worker.work(later(LONG)).await;
    assert_eq!((&response["held"], &response["idle"]), (&json!([]), &json!(true)));

    let mut page = backlog_with(&subscription, "streams", 1).await;
    for member in ["runnable", "failing", "oldest_ms"] {
        assert_eq!(page["backlog"][member], 0, "{member}");
    }
    let pending = page["streams"][0].take();
    assert_eq!(pending["deferred"], true);
    assert!(pending["retry_in_ms"].as_u64().unwrap() > LONG / 2, "{pending}");
    subscription.post("seek", "", seek(&pending, &pending["acked_offset"])).await.expect(204);
    assert_eq!(worker.next(json!({})).await["attempt"], 1);
}

#[tokio::test]
async fn a_retry_takes_a_stream_from_its_hanging_worker() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    subscription.append("a").await;
    let mut worker = Holder::new(&subscription, "hangs");
    let hold = worker.next(json!({})).await;
    let pending = backlog_with(&subscription, "running", 1).await["streams"][0].take();
    assert_eq!((&pending["running"], &pending["worker"]), (&json!(true), &json!("hangs")));

    subscription.post("seek", "", seek(&pending, &pending["acked_offset"])).await.expect(204);
    assert_eq!(worker.work(json!({"capacity": 0})).await["held"], json!([]));
    assert_eq!(Holder::new(&subscription, "other").next(json!({})).await["offset"], hold["offset"]);
}

#[tokio::test]
async fn a_webhook_shows_its_status_but_not_why_it_was_unreachable() {
    let server = Shared::with(&["--webhook-allow-localhost"]);
    let mut receiver = Receiver::answering(500, "").await;
    let subscription = Subscription::webhook(server.address(), &receiver.url(), LONG).await;
    subscription.append("a").await;
    let pending = backlog_with(&subscription, "failing", 1).await["streams"][0].take();
    assert!(pending["error"].as_str().unwrap().contains("500"), "{pending}");

    receiver.answer_raw("not HTTP\r\n\r\n");
    let generation = receiver.wake().await.body["generation"].take();
    subscription.post("seek", "", seek(&pending, &pending["acked_offset"])).await.expect(204);
    while receiver.wake().await.body["generation"] == generation {}
    let pending = backlog_with(&subscription, "failing", 1).await["streams"][0].take();
    assert!(pending["error"].as_str().unwrap().contains("the server's log"), "{pending}");

    let mut skip = seek(&pending, &pending["tail_offset"]);
    subscription.post("seek", "", skip.clone()).await.expect_problem(409, "force_required");
    skip["force"] = true.into();
    subscription.post("seek", "", skip).await.expect(204);
    backlog_with(&subscription, "streams", 0).await;
}

#[tokio::test]
async fn only_a_deletion_that_keeps_pending_work_refuses_it_and_living_workers() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    let tail = subscription.append("a").await;
    ask(&subscription, "DELETE", "?keep=pending").await.expect_problem(409, "pending_work");
    for misspelt in ["?keep=pendin", "?keep", "?kep=pending"] {
        ask(&subscription, "DELETE", misspelt).await.expect_problem(400, "unknown_parameter");
    }
    let mut worker = Holder::new(&subscription, "w");
    let hold = worker.next(json!({})).await;
    worker.finish(&hold, &tail).await;
    worker.work(json!({})).await;
    ask(&subscription, "DELETE", "?keep=pending").await.expect_problem(409, "living_workers");
    worker.work(json!({"capacity": 0})).await;
    for _ in 0..2 {
        ask(&subscription, "DELETE", "?keep=pending").await.expect(204);
    }
    ask(&subscription, "GET", "/backlog").await.expect_problem(404, "subscription_not_found");

    let forced = subscribe(server.address()).await;
    forced.append("a").await;
    ask(&forced, "DELETE", "").await.expect(204);
}

#[tokio::test]
async fn malformed_requests_are_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = subscribe(server.address()).await;
    for (query, code) in [
        ("limit=0", "invalid_limit"),
        ("after=a", "invalid_request"),
        ("stream=", "invalid_request"),
        ("stream=a&stream=b", "repeated_parameter"),
        ("where=a=1", "invalid_where"),
    ] {
        ask(&subscription, "GET", &format!("/backlog?{query}")).await.expect_problem(400, code);
    }
    subscription.append("a").await;
    let pending = backlog_with(&subscription, "streams", 1).await["streams"][0].take();
    for (member, value, status, code) in [
        ("to", json!(null), 400, "invalid_request"),
        ("to", json!("now"), 400, "invalid_request"),
        ("from", json!(0), 400, "invalid_request"),
        ("forced", json!(true), 400, "invalid_request"),
        ("force", json!("yes"), 400, "invalid_request"),
        ("to", json!("0000000000000000_0000000000000099"), 409, "invalid_offset"),
        ("stream", json!("unlinked"), 409, "no_pending_work"),
    ] {
        let mut request = seek(&pending, &pending["tail_offset"]);
        request[member] = value;
        subscription.post("seek", "", request).await.expect_problem(status, code);
    }
}
