//! A random crowd of fast, slow and vanishing clients sends all kinds of request, with messages
//! from one byte to the limit. The server stays within `--memory`, serves every client that stays,
//! and gets all its memory back.
//!
//! `STREAMKEEPER_SEED` chooses the crowd, and `STREAMKEEPER_LONG=1` makes it larger. The long form
//! also lets the kernel enforce the limit, if `systemd-run` may create a scope. Give it a release
//! build with `STREAMKEEPER_BIN`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, Request, Response, Server, Stream, binary, rig, spawn};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const MEMORY: u64 = 256 << 20;
const LARGEST: usize = 16 << 20;
const JSON: &str = "application/json";

/// The time for the whole crowd, on a slow and busy machine.
const PATIENCE: Duration = Duration::from_secs(900);

/// The queries of reads. `Q` stands for an offset inside the first message.
const READS: [&str; 12] = [
    "offset=-1",
    "offset=-1&page-size=4096",
    "offset=Q",
    "offset=message:0",
    "offset=now-1",
    "offset=-1&live=long-poll",
    "offset=-1&live=sse",
    "offset=Q&live=sse",
    "offset=-1&live=raw",
    "offset=-1&where=type=photo",
    "offset=-1&where=type=photo&live=sse",
    "many",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pace {
    Fast,
    /// Pauses after the head of each response.
    Slow,
    /// Leaves without reading.
    Vanishing,
}

/// A closed stream, and the sizes of its messages.
struct History {
    stream: Stream,
    content_type: &'static str,
    sizes: Vec<usize>,
}

fn start(dir: &Path, operators: SocketAddr) -> Server {
    let limit = format!("MemoryMax={MEMORY}");
    let scope = ["--user", "--scope", "--quiet", "-p", &limit, "-p", "MemorySwapMax=0"];
    let is_permitted = || {
        let tried = Command::new("systemd-run").args(scope).arg("true").output();
        tried.is_ok_and(|tried| tried.status.success())
    };
    let mut command = Command::new(binary::path().unwrap());
    if rig::is_long() && is_permitted() {
        command = Command::new("systemd-run");
        command.args(scope).arg(binary::path().unwrap());
    }
    command.args(["--listen", "127.0.0.1:0", "--memory", &MEMORY.to_string()]);
    // The readers do not reconnect, and may wait for minutes on a busy machine.
    command.args(["--sse-lifetime", &format!("{}s", PATIENCE.as_secs())]);
    command.args(["--admin-listen", &operators.to_string()]);
    command.arg("--data-dir").arg(dir);
    Server::spawn(command).unwrap()
}

/// A size from one byte to the limit, in which each order of magnitude is equally likely.
fn size(random: &mut SmallRng) -> usize {
    let most = LARGEST >> random.random_range(0..=24);
    random.random_range(most / 2 + 1..=most)
}

/// A message of about this size. In JSON, it is a change of the State Protocol.
fn message(content_type: &str, size: usize) -> String {
    if content_type != JSON {
        return "x".repeat(size);
    }
    let value = "x".repeat(size.min(LARGEST - 100));
    format!(r#"{{"type":"photo","key":"1","value":"{value}","headers":{{"operation":"upsert"}}}}"#)
}

/// Sends a request until the server has room for it; `None` if the client vanishes.
async fn send(address: SocketAddr, request: &Request, pace: Pace) -> Option<Response> {
    loop {
        let socket = TcpStream::connect(address).await.unwrap();
        let mut connection = Connection::without_deadline(socket);
        connection.write(&request.encode()).await;
        if pace != Pace::Fast {
            sleep(Duration::from_millis(300)).await;
        }
        if pace == Pace::Vanishing {
            return None;
        }
        // A page that finds no memory for a later piece is aborted.
        match connection.try_response(request.method()).await {
            Some(response) if response.status < 300 => return Some(response),
            Some(response) => {
                assert!(!request.target().contains("live=sse"), "{}", response.summary());
                response.expect_problem(503, "overloaded");
            }
            None => assert!(!request.target().contains("live=raw"), "{}", request.target()),
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Reads a stream to its end, and checks that each message has arrived once.
async fn read(history: Arc<History>, query: &str, pace: Pace) -> Option<()> {
    let History { stream, content_type, sizes } = &*history;
    let mut query = query.replace('Q', &stream.offset(sizes[0] / 2).await);
    if *content_type != JSON {
        query = query.replace("&where=type=photo", "");
    }
    let is_events = query.contains("live=sse") || query == "many";
    let wanted = if query == "offset=now-1" { &sizes[sizes.len() - 1..] } else { &sizes[..] };
    let mut received = 0;
    loop {
        let name = &stream.path[MOUNT.len() + 1..];
        let request = match query.as_str() {
            "many" => Request::new("GET", format!("{MOUNT}?stream={name}&offset=-1&live=sse")),
            query => stream.get(query),
        };
        let response = send(stream.address, &request, pace).await?;
        received += response.body.len();
        if is_events || query.contains("live=raw") || response.closed() {
            break;
        }
        let rest = query.find('&').map_or("", |at| &query[at..]);
        query = format!("offset={}{rest}", response.next_offset());
    }
    let mut expected: usize = wanted.iter().sum();
    if is_events && *content_type == "image/jpeg" {
        expected = expected / 3 * 4;
    }
    let framing = 400 * (wanted.len() + 1);
    assert!((expected..expected + framing).contains(&received), "{query}: {received} of {sizes:?}");
    Some(())
}

/// Appends a message to a new stream, and then erases or trims it.
async fn write(address: SocketAddr, size: usize, erases: bool, pace: Pace) -> Option<()> {
    let stream = Stream::fresh(address, JSON);
    send(address, &stream.put(), Pace::Fast).await?;
    let appended = send(address, &stream.post(message(JSON, size)), pace).await?;
    let removal = Request::new("PATCH", &stream.path);
    let removal = if erases {
        removal.header("Stream-Erase", "message:0")
    } else {
        removal.header("Stream-Earliest-Offset", appended.next_offset())
    };
    send(address, &removal, pace).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_random_crowd_is_served_within_the_memory() {
    if !rig::require_linux("figures of memory") {
        return;
    }
    let mut random = SmallRng::seed_from_u64(rig::seed());
    let dir = tempfile::tempdir().unwrap();
    let operators = rig::address();
    let server = start(dir.path(), operators);
    let address = server.address();
    let (streams, clients) = if rig::is_long() { (12, 400) } else { (3, 60) };
    let mut histories = Vec::new();
    for content_type in [JSON, "text/plain", "image/jpeg"].into_iter().cycle().take(streams) {
        let stream = Stream::create(address, content_type).await;
        let mut sizes = vec![1, size(&mut random), size(&mut random)];
        sizes.insert(random.random_range(0..=3), LARGEST);
        for size in &mut sizes {
            let message = message(content_type, *size);
            *size = message.len();
            send(address, &stream.post(message), Pace::Fast).await;
        }
        stream.close().await;
        histories.push(Arc::new(History { stream, content_type, sizes }));
    }

    let mut crowd = Vec::new();
    for client in 0..clients {
        let pace = [Pace::Fast, Pace::Slow, Pace::Vanishing][random.random_range(0..3)];
        let history = histories[random.random_range(0..streams)].clone();
        crowd.push(match READS.get(client % (READS.len() + 2)) {
            Some(query) => spawn(read(history, query, pace)),
            None => spawn(write(address, size(&mut random), client % 2 == 0, pace)),
        });
    }
    let served = timeout(PATIENCE, futures::future::try_join_all(crowd)).await;
    served.expect("every client that stays is served").unwrap();

    // Without the program itself, which is large in a debug build.
    let memory = |field| rig::memory_bytes(server.pid(), field);
    let peak = memory("VmHWM") - memory("RssFile");
    assert!(peak <= MEMORY, "{} MiB", peak >> 20);
    streamkeeper_testkit::eventually("all memory returns", async || {
        let metrics = send(operators, &Request::new("GET", "/metrics"), Pace::Fast).await;
        let metrics = metrics.unwrap().text();
        let is_zero = |name| metrics.contains(&format!("\nstreamkeeper_{name}_bytes 0\n"));
        is_zero("outgoing") && is_zero("pending")
    })
    .await;
}
