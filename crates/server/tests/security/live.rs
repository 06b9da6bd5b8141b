//! Live reads end with the credential.

use std::time::Duration;

use crate::security::kit::{Keys, now, send, signed, start};

#[tokio::test]
async fn a_live_read_ends_when_its_credential_does_and_says_so() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start(keys, |_| {}).await;
    server.create(&root, "a").await;
    // Long enough to start the reads, and much shorter than the lifetime of a connection.
    let soon = now().plus(Duration::from_secs(2));
    let sse = signed(&root, "GET", "/v1/stream/a?offset=-1&live=sse", soon);
    let poll = signed(&root, "GET", "/v1/stream/a?offset=now&live=long-poll", soon);
    let (sse, poll) =
        tokio::join!(send(server.request("GET", &sse)), send(server.request("GET", &poll)));
    assert_eq!(poll.status(), 204);
    let events = sse.text().await.expect("the connection ends in order");
    assert!(events.contains("data:secret"), "{events}");
    assert!(
        events.ends_with("event: expired\ndata:{\"code\":\"credential_expired\"}\n\n"),
        "{events}"
    );
}
