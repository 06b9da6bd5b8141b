//! The recipes of `docs/operations/scaling.md`, with the shipped files and real nginx.
//! `tests/chats/groups.test.mjs` tests the chats of groups.

use std::cell::Cell;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_testkit::proxy::Proxy;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::{
    Connection, DEADLINE, Request, Server, Stream, binary, eventually, until,
};
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, interval, sleep, timeout};

use super::shipped::nginx_with;

/// Starts nginx as it was set up for `first`, with a copy of its `location` for another group.
async fn nginx_before_groups(first: &Server, second: &Server, base_path: &str) -> Proxy {
    let file = include_str!("../../../deploy/nginx.conf");
    let location = &file[file.find("location /v1/stream").unwrap()..file.rfind('}').unwrap()];
    let copy = location.replace("/v1/stream", base_path);
    let both = copy.replace("http://streamkeeper", second.url()) + location;
    nginx_with(file, &[("127.0.0.1:4437", first.authority()), (location, &both)]).await
}

/// A command with words that spaces separate, for the group at `url`.
fn command(url: &str, words: &str) -> Command {
    let mut command = Command::new(binary::path().unwrap());
    command.args(words.split(' ')).env_clear().envs(std::env::var("PATH").map(|it| ("PATH", it)));
    command.env("STREAM_URL", url).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// The output of a command that must succeed.
async fn output(url: &str, words: &str) -> String {
    let output = command(url, words).output().await.unwrap();
    assert!(output.status.success(), "{url} {words}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The first line of a command that keeps running.
async fn first_line(url: &str, words: &str) -> String {
    let mut running = command(url, words).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines();
    timeout(DEADLINE, lines.next_line()).await.expect(words).unwrap().expect(words)
}

/// Waits until a server has logged this number of successful erasures of a prefix.
async fn until_erasures(server: &Server, count: usize) {
    let is_erasure = |line: &&str| line.contains("method=PATCH") && line.contains("status=20");
    let is_logged = async || server.log().lines().filter(is_erasure).count() == count;
    eventually("the erasures are logged", is_logged).await;
}

#[tokio::test]
async fn a_second_group_works_beside_the_first_server() {
    if !rig::require(Tool::Program("nginx")) || !rig::require(Tool::Program("node")) {
        return;
    }
    let first = start(&["--access-log"]);
    output(first.url(), "append users/old/jobs --json 1").await;
    let second = start(&["--access-log", "--base-path", "/b/v1/stream"]);
    let proxy = nginx_before_groups(&first, &second, "/b/v1/stream").await;
    let first_url = format!("http://{}/v1/stream", proxy.address);
    let second_url = format!("http://{}/b/v1/stream", proxy.address);
    output(&second_url, "append users/new/jobs --json 1").await;

    for (server, url, user) in [(&first, &first_url, "old"), (&second, &second_url, "new")] {
        let jobs = format!("users/{user}/jobs");
        assert_eq!(output(url, "ls").await, format!("{jobs}\n"));
        let line = first_line(url, "tail --prefix users/").await;
        assert!(line.contains(&jobs), "{line}");

        output(url, "sub create jobs --pattern users/*/jobs --from now").await;
        output(url, &format!("append {jobs} --json 2")).await;
        let line = first_line(url, "sub work jobs -- sed -n s/$/\\n/p").await;
        assert_eq!(line, "[2]");

        output(url, &format!("delete --prefix users/{user}/ --yes")).await;
        output(url, &format!("erase --deleted --prefix users/{user}/")).await;
        until_erasures(server, 1).await;
        assert_eq!(output(url, "ls users/").await, "");

        let mut worker = Command::new("node");
        worker.arg(rig::repository().join("tests/integrations/proxies/keep.cjs"));
        worker.args((0..8).map(|number| format!("answers/{number}"))).env("STREAM_URL", url);
        let output = worker.output().await.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let is_batch = |line: &str| line.contains("/__ds/batch") && line.contains("status=200");
        eventually("a batch is logged", async || server.log().lines().any(is_batch)).await;
    }
}

#[tokio::test]
async fn commands_reach_a_group_whose_base_path_looks_like_a_name_or_a_page() {
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let first = start(&["--access-log"]);
    for base_path in ["/v1/stream/b", "/streams/b"] {
        let second = start(&["--access-log", "--base-path", base_path]);
        let proxy = nginx_before_groups(&first, &second, base_path).await;
        let shared = format!("http://{}/v1/stream", proxy.address);
        let own = format!("http://{}{base_path}", proxy.address);
        output(&own, "append users/ada/notes --json 1").await;
        // A base path below the shared URL is a folder there. Any other one must be given.
        let (url, group) = match own.strip_prefix(&format!("{shared}/")) {
            Some(group) => (&shared, format!("{group}/")),
            None => (&own, String::new()),
        };
        assert_eq!(output(url, &format!("read {own}/users/ada/notes")).await, "1\n");
        for prefix in [format!("{own}/"), format!("{own}/users/a")] {
            let names = output(url, &format!("ls {prefix}")).await;
            assert_eq!(names, format!("{group}users/ada/notes\n"));
        }
        let line = first_line(url, &format!("tail --prefix {own}/users/")).await;
        assert!(line.contains("users/ada/notes"), "{line}");

        output(url, &format!("delete --prefix {group}users/ada/ --yes")).await;
        assert_eq!(output(&own, "ls").await, "");
        output(url, &format!("erase --deleted --prefix {group}users/ada/")).await;
        output(&own, "erase --deleted --prefix users/ada/").await;
        until_erasures(&second, 2).await;
    }
    assert_eq!(output(first.url(), "ls").await, "");
    until_erasures(&first, 0).await;
}

async fn cache_before(server: &Server) -> Proxy {
    let changes = [("127.0.0.1:4437", server.authority()), ("/var/lib/nginx/", "")];
    nginx_with(include_str!("../../../deploy/scaling/cache.conf"), &changes).await
}

/// Waits until a server with `--admin-listen` has this number of live readers.
async fn until_readers(server: &Server, count: usize) {
    let logged =
        async || server.log().split_once("operators at http://")?.1.split_once('/')?.0.parse().ok();
    let admin = until(DEADLINE, "the address for operators", logged).await;
    let metrics =
        async || Connection::open(admin).await.send(&Request::new("GET", "/metrics")).await.text();
    let line = format!("streamkeeper_live_readers {count}\n");
    eventually("all readers wait at the server", async || metrics().await.contains(&line)).await;
}

#[tokio::test]
async fn the_long_polls_of_many_readers_become_one_request_a_second() {
    const READERS: usize = 100;
    const MESSAGES: [&str; 3] = ["one", "two", "three"];
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let log = NamedTempFile::new().unwrap();
    let server = start_with_access_log(log.path());
    let cache = cache_before(&server).await;
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut readers = join_all((0..READERS).map(|_| Connection::open(cache.address))).await;
    let mut offset = stream.tail().await;
    let began = Instant::now();
    for message in MESSAGES {
        for (cursor, reader) in readers.iter_mut().enumerate() {
            let query = match cursor % 3 {
                0 => format!("offset={offset}&live=long-poll"),
                1 => format!("offset={offset}&live=long-poll&cursor={cursor}"),
                _ => format!("cursor={cursor}&offset={offset}&live=long-poll"),
            };
            // Other cookies are no credentials.
            reader.write(&stream.get(&query).header("cookie", "theme=dark").encode()).await;
        }
        offset = stream.append(message).await;
        for reader in &mut readers {
            assert_eq!(reader.response("GET").await.expect(200).text(), message);
        }
    }
    let seconds = began.elapsed().as_secs() as usize + 1;
    assert!(reads_of(&server, &stream).await <= MESSAGES.len() + seconds);
}

/// Starts a server whose whole log is kept. Without a file, only its last lines remain.
fn start_with_access_log(file: &Path) -> Server {
    let mut command = std::process::Command::new(binary::path().unwrap());
    command.args("--listen 127.0.0.1:0 --storage memory --log-format text --access-log".split(' '));
    command.args(["--cache", "public"]);
    Server::spawn_with_log_file(&mut command, file).unwrap()
}

/// Deletes a stream, and counts the reads that have reached the server.
async fn reads_of(server: &Server, stream: &Stream) -> usize {
    stream.delete().await.expect(204);
    eventually("the log is complete", async || server.log().contains("method=DELETE")).await;
    server.log().matches("method=GET").count()
}

/// The delays depend on the machine, so the test prints them, and limits the requests that cause
/// them. `STREAMKEEPER_LONG=1` runs it for 100 s.
#[tokio::test]
async fn readers_with_different_round_trips_keep_up_with_the_writer() {
    const MESSAGES_PER_SECOND: u32 = 30;
    const ROUND_TRIPS: [u64; 4] = [0, 50, 150, 300];
    const READERS_EACH: usize = 50;
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let seconds = if rig::is_long() { 100 } else { 6 };
    let count = (seconds * MESSAGES_PER_SECOND) as usize;
    let log = NamedTempFile::new().unwrap();
    let server = start_with_access_log(log.path());
    let cache = cache_before(&server).await;
    let stream = Stream::create(server.address(), "text/plain").await;
    let cached = Stream { address: cache.address, ..stream.clone() };
    let began = Instant::now();
    // For each message, the time before it was sent.
    let sent = vec![Cell::new(began); count];
    let is_closed = Cell::new(false);

    let write = async {
        let mut ticks = interval(Duration::from_secs(1) / MESSAGES_PER_SECOND);
        for (number, time) in sent.iter().enumerate() {
            ticks.tick().await;
            time.set(Instant::now());
            let request = stream.post(format!("{number}\n"));
            let request = if number + 1 == count { request.closing() } else { request };
            stream.send(&request).await.expect(204);
        }
        is_closed.set(true);
    };
    let read = async |round_trip: u64| {
        let one_way = Duration::from_millis(round_trip / 2);
        let mut connection = Connection::open(cache.address).await;
        let mut offset = "-1".to_owned();
        let mut received = 0;
        let mut longest_delay = Duration::ZERO;
        let mut time_after_close = Duration::ZERO;
        loop {
            sleep(one_way).await;
            let request = cached.get(&format!("offset={offset}&live=long-poll"));
            let page = connection.send(&request).await.expect(200);
            sleep(one_way).await;
            longest_delay = longest_delay.max(sent[received].get().elapsed());
            for line in page.text().lines() {
                assert_eq!(line, received.to_string());
                received += 1;
            }
            if page.closed() {
                assert_eq!(received, count);
                return longest_delay;
            }
            if page.header("connection") == Some("close") {
                connection = Connection::open(cache.address).await;
            }
            if is_closed.get() {
                time_after_close += 2 * one_way;
                assert!(time_after_close.as_secs() < 3, "{round_trip} ms: {received} of {count}");
            }
            offset = page.next_offset().to_string();
        }
    };
    // The readers of a group begin at different times, so that they do not move in step.
    let group = async |round_trip: u64| {
        let readers = (0..READERS_EACH as u64).map(async |number| {
            sleep(Duration::from_millis(number * 7)).await;
            read(round_trip).await
        });
        let longest = join_all(readers).await.into_iter().max().unwrap();
        eprintln!("round trip {round_trip} ms: longest delay {longest:?}");
    };
    tokio::join!(write, join_all(ROUND_TRIPS.map(group)));

    let elapsed = began.elapsed();
    let reads = reads_of(&server, &stream).await;
    eprintln!("the server saw {reads} reads in {elapsed:?}");
    // Each message begins at most one page.
    assert!(reads <= 3 * count, "{reads} reads of {count} messages");
}

#[tokio::test]
async fn a_replaced_stream_leaves_the_cache_within_two_seconds() {
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let server = start(&[]);
    let cache = cache_before(&server).await;
    let stream = Stream::create(server.address(), "text/plain").await;
    let cached = Stream { address: cache.address, ..stream.clone() };
    stream.append_and_close("old").await;
    assert_eq!(cached.read("offset=-1&live=long-poll").await.text(), "old");
    stream.delete().await.expect(204);
    stream.send(&stream.put().body("new")).await.expect(201);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(cached.read("offset=-1&live=long-poll").await.text(), "new");
}

/// These readers would miss messages, or receive them one after the other.
#[tokio::test]
async fn readers_that_begin_now_or_have_credentials_bypass_the_cache() {
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    // Without keys, the server ignores credentials.
    let server = start(&["--admin-listen=127.0.0.1:0"]);
    let cache = cache_before(&server).await;
    let stream = Stream::create(server.address(), "text/plain").await;
    let from_start = || stream.get("offset=-1&live=long-poll");
    let requests = [
        stream.get("offset=now&live=long-poll"),
        stream.get("offset=now-1&live=long-poll"),
        from_start().header("authorization", "Bearer token"),
        from_start().header("cookie", "theme=dark; streamkeeper_token=token"),
        stream.get("ds-key=k&ds-expires=1&ds-signature=s&offset=-1&live=long-poll"),
    ];
    let mut readers = Vec::new();
    for request in requests.iter().chain(&requests) {
        let mut reader = Connection::open(cache.address).await;
        reader.write(&request.encode()).await;
        readers.push(reader);
    }
    until_readers(&server, readers.len()).await;
    stream.append("first").await;
    for reader in &mut readers {
        assert_eq!(reader.response("GET").await.expect(200).text(), "first");
    }
}
