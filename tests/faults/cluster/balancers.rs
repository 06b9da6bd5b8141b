//! A cluster behind the files of `deploy/cluster`, each with its real proxy. Only their addresses
//! are changed, and TLS is removed. No client retries. Only the long form freezes a node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_testkit::proxy::{Proxy, nodes_in};
use streamkeeper_testkit::rig::{self, Signal, Tool};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{DEADLINE, Stream, spawn};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::sleep;

use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS, name_on, settle};

fn has_programs() -> bool {
    rig::require(Tool::Program("nginx")) && rig::require(Tool::Program("caddy"))
}

/// Starts nginx and Caddy in front of the same nodes.
async fn balancers(nodes: [SocketAddr; 3]) -> [Proxy; 2] {
    let with_nodes = |file: &str| {
        let changes = nodes_in(file).into_iter().zip(nodes);
        changes.fold(file.to_owned(), |file, (old, new)| file.replace(old, &new.to_string()))
    };
    let address = rig::address();
    let file = with_nodes(include_str!("../../../deploy/cluster/nginx.conf"))
        .replace("443 ssl http2", &address.to_string())
        .replace("ssl_certificate", "# ssl_certificate");
    let nginx = Proxy::nginx(&file, address).await;

    let address = rig::address();
    let site = format!("http://localhost:{} {{\nbind 127.0.0.1", address.port());
    let file = with_nodes(include_str!("../../../deploy/cluster/Caddyfile"))
        .replace("streams.example {", &site)
        .replace("\n{\n", "\n{\nadmin off\n");
    assert!(file.contains(&site), "Caddy would request a certificate");
    [nginx, Proxy::start("caddy run", &[("Caddyfile", &file)], address).await]
}

/// Clients that append to a stream on each shard, and read it, through each balancer.
struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    fn start(balancers: &[Proxy], prefix: &str) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let mut clients = Vec::new();
        for (balancer, program) in balancers.iter().zip(["nginx", "caddy"]) {
            for shard in 0..SHARDS as u32 {
                let name = name_on(shard, &format!("{prefix}-{program}"));
                let stream = Stream::at(balancer.address, format!("{MOUNT}/{name}"), "text/plain");
                clients.push(spawn(append_and_read(stream, stop.clone())));
            }
        }
        Self { stop, clients }
    }

    async fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        join_all(self.clients).await.into_iter().for_each(Result::unwrap);
    }
}

async fn append_and_read(stream: Stream, stop: Arc<AtomicBool>) {
    stream.send(&stream.put()).await.expect(201);
    for count in 1.. {
        stream.append("x").await;
        assert_eq!(stream.text().await.len(), count, "{}", stream.path);
        if stop.load(Ordering::Relaxed) {
            return;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_fails_no_request() {
    let Some(cluster) = Cluster::start(LONG_LEASE).filter(|_| has_programs()) else { return };
    let start = |name: &str, address: SocketAddr| {
        let flags = ["--listen", &address.to_string(), "--drain-delay=2s", "--shutdown-timeout=1m"];
        block_in_place(|| cluster.node_with(name, &flags))
    };
    let nodes = ["n1", "n2", "n3"].map(|name| start(name, rig::address()));
    settle(&nodes.each_ref()).await;
    let balancers = balancers(nodes.each_ref().map(Node::address)).await;
    let load = Load::start(&balancers, "restart");
    let mut restarted = Vec::new();
    for node in nodes {
        let address = node.address();
        assert!(block_in_place(|| node.server.terminate(DEADLINE)).unwrap().success());
        let node = start(&node.name, address);
        node.until_shards(&["n1", "n2", "n3"].map(|name| (name, SHARDS / 3))).await;
        restarted.push(node);
    }
    load.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_requests_avoid_a_frozen_node() {
    if !rig::is_long() || !has_programs() {
        return;
    }
    let Some(cluster) = Cluster::start(Duration::from_secs(6)) else { return };
    let [first, second, frozen] = cluster.nodes_with(&[]).await;
    let balancers = balancers([&first, &second, &frozen].map(Node::address)).await;
    Load::start(&balancers, "before").finish().await;
    frozen.signal(Signal::STOP);
    settle(&[&first, &second]).await;
    let load = Load::start(&balancers, "after");
    // Long enough that nginx tries the frozen node again.
    sleep(Duration::from_secs(15)).await;
    load.finish().await;
}

/// Answers like a ready node, but closes the connection after each append, as if it had crashed.
async fn lose_responses(socket: TcpStream, appends: Arc<AtomicUsize>) {
    let mut lines = BufReader::new(socket).lines();
    let mut is_append = false;
    while let Ok(Some(line)) = lines.next_line().await {
        is_append |= line.starts_with("POST");
        if line.is_empty() && is_append {
            appends.fetch_add(1, Ordering::Relaxed);
            return;
        }
        if line.is_empty() {
            _ = lines.get_mut().write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_append_without_a_response_is_not_repeated() {
    if !has_programs() {
        return;
    }
    let appends = Arc::<AtomicUsize>::default();
    let nodes = [(); 3].map(|()| rig::address());
    for address in nodes {
        let listener = TcpListener::bind(address).await.unwrap();
        let appends = appends.clone();
        spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                spawn(lose_responses(socket, appends.clone()));
            }
        });
    }
    for balancer in balancers(nodes).await {
        let stream = Stream::fresh(balancer.address, "text/plain");
        // The first appends use the connections of these reads, and the others open new ones.
        for _ in nodes {
            stream.read("").await.expect(200);
        }
        for _ in 0..2 * nodes.len() {
            stream.send(&stream.post("x")).await.expect(502);
            assert_eq!(appends.swap(0, Ordering::Relaxed), 1);
        }
    }
}
