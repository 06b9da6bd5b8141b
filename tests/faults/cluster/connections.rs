//! The rules for the connections of clients do not apply to nodes, which use the same port.

use std::process::Command;

use futures::future::join_all;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, Request, Response, Stream, binary, eventually};

use crate::cluster::kit::{Cluster, LONG_LEASE, Node, name_on, settle};
use crate::cluster::many_streams::follow;

/// Sends a live read. Returns its connection, or the refusal.
pub(super) async fn begin(
    mut connection: Connection,
    read: &Request,
) -> Result<Connection, Response> {
    connection.write(&read.encode()).await;
    let mut head = connection.head().await.expect("a response");
    if head.status == 200 {
        return Ok(connection);
    }
    connection.half_close().await;
    head.body = connection.until_end().await;
    Err(head)
}

pub(super) fn sse(stream: &Stream) -> Request {
    stream.get("live=sse&offset=-1")
}

/// Connects as a proxy does for a client.
async fn proxied(node: &Node, client: u8) -> Connection {
    let mut connection = Connection::open(node.address()).await;
    let header = format!("PROXY TCP4 127.0.0.{client} 127.0.0.1 40000 80\r\n");
    connection.write(header.as_bytes()).await;
    connection
}

/// Adds the headers of a node, without its signature.
fn as_if_forwarded(request: Request) -> Request {
    let signature = "0".repeat(64);
    request
        .header("Streamkeeper-Relayed", format!("1 - {signature}"))
        .header("Streamkeeper-Question", format!("{signature} {signature}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_nodes_are_exempt_from_the_proxy_header_and_the_limit_per_address() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let flags = ["--anonymous=*:*", "--proxy-protocol", "--max-connections-per-address=8"];
    let [entry, owner] = cluster.nodes_with(&flags).await;
    let stream = owner.fresh("shared", "text/plain").await;
    proxied(&owner, 2).await.send(&stream.put()).await.expect(201);
    let read = async |client| begin(proxied(&entry, client).await, &sse(&stream)).await.unwrap();
    let mut readers = join_all((10..110).map(read)).await;
    proxied(&entry, 3).await.send(&stream.post("x")).await.expect(204);

    // The first of these clients has the address of the nodes.
    for client in [1, 4] {
        let claim = as_if_forwarded(sse(&stream));
        let mut refusals = 0;
        for _ in 0..10 {
            match begin(proxied(&owner, client).await, &claim).await {
                Ok(reader) => readers.push(reader),
                Err(refusal) => {
                    assert!(
                        refusal.expect_problem(503, "too_many_connections").closes_connection()
                    );
                    refusals += 1;
                }
            }
        }
        assert!((2..10).contains(&refusals), "{refusals} refusals");
    }
    for request in [stream.post("y"), as_if_forwarded(stream.post("y"))] {
        let response = Connection::open(owner.address()).await.try_response_to(&request).await;
        assert!(response.is_none(), "{response:?}");
    }
    assert_eq!(proxied(&entry, 5).await.send(&stream.get("")).await.text(), "x");

    // A client that sends nothing cannot keep many connections either.
    let _silent = join_all((0..30).map(|_| proxied(&entry, 6))).await;
    let refusals = async || entry.metric("streamkeeper_connections_refused_total").await;
    eventually("the refusals", async || refusals().await == 30 - 8 - 16).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_connection_rate_limits_clients_but_not_nodes() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    // All clients of this test have one address, so only the owner has the limit.
    let entry = cluster.node("n1");
    let owner = cluster.node_with("n2", &["--max-connection-rate=1"]);
    entry.until_shards(&[("n1", 3), ("n2", 3)]).await;
    let name = name_on(entry.shards().await["n2"][0], "popular");
    let stream = Stream::at(entry.address(), format!("{MOUNT}/{name}"), "text/plain");
    stream.send(&stream.put()).await.expect(201);
    let read =
        async |node: &Node| begin(Connection::open(node.address()).await, &sse(&stream)).await;
    let forwarded = join_all((0..50).map(|_| read(&entry))).await;
    assert!(forwarded.iter().all(Result::is_ok), "{forwarded:?}");
    let direct = join_all((0..50).map(|_| read(&owner))).await;
    direct.into_iter().find_map(Result::err).unwrap().expect_problem(503, "too_many_connections");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_descriptors_refuses_clients_and_answers_operators() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let mut limited = Command::new("sh");
    limited.args(["-c", r#"ulimit -n 256 && exec "$0" "$@""#]).arg(binary::path().unwrap());
    let flags = ["--admin-listen", "127.0.0.1:0"];
    let entry = cluster.start_command(limited, &cluster.nats.urls()[0], "n1", &flags).unwrap();
    let owner = cluster.node("n2");
    settle(&[&entry, &owner]).await;
    let remote = entry.through(&owner.create("remote").await);
    let local = entry.create("local").await;

    let mut readers = Vec::new();
    for read in [sse(&remote), follow(&[&remote], "-1"), sse(&local)] {
        let refusal = loop {
            match begin(Connection::open(entry.address()).await, &read).await {
                Ok(reader) => readers.push(reader),
                Err(refusal) => break refusal,
            }
        };
        refusal.expect_problem(503, "too_many_connections");
        assert!(readers.len() > 40, "only {} readers", readers.len());
        assert_eq!(entry.metric("streamkeeper_accept_failures_total").await, 0);
    }
    drop(readers);
    let is_served = async || {
        let response =
            Connection::open(entry.address()).await.try_response_to(&remote.post("x")).await;
        response.is_some_and(|response| response.status == 204)
    };
    // The node notices that readers have left when it writes to them.
    owner.through(&remote).append("x").await;
    eventually("there is room again", is_served).await;
}
