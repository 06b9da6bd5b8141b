//! Nodes that send clients to each other with `--cluster-redirect`.

use std::process::Command;

use streamkeeper_testkit::{Connection, Request, Stream, binary};

use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS};

/// Accesses the same stream through another node.
fn by(node: &Node, stream: &Stream) -> Stream {
    Stream::at(node.address(), stream.path.clone(), &stream.content_type)
}

/// Clients drop their credentials when they are sent to another origin, so such requests are
/// answered where they arrive.
#[tokio::test(flavor = "multi_thread")]
async fn only_requests_without_credentials_are_redirected() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys.json").display().to_string();
    let mut create = Command::new(binary::path().unwrap());
    let created = create.args(["key", "create", "--keys", &keys, "--grant", "*:*"]).output();
    let secret = String::from_utf8(created.unwrap().stdout).unwrap().trim().to_owned();
    let bearer = format!("Bearer {secret}");
    let access = ["--cluster-redirect", "--keys", &keys, "--anonymous", "read:*"];
    let open = [&access[..], &["--cors-origin", "*"]].concat();
    let [first, second] =
        [("n1", &open[..]), ("n2", &access)].map(|(name, flags)| cluster.node_with(name, flags));
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let far = second.fresh("a", "text/plain").await;
    let near = first.fresh("b", "text/plain").await;

    let here = by(&first, &far);
    here.send(&here.put().header("Authorization", &bearer)).await.expect(201);
    here.send(&here.post("x").header("Authorization", &bearer)).await.expect(204);
    let cookie = format!("a=b; streamkeeper_token={secret}");
    let read = here.send(&here.get("offset=-1").header("Cookie", cookie)).await.expect(200);
    assert_eq!(read.text(), "x");

    let page = here.get("offset=-1").header("Origin", "https://app.example");
    let redirected = here.send(&page).await.expect(307);
    let location = format!("{}{}?offset=-1", second.server.url(), far.path);
    assert_eq!(redirected.header("location"), Some(location.as_str()));
    assert_eq!(redirected.header("access-control-allow-origin"), Some("*"));
    assert!(redirected.body.is_empty());
    here.send(&here.get("offset=-1")).await.expect(307);
    assert_eq!(far.read("offset=-1").await.expect(200).text(), "x");

    // After a redirect the request's origin would be `null`, which this node rejects.
    near.send(&near.put().header("Authorization", &bearer)).await.expect(201);
    let there = by(&second, &near);
    let of_page = there.get("offset=-1").header("Origin", "http://localhost:3000");
    there.send(&of_page).await.expect(200);
    there.send(&there.get("offset=-1")).await.expect(307);
    far.send(&Request::new("DELETE", &far.path)).await.expect(401);
}

#[tokio::test(flavor = "multi_thread")]
async fn live_appends_and_web_pages_are_forwarded_to_the_owner() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second] = ["n1", "n2"].map(|name| cluster.node_with(name, &["--cluster-redirect"]));
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let far = second.fresh("a", "text/plain").await;
    let here = by(&first, &far);
    for (request, status) in [(here.put(), 201), (here.post(""), 204)] {
        here.send(&request).await.expect(307);
        let live = request.header("Stream-Append", "live");
        let mut connection = Connection::open(here.address).await;
        connection.write(&live.encode_chunked(&[b"one\n", b"two\n"])).await;
        connection.response(live.method()).await.expect(status);
    }
    assert_eq!(far.text().await, "one\ntwo\n".repeat(2));

    let path = far.path.replace("/v1/stream", "/streams");
    let page = |path: &str| Request::new("GET", path).header("Accept", "text/html");
    let tail = far.tail().await.to_string();
    for node in [&here, &far] {
        assert!(node.send(&page(&path)).await.expect(200).text().contains(&tail));
        assert!(
            node.send(&page("/streams/none")).await.expect(404).text().contains("No such stream")
        );
        let home = node.send(&page("/")).await.expect(200).text();
        assert!(!home.contains(&path["/streams/".len()..]), "one node does not know all streams");
    }
    let data = far.send(&Request::new("GET", &path)).await.expect(200);
    assert!(data.header("vary").unwrap().contains("Accept"), "a cache must keep it from browsers");
}
