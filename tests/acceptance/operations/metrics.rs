//! `/metrics` on the operators' listener: events are counted, and clients cannot add labels.

use std::collections::BTreeSet;

use streamkeeper_testkit::{Connection, Request, Server, Stream, binary, eventually, shared};

async fn scrape(address: &str) -> String {
    let mut connection = Connection::open(address.parse().unwrap()).await;
    let answer = connection.send(&Request::new("GET", "/metrics")).await.expect(200);
    assert_eq!(answer.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    answer.text()
}

/// Returns the address of a server's listener for operators.
pub(super) async fn operators_of(server: &Server) -> String {
    eventually("the address for operators is logged", async || server.log().contains("/observer/"))
        .await;
    let log = server.log();
    let admin = log.lines().find_map(|line| line.split("operators at http://").nth(1));
    admin.and_then(|rest| rest.split('/').next()).expect("the address of operators").to_owned()
}

/// Returns the value of a metric with these labels.
fn value(text: &str, metric: &str) -> f64 {
    let line = text.lines().find_map(|line| line.strip_prefix(metric)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {metric} in\n{text}")).parse().unwrap()
}

#[tokio::test]
async fn metrics_are_only_available_to_operators() {
    let server = shared::start(&["--admin-listen", "127.0.0.1:0"]);
    let clients = server.address();
    let admin = operators_of(&server).await;
    let stream = Stream::create(clients, "text/plain").await;
    for _ in 0..3 {
        stream.append("x").await;
    }
    stream.send(&stream.get("")).await.expect(200);
    stream.send(&Request::new("GET", "/v1/stream/missing")).await.expect(404);
    let text = scrape(&admin).await;
    let requests = |operation: &str, status: &str| {
        value(
            &text,
            &format!(
                "streamkeeper_requests_total{{operation=\"{operation}\",status=\"{status}\"}}"
            ),
        )
    };
    assert_eq!(requests("append", "2xx"), 3.0);
    assert_eq!(requests("read", "2xx"), 1.0);
    assert_eq!(requests("read", "4xx"), 1.0);
    let appended = "streamkeeper_request_duration_seconds_count{operation=\"append\"}";
    assert_eq!(value(&text, appended), 3.0);
    assert!(value(&text, "streamkeeper_received_bytes_total") > 100.0);
    assert_eq!(value(&text, "streamkeeper_streams_awake"), 1.0);
    assert_eq!(value(&text, "streamkeeper_storage_writable"), 1.0);

    // Names follow the conventions, each metric has its type, and no label contains text from a
    // client.
    let name = stream.path.strip_prefix("/v1/stream/").unwrap();
    assert!(!text.contains(name), "a stream is named in\n{text}");
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let names: BTreeSet<&str> = lines.map(|line| line.split(['{', ' ']).next().unwrap()).collect();
    for name in &names {
        assert!(name.starts_with("streamkeeper_"), "{name}");
        let base = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
        let declared = |name: &str| text.contains(&format!("# TYPE {name} "));
        assert!(declared(name) || base.is_some_and(declared), "{name} has no type");
        let is_counter = text.contains(&format!("# TYPE {name} counter"));
        assert_eq!(is_counter, name.ends_with("_total"), "{name}");
    }
    // The listener for clients does not serve the metrics.
    let mut connection = Connection::open(clients).await;
    connection.send(&Request::new("GET", "/metrics")).await.expect(404);
}

#[tokio::test]
async fn with_keys_metrics_need_the_permission_of_operators() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json").to_str().unwrap().to_owned();
    let key = |grant: &str| {
        let mut command = std::process::Command::new(binary::path().unwrap());
        let made = command.args(["key", "create", "--keys", &file, "--grant", grant]).output();
        format!("Bearer {}", String::from_utf8(made.unwrap().stdout).unwrap().trim())
    };
    let operator = key("admin:*");
    let client = key("*:*");
    let server = shared::start(&["--admin-listen", "127.0.0.1:0", "--keys", &file]);
    let admin = operators_of(&server).await;
    let mut connection = Connection::open(admin.parse().unwrap()).await;
    let metrics = Request::new("GET", "/metrics");
    let refused = connection.send(&metrics).await.expect(401);
    assert_eq!(refused.header("www-authenticate"), Some("Bearer"));
    let denied = metrics.clone().header("authorization", &client);
    let denied = connection.send(&denied).await.expect(403);
    let challenge = "Bearer error=\"insufficient_scope\"";
    assert_eq!(denied.header("www-authenticate"), Some(challenge));
    let shown = connection.send(&metrics.header("authorization", &operator)).await.expect(200);
    assert!(shown.text().contains("streamkeeper_auth_failures_total{reason=\"forbidden\"} 1"));
    connection.send(&Request::new("GET", "/readyz")).await.expect(200);
}

#[tokio::test]
async fn reads_from_the_cache_of_pages_are_counted() {
    let server = shared::start(&["--admin-listen", "127.0.0.1:0"]);
    let admin = operators_of(&server).await;
    // The last page is too small for the cache.
    for (size, hits) in [(100_000, 9.0), (40_000, 18.0), (30_000, 18.0)] {
        let stream = Stream::create(server.address(), "text/plain").await;
        stream.append("x".repeat(size)).await;
        for _ in 0..10 {
            assert_eq!(stream.bytes().await.len(), size);
        }
        // The page grows with its stream.
        for more in 1..=3 {
            stream.append("y").await;
            assert_eq!(stream.bytes().await.len(), size + more);
        }
        let text = scrape(&admin).await;
        assert_eq!(value(&text, "streamkeeper_page_cache_hits_total"), hits, "{size}");
    }
}
