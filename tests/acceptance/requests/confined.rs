//! `--confined`, for a proxy that checks access by path.

use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Request, Stream};

#[tokio::test]
async fn no_request_reaches_a_stream_outside_of_its_path() {
    let server = start(&["--confined"]);
    let secret = Stream::create(server.address(), "text/plain").await;
    secret.append("secret").await;
    let request = |method, target: &str| Request::new(method, format!("{MOUNT}/{target}"));
    for request in [
        request("PUT", "bob/copy").header("Stream-Forked-From", &secret.path),
        request("GET", ""),
        request("GET", "bob/?list=true"),
        request("GET", "?live=sse&offset=-1&stream=a"),
        request("PATCH", "?all=true").header("Stream-Erase", "deleted"),
        request("PATCH", "bob/").header("Stream-Erase", "deleted-below"),
        request("POST", "__ds/batch").header("Content-Type", "application/json").body("{}"),
        request("GET", "__ds/subscriptions"),
    ] {
        let refused = secret.send(&request).await.expect_problem(403, "confined_to_path");
        assert!(refused.text().contains("--confined"), "{refused:?}");
    }
    let home = secret.send(&Request::new("GET", "/").header("Accept", "text/html")).await;
    assert!(!home.text().contains(&secret.path[MOUNT.len() + 1..]), "the start page lists names");
    assert_eq!(secret.text().await, "secret");
}
