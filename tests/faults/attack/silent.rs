//! Clients that send nothing, little, or half a request, and readers that do not read.

use streamkeeper_testkit::{Connection, DEADLINE, Stream, rig, until};

use crate::attack::bystander::Bystander;
use crate::attack::rounds;
use crate::attack::victim::Victim;

const FLAGS: &[&str] = &[
    "--header-timeout=5s",
    // A response that fits into the socket buffers leaves an idle connection.
    "--keep-alive=10s",
    "--write-timeout=5s",
    "--sse-lifetime=1s",
    "--body-timeout=5s",
    "--max-body-time=10s",
    "--http2-ping-interval=1s",
];

#[tokio::test]
async fn whoever_holds_a_connection_for_nothing_loses_it() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let server = Victim::start(None, 4096, FLAGS);
    let stream = Stream::create(server.address(), "application/octet-stream").await;
    for _ in 0..16 {
        stream.append(vec![b'x'; 1 << 20]).await;
    }
    let quiet = server.sockets();
    let bystander = Bystander::begin(server.address()).await;
    let slow_body = stream.post("").head("Content-Length: 1000000\r\n");
    let sse = stream.get("offset=-1&live=sse").encode();
    let pages = stream.get("offset=-1").encode().repeat(30);
    let long_head = [b"GET / HTTP/1.1\r\nX: ".to_vec(), vec![b'x'; 60 << 10]].concat();
    let kinds: [&[u8]; 8] = [
        b"",
        b"P",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
        b"GET /v1/stream/x HTTP/1.1\r\n",
        &long_head,
        &slow_body,
        &sse,
        &pages,
    ];
    for _ in 0..rounds() {
        let mut attackers = Vec::new();
        for _ in 0..50 {
            for bytes in kinds {
                let mut connection = Connection::open(server.address()).await;
                connection.write(bytes).await;
                attackers.push(connection);
            }
        }
        // The bystander keeps its connections.
        let are_cut = async || (server.sockets() <= quiet + 2).then_some(());
        until(DEADLINE, "the attackers are cut", are_cut).await;
        drop(attackers);
    }
    bystander.end().await;
    server.survived().await;
}
