//! GET of all subscriptions: their ids, page by page.

use serde_json::{Value, json};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Request, Response, Server, Subscription};
use streamkeeper_testkit_http::{InProcess, Setup};

async fn list(server: &InProcess, query: &str) -> Response {
    let any = Subscription::fresh(server.address);
    any.send(&Request::new("GET", format!("{MOUNT}/__ds/subscriptions{query}"))).await
}

async fn create(server: &InProcess, ids: &[&str]) {
    for id in ids {
        let path = format!("{MOUNT}/__ds/subscriptions/{id}");
        let subscription = Subscription { path, ..Subscription::fresh(server.address) };
        let config = json!({"type": "pull-wake", "pattern": "a/*", "wake_stream": "wakes"});
        subscription.put(config).await.expect(201);
    }
}

fn ids(page: &Value) -> Vec<&str> {
    let listed = page["subscriptions"].as_array().unwrap();
    listed.iter().map(|entry| entry["id"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn subscriptions_are_listed_in_order_page_by_page() {
    let server = Setup::default().start().await;
    assert_eq!(body(&list(&server, "").await.expect(200)), json!({ "subscriptions": [] }));
    create(&server, &["mail-2", "mail-1", "search", "mail%20x", "%C3%A9t%C3%A9"]).await;
    let all = list(&server, "").await.expect(200).expect_browser_headers();
    assert_eq!(all.header("content-type"), Some("application/json"));
    assert_eq!(all.header("cache-control"), Some("no-store"));
    let all = body(&all);
    let sorted = ["mail x", "mail-1", "mail-2", "search", "été"];
    assert_eq!(ids(&all), sorted);
    let backlog = json!({
        "streams": 0, "bytes": 0, "running": 0, "failing": 0, "workers": 0, "oldest_ms": 0,
        "runnable": 0, "full": false,
    });
    let first = json!({
        "id": "mail x", "type": "pull-wake", "pattern": "a/*", "status": "active", "backlog": backlog,
    });
    assert_eq!((&all["subscriptions"][0], all.get("next")), (&first, None));

    let mut found = Vec::new();
    let mut after = String::new();
    loop {
        let page = body(&list(&server, &format!("?limit=2&after={after}")).await.expect(200));
        found.extend(ids(&page).into_iter().map(str::to_owned));
        let Some(next) = page["next"].as_str() else { break };
        assert_eq!(ids(&page).len(), 2);
        after = next.replace(' ', "%20");
    }
    assert_eq!(found, sorted);
    let mail = body(&list(&server, "?prefix=mail-&limit=2").await.expect(200));
    assert_eq!((ids(&mail), mail.get("next")), (vec!["mail-1", "mail-2"], None));
}

#[tokio::test]
async fn deleted_subscriptions_are_not_listed() {
    let server = Setup::default().start().await;
    create(&server, &["kept", "deleted"]).await;
    let delete = Request::new("DELETE", format!("{MOUNT}/__ds/subscriptions/deleted"));
    Subscription::fresh(server.address).send(&delete).await.expect(204);
    assert_eq!(ids(&body(&list(&server, "").await)), ["kept"]);
}

#[tokio::test]
async fn a_malformed_listing_of_subscriptions_is_refused() {
    let server = Setup::default().start().await;
    for (query, code) in [
        ("?limit=0", "invalid_limit"),
        ("?limit=1001", "invalid_limit"),
        ("?after=a&after=b", "repeated_parameter"),
        ("?after=a%2Fb", "invalid_request"),
    ] {
        list(&server, query).await.expect_problem(400, code);
    }
}

#[tokio::test]
async fn the_listing_of_subscriptions_may_be_turned_off() {
    let mut setup = Setup::default();
    setup.options.listing = false;
    let server = setup.start().await;
    list(&server, "").await.expect_problem(404, "reserved_name");
}

#[tokio::test]
async fn other_methods_of_the_listing_stay_reserved() {
    let server = Setup::default().start().await;
    for method in ["PUT", "POST", "DELETE"] {
        let request = Request::new(method, format!("{MOUNT}/__ds/subscriptions")).body("{}");
        let refused = Subscription::fresh(server.address).send(&request).await;
        refused.expect_problem(404, "reserved_name");
    }
}

#[tokio::test]
async fn without_listing_a_subscription_reveals_no_names() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap()];
    let server = Server::start(&flags).unwrap();
    let earlier = Subscription::pull_wake(server.address(), 60_000).await;
    earlier.append("unguessable").await;
    server.kill().unwrap();

    let server = Server::start(&[&flags[..], &["--no-listing"]].concat()).unwrap();
    let earlier = Subscription { address: server.address(), ..earlier };
    let new = Subscription::fresh(server.address());
    let mut config = json!({"type": "pull-wake", "wake_stream": earlier.wake_stream()});
    config["pattern"] = "**".into();
    for refused in [
        new.put(config.clone()).await,
        earlier.send(&Request::new("GET", &earlier.path)).await,
        earlier.claim("worker").await,
    ] {
        refused.expect_problem(403, "pattern_not_allowed");
    }
    earlier.send(&Request::new("DELETE", &earlier.path)).await.expect(204);

    config["pattern"] = new.stream("first").into();
    config["streams"] = json!([new.stream("second")]);
    new.put(config).await.expect(201);
    new.append("second").await;
    assert!(new.claim("worker").await.expect(200).text().contains("second"));
}
