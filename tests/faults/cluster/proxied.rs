//! Nodes without credentials refuse the clients of a proxy, but not each other.

use streamkeeper_testkit::proxy::Proxy;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, Request};

use crate::cluster::kit::{Cluster, LONG_LEASE, settle};

/// Forwarding would hide both signs from the owner.
#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_refuses_a_request_that_shows_a_proxy() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [entry, owner] = cluster.nodes_with(&[]).await;
    let stream = owner.create("private").await;
    let hop_by_hop = "HTTP/1.1\r\nConnection: X-Forwarded-For\r\nX-Forwarded-For: client.example";
    for path in [stream.path.clone(), stream.path.replace(MOUNT, "/streams")] {
        for (rest, status) in [("HTTP/1.0", 403), (hop_by_hop, 403), ("HTTP/1.1", 200)] {
            let head = format!("GET {path} {rest}\r\nHost: localhost\r\nAccept: text/html\r\n\r\n");
            let mut connection = Connection::open(entry.address()).await;
            connection.write(head.as_bytes()).await;
            assert_eq!(connection.response("GET").await.status, status, "{head}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_reach_each_other_through_a_proxy() {
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let front = rig::address();
    let entry = cluster.node("n1");
    let owner = cluster.node_with("n2", &["--advertise", &format!("http://{front}")]);
    let location =
        format!("proxy_pass {}; proxy_set_header X-Real-IP n1.example;", owner.server.url());
    let http = format!("server {{ listen {front}; location / {{ {location} }} }}");
    let _proxy = Proxy::nginx(&http, front).await;
    settle(&[&entry, &owner]).await;

    let stream = entry.through(&owner.create("far").await);
    stream.append("x").await;
    assert_eq!(stream.text().await, "x");
    let page = Request::new("GET", stream.path.replace(MOUNT, "/streams"));
    stream.send(&page.header("Accept", "text/html")).await.expect(200);
    let listing = Request::new("GET", format!("{MOUNT}/"));
    assert!(stream.send(&listing).await.expect(200).text().contains("far"));
    Connection::open(front).await.send(&listing).await.expect_problem(403, "proxy_not_allowed");
}
