//! A DELETE that seems to ask for less than the whole is refused.

use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::{MOUNT, fresh_name};
use streamkeeper_testkit::{Request, Stream};

#[tokio::test]
async fn a_delete_refuses_what_would_limit_it() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let subscription = format!("{MOUNT}/__ds/subscriptions/{}", fresh_name().replace('/', "-"));
    let config = r#"{"type":"pull-wake","pattern":"no-such-folder/*","wake_stream":"no-wakes"}"#;
    stream.send(&Request::new("PUT", &subscription).body(config)).await.expect(201);
    for path in [&subscription, &stream.path] {
        let delete = |query: &str| Request::new("DELETE", format!("{path}?{query}"));
        for (name, value) in [
            ("Stream-Erase", "message:1"),
            ("Stream-Earliest-Offset", "now-1"),
            ("Stream-Retention-Max-Age", "60"),
            ("Stream-TTL", "60"),
            ("Stream-Seq", "1"),
        ] {
            let refused = stream.send(&delete("").header(name, value)).await;
            refused.expect_problem(400, "unsupported_header");
        }
        for query in ["dry-run=true", "dryRun=1", "offset=now-1", "limit=1", "keep=5", "filter=a"] {
            stream.send(&delete(query)).await.expect_problem(400, "unknown_parameter");
        }
        stream.send(&Request::new("GET", path)).await.expect(200);

        // The official client sends the parameters and headers of its application with each request.
        let own = delete("token=1&tenant=acme").header("Stream-Auth-Type", "jwt");
        stream.send(&own).await.expect(204);
        stream.send(&Request::new("GET", path)).await.expect(404);
    }
}
