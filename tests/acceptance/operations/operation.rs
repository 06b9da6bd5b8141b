//! The process around the server: logs that cannot be written, signals, draining, connections
//! beyond the limit, health.

use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::{Connection, Request, Server, Stream, binary, eventually, within};
use tokio::task::spawn_blocking;

use super::metrics::operators_of;

/// Starts the binary by a line of bash, in which `"$@"` is the server with its flags.
fn by_shell(line: &str, flags: &[&str]) -> Server {
    let mut command = Command::new("bash");
    command.args(["-c", line, "bash"]).arg(binary::path().unwrap());
    command.args(["--storage", "memory", "--listen", "127.0.0.1:0"]).args(flags);
    Server::spawn(command).unwrap()
}

fn logging_to_full_disk() -> String {
    format!(r#"exec "$@" 2>{}"#, rig::FULL_DEVICE)
}

async fn terminate(server: Server) {
    let ended = spawn_blocking(move || server.terminate(Duration::from_secs(12)));
    let status = within("the end of the process", ended).await.unwrap().unwrap();
    assert_eq!(status.code(), Some(0), "{status}");
}

async fn health(server: &Server, path: &str) -> (u16, Value) {
    let mut connection = Connection::open(server.address()).await;
    let response = connection.send(&Request::new("GET", path)).await;
    (response.status, serde_json::from_slice(&response.body).unwrap())
}

#[tokio::test]
async fn a_log_that_cannot_be_written_kills_nothing() {
    let to_full_disk =
        rig::require_linux("a device that is always full").then(logging_to_full_disk);
    for line in to_full_disk.as_deref().into_iter().chain([
        r#"exec "$@" 2>&-"#,
        r#"exec "$@" 2> >(exec true)"#,
        // A pipe without a reader is soon full.
        r#"exec "$@" 2> >(exec sleep 60 >/dev/null)"#,
    ]) {
        let server = by_shell(line, &["--memory-limit", "2KiB", "--log-level", "debug"]);
        let stream = Stream::create(server.address(), "text/plain").await;
        let mut connection = Connection::open(stream.address).await;
        for _ in 0..300 {
            let response = connection.send(&stream.post("x".repeat(4000))).await;
            response.expect_problem(507, "storage_full");
        }
        connection.send(&stream.post("fits")).await.expect(204);
        terminate(server).await;
    }
}

#[tokio::test]
async fn health_warns_of_a_log_that_cannot_be_written() {
    if !rig::require_linux("a device that is always full") {
        return;
    }
    let server = by_shell(&logging_to_full_disk(), &[]);
    eventually("the warning", async || {
        let (status, report) = health(&server, "/readyz").await;
        assert_eq!((status, &report["status"]), (200, &Value::from("ok")), "{report}");
        report["warnings"][0]["code"] == "log_unwritable"
    })
    .await;
}

#[tokio::test]
async fn lines_that_repeat_are_few_and_the_rest_is_counted() {
    let server = start(&["--memory-limit", "2KiB"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut connection = Connection::open(stream.address).await;
    for _ in 0..1000 {
        connection.send(&stream.post("x".repeat(4000))).await.expect(507);
    }
    let lines = server.log().lines().filter(|line| line.contains("storage_full")).count();
    assert!((1..500).contains(&lines), "{lines} of 1000");
    eventually("the number of lines left out is logged", async || {
        connection.send(&stream.post("x".repeat(4000))).await.expect(507);
        server.log().contains("similar log events were left out")
    })
    .await;
}

#[tokio::test]
async fn each_of_many_changes_by_an_operator_is_logged() {
    let server = start(&["--admin-listen", "127.0.0.1:0", "--admin-actions"]);
    let mut client = Connection::open(server.address()).await;
    let mut operator = Connection::open(operators_of(&server).await.parse().unwrap()).await;
    for number in 0..100 {
        client.send(&Request::stream("PUT", &number.to_string())).await.expect(201);
        let kill = Request::new("DELETE", format!("/v1/admin/processes/{number}"));
        operator.send(&kill).await.expect(204);
    }
    eventually("all changes are logged", async || {
        server.log().matches("an operator changed the system").count() == 100
    })
    .await;
}

#[tokio::test]
async fn a_flood_of_one_error_keeps_no_other_out_of_the_log() {
    let server = start(&["--memory-limit", "2KiB", "--quota", "streams=1:users/"]);
    let mut connection = Connection::open(server.address()).await;
    connection.send(&Request::stream("PUT", "users/ada/first")).await.expect(201);
    let stream = Stream::create(server.address(), "text/plain").await;
    for _ in 0..10 {
        for _ in 0..50 {
            connection.send(&stream.post("x".repeat(4000))).await.expect(507);
        }
        let second = connection.send(&Request::stream("PUT", "users/ada/second")).await;
        second.expect_problem(507, "quota_exceeded");
    }
    eventually("all ten lines", async || server.log().matches("quota_exceeded").count() == 10)
        .await;
}

#[tokio::test]
async fn a_log_that_is_no_terminal_has_no_colours() {
    let server = start(&[]);
    eventually("a line", async || server.log().contains("INFO")).await;
    assert!(!server.log().contains('\u{1b}'), "{}", server.log());
}

#[tokio::test]
async fn a_hangup_does_not_end_the_server() {
    let server = start(&[]);
    let stream = Stream::create(server.address(), "text/plain").await;
    rig::signal(server.pid(), Signal::HUP).unwrap();
    eventually("the signal arrives", async || server.log().contains("SIGHUP")).await;
    stream.append("still here").await;
    terminate(server).await;
}

#[tokio::test]
async fn a_draining_server_says_so_and_serves() {
    let mut server = start(&["--drain-delay", "3s"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    assert_eq!(health(&server, "/readyz").await.0, 200);
    rig::signal(server.pid(), Signal::TERM).unwrap();
    eventually("it is not ready", async || {
        let (status, report) = health(&server, "/readyz").await;
        status == 503 && report["reasons"][0]["code"] == "draining"
    })
    .await;
    assert_eq!(health(&server, "/healthz").await.0, 200);
    stream.append("served").await;
    eventually("it ends", async || server.exit_status().unwrap().is_some()).await;
}

#[tokio::test]
async fn connections_beyond_the_limit_are_told_so_and_find_room_later() {
    let server = start(&["--max-connections", "3"]);
    let address = server.address();
    let stream = Stream::create(address, "text/plain").await;
    let mut kept = Vec::new();
    eventually("three connections", async || {
        let mut connection = Connection::open(address).await;
        match connection.try_response_to(&stream.get("")).await {
            Some(response) if response.status == 200 => kept.push(connection),
            _ => {}
        }
        kept.len() == 3
    })
    .await;
    let mut refused = Connection::open(address).await;
    let response = refused.send(&stream.get("")).await;
    let response = response.expect_problem(503, "too_many_connections");
    assert_eq!(response.header("retry-after"), Some("1"));
    assert_eq!(refused.until_end().await, b"");
    for connection in &mut kept {
        connection.send(&stream.post("x")).await.expect(204);
    }
    kept.clear();
    eventually("there is room again", async || {
        let mut connection = Connection::open(address).await;
        let response = connection.try_response_to(&stream.get("")).await;
        response.is_some_and(|response| response.status == 200)
    })
    .await;
}

#[tokio::test]
async fn the_soft_limit_of_descriptors_is_raised() {
    let server = by_shell(r#"ulimit -Sn 64; exec "$@""#, &[]);
    let address = server.address();
    let stream = Stream::create(address, "text/plain").await;
    let mut open = Vec::new();
    for _ in 0..200 {
        let mut connection = Connection::open(address).await;
        connection.send(&stream.get("")).await.expect(200);
        open.push(connection);
    }
}

#[tokio::test]
async fn names_and_every_interface_can_be_listened_on() {
    for listen in ["localhost:0", ":0", "[::1]:0"] {
        let mut command = Command::new(binary::path().unwrap());
        command.args(["serve", "--storage", "memory", "--listen", listen, "--anonymous", "*:*"]);
        let server = match Server::spawn(command) {
            Ok(server) => server,
            // A machine may have no IPv6.
            Err(error) if listen.contains("::1") => {
                assert!(error.to_string().contains("--listen"), "{error}");
                continue;
            }
            Err(error) => panic!("{listen}: {error}"),
        };
        let port = server.authority().rsplit(':').next().unwrap().parse().unwrap();
        let host = if listen.contains("::1") { "::1" } else { "127.0.0.1" };
        let address = std::net::SocketAddr::new(host.parse().unwrap(), port);
        let stream = Stream::create(address, "text/plain").await;
        let of_page = stream.post("x").header("Origin", "https://other.example");
        stream.send(&of_page).await.expect_problem(403, "origin_not_allowed");
    }
}

#[tokio::test]
async fn variables_that_are_empty_are_not_set_and_switches_take_common_words() {
    let mut command = Command::new(binary::path().unwrap());
    command.envs([
        ("STREAMKEEPER_LISTEN", "127.0.0.1:0"),
        ("STREAMKEEPER_STORAGE", "memory"),
        ("STREAMKEEPER_PAGE_SIZE", ""),
        ("STREAMKEEPER_PUBLIC_URL", ""),
        ("STREAMKEEPER_LOG_LEVEL", ""),
        ("STREAMKEEPER_WEBHOOK_ALLOW_LOCALHOST", ""),
        ("STREAMKEEPER_TRUST_FORWARDED", "1"),
        ("STREAMKEEPER_ANONYMOUS", "*:*"),
    ]);
    let server = Server::spawn(command).unwrap();
    let stream = Stream::fresh(server.address(), "text/plain");
    let put =
        stream.put().header("X-Forwarded-Proto", "https").header("X-Forwarded-Host", "a.localhost");
    let created = stream.send(&put).await.expect(201);
    assert_eq!(created.header("location"), Some(&*format!("https://a.localhost{}", stream.path)));
}

#[tokio::test]
async fn the_least_and_the_most_of_every_limit_serve() {
    let most = "3650d";
    for flags in [
        &[
            "--long-poll-timeout=10ms",
            "--sse-lifetime=10ms",
            "--page-size=1KiB",
            "--max-head=8KiB",
            "--http2-max-streams=2",
            "--max-awake-streams=1",
            "--compaction-workers=1",
            "--retention-interval=10ms",
            "--dormant-after=1ms",
            "--shutdown-timeout=0s",
            "--min-rate=0",
        ][..],
        &[
            &format!("--long-poll-timeout={most}"),
            &format!("--sse-lifetime={most}"),
            &format!("--header-timeout={most}"),
            &format!("--keep-alive={most}"),
            &format!("--write-timeout={most}"),
            &format!("--body-timeout={most}"),
            &format!("--max-body-time={most}"),
            &format!("--http2-ping-interval={most}"),
            &format!("--dormant-after={most}"),
            &format!("--retention-interval={most}"),
            &format!("--shutdown-timeout={most}"),
            "--page-size=1GiB",
            "--max-body=4294960000",
            "--max-pending=4294967295",
            "--max-pending-per-stream=4294967295",
            "--memory-limit=1EiB",
            "--max-head=16MiB",
            "--http2-max-streams=65536",
            "--max-connections=10000000",
            "--max-awake-streams=1000000000",
            "--compaction-workers=1024",
            "--min-rate=1GiB",
        ],
    ] {
        let server = start(flags);
        let stream = Stream::create(server.address(), "text/plain").await;
        stream.append("one").await;
        let mut connection = Connection::open(stream.address).await;
        connection.write(&stream.post("").head("Content-Length: 3\r\n")).await;
        connection.write(b"two").await;
        connection.response("POST").await.expect(204);
        assert_eq!(stream.text().await, "onetwo");
        assert_eq!(stream.read("offset=-1&live=long-poll").await.expect(200).text(), "onetwo");
        let mut events = stream.sse("-1").await;
        assert!(events.next().await.is_some_and(|event| event.data.contains("one")));
        stream.close().await;
        assert!(!server.log().contains("panicked"), "{}", server.log());
    }
}

#[tokio::test]
async fn a_server_whose_memory_limit_is_reached_is_not_ready() {
    let server = start(&["--memory-limit", "4KiB"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append(vec![b'x'; 4096]).await;
    stream.send(&stream.post("x")).await.expect_problem(507, "storage_full");
    let (status, report) = health(&server, "/readyz").await;
    assert_eq!((status, &report["reasons"][0]["code"]), (503, &"storage_full".into()), "{report}");
    stream.delete().await.expect(204);
    assert_eq!(health(&server, "/readyz").await.0, 200);
}
