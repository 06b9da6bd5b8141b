//! The memory storage filled to its limit, again and again.

use streamkeeper_testkit::{Connection, Stream, eventually, rig};

use crate::attack::bystander::Bystander;
use crate::attack::rounds;
use crate::attack::victim::Victim;

const MIB: usize = 1 << 20;

#[tokio::test]
async fn a_full_memory_refuses_and_a_deletion_makes_room() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let server = Victim::start(None, 1024, &["--memory-limit", "64MiB"]);
    for _ in 0..rounds() {
        let stream = Stream::create(server.address(), "application/octet-stream").await;
        let mut connection = Connection::open(server.address()).await;
        let mut kept = 0;
        for _ in 0..100 {
            match connection.send(&stream.post(vec![b'x'; MIB])).await {
                response if response.status == 204 => kept += MIB,
                response => drop(response.expect_problem(507, "storage_full")),
            }
        }
        assert!(kept > 60 * MIB && kept <= 64 * MIB, "{kept}");
        assert_eq!(stream.bytes().await.len(), kept);
        stream.delete().await.expect(204);
    }
    server.survived().await;
}

#[tokio::test]
async fn an_idle_server_returns_the_memory_of_a_deleted_stream() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let server = Victim::start(None, 1024, &[]);
    let stream = Stream::create(server.address(), "application/octet-stream").await;
    for _ in 0..200 {
        stream.append(vec![b'x'; MIB]).await;
    }
    let full = server.resident();
    stream.delete().await.expect(204);
    eventually("memory is returned", async || server.resident() < full - (150 << 20)).await;
    server.survived().await;
}

/// All streams are in use, and their newest messages are far larger than the tail cache of a
/// stream. Some streams have live readers that do not receive data.
#[tokio::test]
async fn the_newest_messages_of_many_streams_take_bounded_memory() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    const STREAMS: usize = 300;
    let dir = tempfile::tempdir().unwrap();
    let flags = [
        "--read-cache",
        "1MiB",
        "--tail-cache",
        "32MiB",
        "--max-outgoing",
        "64MiB",
        "--write-timeout=2s",
    ];
    let server = Victim::start(Some(dir.path()), 1024, &flags);
    for _ in 0..rounds() {
        let mut lazy = Vec::new();
        for _ in 0..STREAMS {
            let stream = Stream::create(server.address(), "application/octet-stream").await;
            stream.append(vec![b'x'; MIB]).await;
            for query in ["offset=-1&live=sse", "offset=-1&live=long-poll"] {
                let mut connection = Connection::open(server.address()).await;
                connection.write(&stream.get(query).encode()).await;
                lazy.push(connection);
            }
        }
        eventually("memory is given back", async || server.resident() < 350 << 20).await;
        drop(lazy);
    }
    server.survived().await;
}

/// Readers may wait for hours, so the server frees the buffers of their requests.
#[tokio::test]
async fn readers_who_wait_take_little_memory() {
    assert_buffers_are_freed("offset=-1&live=sse", async |reader| {
        reader.head().await.expect("a head").expect(200);
        reader.chunk().await.expect("an event");
    })
    .await;
}

/// Parking relies on behaviour that hyper does not promise, and no response would show that parking
/// has stopped working.
#[tokio::test]
async fn idle_connections_are_parked() {
    assert_buffers_are_freed("offset=-1", async |reader| {
        let response = reader.response("GET").await.expect(200);
        assert!(!response.closes_connection());
    })
    .await;
}

/// Opens connections with one large request each, and checks the memory that they keep.
async fn assert_buffers_are_freed(query: &str, receive: impl AsyncFn(&mut Connection)) {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    const READERS: usize = 300;
    const MOST_FOR_EACH: u64 = 16 << 10;
    let server = Victim::start(None, 4096, &["--dormant-after=0s"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let cookies = format!("Cookie: {}\r\n", "x".repeat(14 << 10));
    let request = stream.get(query).head(&cookies);
    let mut before = 0;
    let mut readers = Vec::new();
    for number in 0..2 * READERS {
        if number == READERS {
            // Measured after the first readers, which have filled the allocator's own caches.
            before = server.resident();
        }
        let mut reader = Connection::open(server.address()).await;
        reader.write(&request).await;
        receive(&mut reader).await;
        readers.push(reader);
    }
    let each = server.resident().saturating_sub(before) / READERS as u64;
    assert!(each < MOST_FOR_EACH, "{each} bytes a reader");
    assert!(server.sockets() > READERS, "the connections were closed instead");
    drop(readers);
    server.survived().await;
}

/// Endless bodies, responses that clients do not receive, and the newest messages of many streams,
/// all at once.
#[tokio::test]
async fn the_process_stays_within_its_memory() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--memory=512MiB", "--write-timeout=2s", "--body-timeout=2s"];
    // The allocator keeps the addresses of freed memory, so the address space grows with each
    // round.
    let server = Victim::within("-v 4194304 -n 1024", Some(dir.path()), &flags);
    let bystander = Bystander::begin(server.address()).await;
    for _ in 0..rounds() {
        let history = Stream::create(server.address(), "application/octet-stream").await;
        for _ in 0..4 {
            history.append(vec![b'x'; 15 * MIB]).await;
        }
        let mut lazy = Vec::new();
        for _ in 0..20 {
            let mut reader = Connection::open(server.address()).await;
            reader.write(&history.get("offset=-1").encode()).await;
            let mut writer = Connection::open(server.address()).await;
            let head = format!("Content-Length: {}\r\n", 16 * MIB);
            writer.write(&history.post("").head(&head)).await;
            writer.write(&vec![b'x'; 15 * MIB]).await;
            let followed = Stream::create(server.address(), "application/octet-stream").await;
            followed.send(&followed.post(vec![b'x'; MIB])).await;
            let mut follower = Connection::open(server.address()).await;
            follower.write(&followed.get("offset=-1&live=sse").encode()).await;
            lazy.extend([reader, writer, follower]);
        }
    }
    assert!(server.peak() < 512 << 20, "{}", server.peak());
    bystander.end().await;
    server.survived().await;
}
