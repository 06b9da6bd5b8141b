//! GET at the mount: the names of the streams, page by page.

use serde_json::{Value, json};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Request, Response, Stream};
use streamkeeper_testkit_http::{InProcess, Setup};

async fn list(server: &InProcess, query: &str) -> Response {
    let stream = Stream::at(server.address, MOUNT, "text/plain");
    stream.send(&Request::new("GET", format!("{MOUNT}{query}"))).await
}

fn body(response: &Response) -> Value {
    serde_json::from_slice(&response.body).unwrap()
}

async fn create(server: &InProcess, names: &[&str]) {
    for name in names {
        let stream = Stream::at(server.address, format!("{MOUNT}/{name}"), "text/plain");
        stream.send(&stream.put()).await.expect(201);
    }
}

#[tokio::test]
async fn streams_are_listed_in_order_page_by_page() {
    let server = Setup::default().start().await;
    create(&server, &["chat/2", "chat/1", "orders", "chat%20x", "%C3%A9t%C3%A9"]).await;
    let all = list(&server, "").await.expect(200).expect_browser_headers();
    assert_eq!(all.header("content-type"), Some("application/json"));
    assert_eq!(all.header("cache-control"), Some("no-store"));
    let names =
        |names: &[&str]| -> Value { names.iter().map(|name| json!({ "name": name })).collect() };
    let sorted = ["chat x", "chat/1", "chat/2", "orders", "été"];
    assert_eq!(body(&all), json!({ "streams": names(&sorted) }));

    let mut found = Vec::new();
    let mut after = String::new();
    loop {
        let page = list(&server, &format!("?limit=2&after={after}")).await.expect(200);
        let page = body(&page);
        found.extend(page["streams"].as_array().unwrap().clone());
        let Some(next) = page["next"].as_str() else { break };
        after = next.replace(' ', "%20").replace('é', "%C3%A9");
    }
    assert_eq!(Value::from(found), names(&sorted));
    let chats = list(&server, "?prefix=chat%2F").await.expect(200);
    assert_eq!(body(&chats)["streams"], names(&["chat/1", "chat/2"]));
    let none = list(&server, "?prefix=nothing").await.expect(200);
    assert_eq!(body(&none), json!({ "streams": [] }));
}

#[tokio::test]
async fn only_what_can_be_read_is_listed() {
    let server = Setup::default().start().await;
    create(&server, &["kept", "deleted", "source"]).await;
    let fork = Stream::at(server.address, format!("{MOUNT}/fork"), "text/plain");
    let source = Stream::at(server.address, format!("{MOUNT}/source"), "text/plain");
    fork.send(&fork.put_fork(&source)).await.expect(201);
    source.delete().await.expect(204);
    Stream::at(server.address, format!("{MOUNT}/deleted"), "").delete().await.expect(204);
    let expired = Stream::at(server.address, format!("{MOUNT}/expired"), "text/plain");
    expired.send(&expired.put().header("Stream-TTL", "0")).await.expect(201);
    let listed = body(&list(&server, "").await);
    assert_eq!(listed["streams"], json!([{ "name": "fork" }, { "name": "kept" }]));
}

#[tokio::test]
async fn a_malformed_listing_is_refused() {
    let server = Setup::default().start().await;
    for (query, code) in [
        ("?limit=0", "invalid_limit"),
        ("?limit=1001", "invalid_limit"),
        ("?limit=-1", "invalid_limit"),
        ("?limit=ten", "invalid_limit"),
        ("?limit=1&limit=2", "repeated_parameter"),
        ("?after=a%00", "invalid_stream_name"),
    ] {
        list(&server, query).await.expect_problem(400, code);
    }
}

#[tokio::test]
async fn a_listing_may_be_turned_off() {
    let mut setup = Setup::default();
    setup.options.listing = false;
    let server = setup.start().await;
    create(&server, &["a"]).await;
    list(&server, "").await.expect_problem(404, "stream_name_missing");
    let stream = Stream::at(server.address, format!("{MOUNT}/a"), "text/plain");
    let extensions = stream.head().await;
    assert!(!extensions.header("stream-extensions").unwrap().contains("listing"));
}
