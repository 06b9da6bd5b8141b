//! The flags for addresses, limits, timeouts and credentials, through a node that does not own the
//! stream. `connections`, `many_streams`, `quotas`, `restarts` and `tls` test the others.
//!
//! Only the long form waits for timeouts, or overloads a node.

use std::process::Command;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::future::join_all;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;
use streamkeeper_testkit::link::Link;
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::{
    Connection, DEADLINE, Request, Stream, binary, eventually, rig, until, within,
};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::sleep;

use crate::cluster::connections::{begin, sse};
use crate::cluster::kit::{Cluster, LONG_LEASE, Node, settle};
use crate::cluster::many_streams::{events, follow, until_event};

/// Two nodes with the same flags.
struct Pair {
    entry: Node,
    owner: Node,
    _cluster: Cluster,
}

impl Pair {
    async fn start(flags: &str) -> Option<Self> {
        let cluster = Cluster::start(LONG_LEASE)?;
        let [entry, owner] = cluster.nodes_with(&Vec::from_iter(flags.split_whitespace())).await;
        Some(Self { entry, owner, _cluster: cluster })
    }

    async fn start_if_long(flags: &str) -> Option<Self> {
        if rig::is_long() { Self::start(flags).await } else { None }
    }

    /// A stream of the owner that does not exist yet, at the other node.
    async fn fresh(&self, name: &str) -> Stream {
        self.entry.through(&self.owner.fresh(name, "text/plain").await)
    }

    async fn create(&self, name: &str) -> Stream {
        self.entry.through(&self.owner.create(name).await)
    }

    /// Opens a connection, and writes the beginning of a request.
    async fn send_part(&self, bytes: &[u8]) -> Connection {
        let mut connection = Connection::open(self.entry.address()).await;
        connection.write(bytes).await;
        connection
    }

    async fn live_append(&self, stream: &Stream) -> Connection {
        let head =
            stream.post("").header("Stream-Append", "live").head("Transfer-Encoding: chunked\r\n");
        self.send_part(&[head, chunk_of(b"line\n")].concat()).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_origins_and_routes_are_those_of_the_client() {
    let flags = "--anonymous=*:* --allow-host=streams.example \
                 --cors-origin=https://app.example --trust-forwarded \
                 --base-path=/v1/stream,/other --no-listing --page-size=1KiB";
    let Some(pair) = Pair::start(flags).await else { return };
    let stream = pair.fresh("addressed").await;
    let proxied = [("Host", "streams.example"), ("X-Forwarded-Proto", "https")];
    let created = stream.send(&stream.put().headers(&proxied)).await.expect(201);
    assert_eq!(
        created.header("location"),
        Some(&*format!("https://streams.example{}", stream.path))
    );
    for read in [sse(&stream), follow(&[&stream], "-1")] {
        let with = |name, value| read.clone().header(name, value);
        assert_eq!(stream.send(&with("Host", "other.example")).await.code(), "host_not_allowed");
        let foreign = events(stream.address, &with("Origin", "https://other.example")).await.head;
        assert_eq!(foreign.header("access-control-allow-origin"), None);
        let allowed = events(stream.address, &with("Origin", "https://app.example")).await.head;
        assert_eq!(allowed.header("access-control-allow-origin"), Some("https://app.example"));
    }
    stream.append([b'x'; 1000]).await;
    stream.append([b'y'; 1000]).await;
    let page = stream.send(&Request::new("GET", stream.path.replace("/v1/stream", "/other"))).await;
    assert_eq!(page.body, [b'x'; 1000]);
    assert!(page.header("cache-control").unwrap().starts_with("private"), "{page:?}");
    assert!(stream.send(&Request::stream("GET", "")).await.status >= 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unix_socket_forwards_and_a_full_owner_refuses() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("socket");
    let public = "--public-url=https://streams.example";
    let entry = cluster
        .node_with("n1", &[public, "--anonymous=*:*", "--listen-unix", socket.to_str().unwrap()]);
    let owner = cluster.node_with("n2", &[public, "--anonymous=*:*", "--max-connections=10"]);
    settle(&[&entry, &owner]).await;
    let stream = entry.through(&owner.fresh("local", "text/plain").await);
    let mut local = Connection::without_deadline(UnixStream::connect(socket).await.unwrap());
    let created = within("the response", local.send(&stream.put())).await.expect(201);
    assert_eq!(
        created.header("location"),
        Some(&*format!("https://streams.example{}", stream.path))
    );

    let read =
        async |_| begin(Connection::open(stream.address).await, &follow(&[&stream], "-1")).await;
    let readers = join_all((0..11).map(read)).await;
    readers.into_iter().find_map(Result::err).unwrap().expect_problem(503, "too_many_connections");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_limit_refuses_with_its_own_code() {
    let flags = "--max-body=4KiB --max-stream-bytes=2KiB --max-head=8KiB --max-stream-readers=1 \
                 --max-live-appends=1 --http2-max-streams=2";
    let Some(pair) = Pair::start(flags).await else { return };
    let stream = pair.create("limited").await;
    for size in [5 << 10, 2 << 20] {
        stream.send(&stream.post(vec![b'x'; size])).await.expect_problem(413, "body_too_large");
    }
    stream.send(&stream.post([b'x'; 3000])).await.expect_problem(507, "stream_limit_reached");
    // Forwarding adds headers.
    for (size, status) in [(7500, 200), (8100, 431), (9000, 431)] {
        stream.send(&stream.get("").header("X-Padding", "x".repeat(size))).await.expect(status);
    }

    let _writer = pair.live_append(&stream).await;
    eventually("the first line", async || !stream.text().await.is_empty()).await;
    let refusal = pair.live_append(&stream).await.response("POST").await;
    refusal.expect_problem(503, "too_many_live_appends");

    let socket = TcpStream::connect(stream.address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    streamkeeper_testkit::spawn(connection);
    let mut responses = Vec::new();
    for (stream, status) in [(&stream, 200), (&pair.create("second").await, 503)] {
        let read = http::Request::get(format!("http://localhost{}", sse(stream).target()));
        let (response, _) = client.send_request(read.body(()).unwrap(), true).unwrap();
        let response = within("the response", response).await.unwrap();
        assert_eq!(response.status(), status);
        responses.push(response);
    }
    stream.send(&sse(&stream)).await.expect_problem(503, "too_many_readers");
}

#[tokio::test(flavor = "multi_thread")]
async fn rates_count_the_client_and_not_the_node() {
    let flags = "--proxy-protocol --max-request-rate=20 --max-append-rate=1KiB --max-body=1KiB \
                 --access-log --anonymous=*:*";
    let Some(pair) = Pair::start(flags).await else { return };
    let stream = pair.fresh("rated").await;
    let client = async |number: u8| {
        pair.send_part(format!("PROXY TCP4 127.0.0.{number} 127.0.0.1 1 80\r\n").as_bytes()).await
    };
    client(2).await.send(&stream.put()).await.expect(201);
    for (node, address) in [(&pair.entry, "127.0.0.2"), (&pair.owner, "127.0.0.1")] {
        let line = format!("address={address} method=PUT");
        eventually(&line, async || node.server.log().contains(&line)).await;
    }
    for (number, request, status) in
        [(10, stream.get(""), 200), (20, stream.post([b'x'; 1000]), 204)]
    {
        let mut hasty = client(number).await;
        let is_refused = async || {
            let response = hasty.send(&request).await;
            assert!([status, 429].contains(&response.status), "{response:?}");
            response.status == 429
        };
        eventually("the limit", is_refused).await;
        client(number + 1).await.send(&request).await.expect(status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_at_the_rate_limit_is_never_answered_by_the_wrong_node() {
    let Some(pair) = Pair::start_if_long("--max-request-rate=40").await else { return };
    let stream = pair.create("flooded").await;
    let flood = async |_| {
        let mut connection = Connection::open(stream.address).await;
        for _ in 0..40 {
            // Pipelined, so that a slow machine reaches the limit, too.
            connection.write(&stream.get("").encode().repeat(50)).await;
            for _ in 0..50 {
                let response = connection.response("GET").await;
                assert!([200, 429].contains(&response.status), "{response:?}");
            }
        }
    };
    join_all((0..4).map(flood)).await;
}

/// Returns a key set, and a token of the user `alice` that it verifies.
fn issue_token() -> (String, String) {
    let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let public = URL_SAFE_NO_PAD.encode(key.public_key());
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": public}]});
    let header = json!({"alg": "EdDSA", "typ": "at+jwt", "kid": "k"});
    let claims =
        json!({"iss": "https://localhost", "aud": "streams", "sub": "alice", "exp": u32::MAX});
    let text = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    (keys.to_string(), format!("{text}.{}", URL_SAFE_NO_PAD.encode(key.sign(text.as_bytes()))))
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_tenants_and_tokens_apply_at_the_owner() {
    let dir = tempfile::tempdir().unwrap();
    let [keys, jwks] = ["keys", "jwks"].map(|name| dir.path().join(name).display().to_string());
    let mut create = Command::new(binary::path().unwrap());
    create.args(["key", "create", "--grant", "*:*", "--tenant", "alice/", "--keys", &keys]);
    let key = String::from_utf8(create.output().unwrap().stdout).unwrap();
    let (key_set, token) = issue_token();
    std::fs::write(&jwks, key_set).unwrap();
    let flags = format!(
        "--keys={keys} --jwks={jwks} --jwt-issuer=https://localhost --jwt-audience=streams \
         --jwt-grant=read:{{sub}}/ --anonymous=read:alice/public* --conceal"
    );
    let Some(pair) = Pair::start(&flags).await else { return };
    let with = |secret: &str, request: Request| {
        request.header("Authorization", format!("Bearer {}", secret.trim()))
    };
    // Several names, because a name without its tenant may have the same owner.
    for (name, anonymous) in [("public", 200), ("a", 401), ("b", 401), ("c", 401), ("d", 401)] {
        let stream = pair.fresh(&format!("alice/{name}")).await;
        let of_tenant = Stream { path: stream.path.replace("alice/", ""), ..stream.clone() };
        stream.send(&with(&key, of_tenant.put().body("mine"))).await.expect(201);
        let mut reader = events(stream.address, &with(&key, follow(&[&of_tenant], "-1"))).await;
        until_event(&mut reader, "mine").await;
        assert_eq!(stream.send(&with(&token, stream.get(""))).await.text(), "mine");
        stream.send(&with(&token, stream.post("x"))).await.expect(404);
        stream.send(&stream.get("")).await.expect(anonymous);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn timeouts_end_forwarded_requests() {
    let flags = "--long-poll-timeout=1s --sse-lifetime=4s --sse-keep-alive=1s --header-timeout=3s \
                 --body-timeout=2s --min-rate=100 --max-body-time=8s --live-append-idle=2s";
    let Some(pair) = Pair::start_if_long(flags).await else { return };
    let stream = pair.create("slow").await;
    stream.read("live=long-poll&offset=now").await.expect(204);
    for read in [sse(&stream), follow(&[&stream], "-1")] {
        let text = stream.send(&read).await.expect(200).text();
        assert!(text.contains(": keep-alive") && text.contains(": end of lifetime"), "{text}");
    }
    assert!(pair.send_part(b"GET /").await.until_end().await.is_empty());
    // A body that pauses, one that is too slow, and one that takes too long.
    for piece in [0, 1, 200] {
        let mut writer = pair.send_part(&stream.post("").head("Content-Length: 60000\r\n")).await;
        while writer.is_silent() {
            writer.write(&vec![b'x'; piece]).await;
            sleep(Duration::from_millis(300)).await;
        }
        writer.response("POST").await.expect_problem(408, "body_timeout");
    }
    assert_eq!(stream.text().await, "");
    pair.live_append(&stream).await.response("POST").await.expect_problem(408, "body_timeout");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_does_not_reuse_a_connection_that_the_owner_is_about_to_close() {
    let Some(cluster) = Cluster::start(LONG_LEASE).filter(|_| rig::is_long()) else { return };
    // The delay widens the moment in which a request meets the close.
    let address = rig::address();
    let link = Link::delayed(address.port(), Duration::from_millis(800));
    let advertise = format!("--advertise=http://127.0.0.1:{}", link.port());
    let entry = cluster.node_with("n1", &["--keep-alive=2s"]);
    let owner =
        cluster.node_with("n2", &["--keep-alive=2s", "--listen", &address.to_string(), &advertise]);
    settle(&[&entry, &owner]).await;
    let stream = entry.through(&owner.create("rare").await);
    for pause in [0, 1700, 2000, 2300, 2600] {
        sleep(Duration::from_millis(pause)).await;
        stream.append("x").await;
    }
    assert_eq!(stream.text().await, "xxxxx");
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_readers_are_disconnected() {
    let flags = "--write-timeout=3s --http2-ping-interval=1s --max-outgoing=16MiB --memory=256MiB";
    let Some(pair) = Pair::start_if_long(flags).await else { return };
    let stream = pair.create("large").await;
    let until_readers = async |count| {
        let readers = async || pair.owner.metric("streamkeeper_live_readers").await;
        eventually("the number of readers", async || readers().await == count).await;
    };
    // This client stops answering pings.
    let socket = TcpStream::connect(stream.address).await.unwrap();
    let (mut client, mut connection) = h2::client::handshake(socket).await.unwrap();
    let raw = stream.get("live=raw&offset=-1");
    let read = http::Request::get(format!("http://localhost{}", raw.target()));
    let _response = client.send_request(read.body(()).unwrap(), true).unwrap();
    tokio::select! {
        ended = &mut connection => panic!("{ended:?}"),
        () = until_readers(1) => {}
    }
    until_readers(0).await;

    let _stalled = pair.send_part(&raw.encode()).await;
    until_readers(1).await;
    for _ in 0..30 {
        stream.append(vec![b'x'; 1 << 20]).await;
    }
    until_readers(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owner_refuses_bodies_beyond_its_memory_limits() {
    for limit in ["--max-pending=2MiB", "--max-pending-per-stream=2MiB"] {
        let Some(pair) = Pair::start_if_long(&format!("--max-body=1MiB {limit}")).await else {
            return;
        };
        let stream = pair.create("large").await;
        let large = stream.post(vec![b'x'; 1 << 20]);
        let refusal = until(DEADLINE, "a refusal", async || {
            let responses = join_all((0..8).map(|_| stream.send(&large))).await;
            responses.into_iter().find(|response| response.status != 204)
        });
        refusal.await.expect_problem(503, "overloaded");
    }
}
