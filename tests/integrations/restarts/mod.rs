//! Restarts on a socket that stays open, as under systemd. Clients without retries must not notice
//! them, neither directly nor behind the shipped nginx file.
//!
//! Each client appends `0;`, `1;` and so on to its streams, and follows them with long-polls until
//! the test closes its input. With `STREAMKEEPER_LONG=1` the server restarts 100 times.

mod clients;
mod demo;

use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Stdio;

use socket2::SockRef;
use streamkeeper_testkit::rig::{self, Signal, Tool, python};
use streamkeeper_testkit::{DEADLINE, Stream, binary, spawn, until, within};
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::proxies::shipped::nginx_before;

/// Number of streams for each library and each way to the server.
const STREAMS: usize = 2;

#[tokio::test(flavor = "multi_thread")]
async fn clients_without_retries_notice_no_restart() {
    if ![Tool::Program("nginx"), Tool::Program("node"), Tool::Python].into_iter().all(rig::require)
    {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    // The backlog of the socket unit.
    SockRef::from(&socket).listen(4096).unwrap();
    let address = socket.local_addr().unwrap();
    let mut server = start_server(&socket, data.path());
    let nginx = nginx_before(address).await;
    let ways = [address, nginx.address];
    let of_fetch = create_streams(ways, STREAMS).await;
    let of_httpx = create_streams(ways, STREAMS).await;
    let of_reqwest = create_streams(ways, STREAMS).await;
    let of_live_writers = create_streams(ways, 1).await;

    let python = python::install().unwrap();
    let programs = [
        start_program("node", &["fetch.mjs"], &of_fetch),
        start_program(python.to_str().unwrap(), &["with_httpx.py"], &of_httpx),
        start_program("node", &["--experimental-eventsource", "events.mjs"], &of_live_writers),
    ];
    let (stop, stopped) = watch::channel(false);
    let mut tasks = vec![spawn(clients::reqwest(urls(&of_reqwest), stopped.clone()))];
    for stream in &of_live_writers {
        tasks.push(spawn(clients::live_writer(stream.clone(), stopped.clone())));
    }

    let streams = [of_fetch, of_httpx, of_reqwest, of_live_writers].concat();
    let restarts = if rig::is_long() { 100 } else { 3 };
    for _ in 0..restarts {
        until_all_grow(&streams).await;
        rig::signal(server.id().unwrap(), Signal::TERM).unwrap();
        assert!(within("the end of the server", server.wait()).await.unwrap().success());
        server = start_server(&socket, data.path());
    }
    until_all_grow(&streams).await;

    stop.send_replace(true);
    for task in tasks {
        within("the end of a client", task).await.unwrap();
    }
    for program in programs {
        let ended = within("the end of a client", program.wait_with_output()).await.unwrap();
        assert!(ended.status.success(), "a client has failed, see above: {}", ended.status);
    }
    let mut appends = 0;
    for stream in &streams {
        let text = stream.text().await;
        let count = text.matches(';').count();
        assert_eq!(text, (0..count).map(clients::message).collect::<String>());
        appends += count;
    }
    eprintln!("{restarts} restarts, {appends} appends");
}

fn start_server(socket: &TcpListener, data: &Path) -> Child {
    // As in systemd, the first socket is descriptor 3.
    let line = "exec 3<&0 0</dev/null; LISTEN_FDS=1 LISTEN_PID=$$ exec \"$@\"";
    let mut command = Command::new("bash");
    command.args(["-c", line, "bash"]).arg(binary::path().unwrap());
    command.args(["--listen", "127.0.0.1:0", "--long-poll-timeout", "500ms"]);
    command.args(["--log-level", "error", "--data-dir"]).arg(data);
    if !rig::is_long() {
        // The gate shares its cores, and may pause a client for longer than the default.
        command.args(["--shutdown-grace", "2s"]);
    }
    command.stdin(OwnedFd::from(socket.try_clone().unwrap())).stdout(Stdio::null());
    command.kill_on_drop(true).spawn().unwrap()
}

async fn create_streams(ways: [SocketAddr; 2], count: usize) -> Vec<Stream> {
    let mut streams = Vec::new();
    for way in ways.repeat(count) {
        streams.push(Stream::create(way, "text/plain").await);
    }
    streams
}

fn urls(streams: &[Stream]) -> Vec<String> {
    streams.iter().map(|stream| format!("http://{}{}", stream.address, stream.path)).collect()
}

/// Starts a script of this folder with the URLs of its streams.
fn start_program(program: &str, arguments: &[&str], streams: &[Stream]) -> Child {
    let mut command = Command::new(program);
    command.current_dir(rig::repository().join("tests/integrations/restarts"));
    command.args(arguments).args(urls(streams)).stdin(Stdio::piped());
    command.kill_on_drop(true).spawn().unwrap()
}

/// Waits until every writer has appended again, so that each restart meets all of them at work.
async fn until_all_grow(streams: &[Stream]) {
    let tail = async |stream: &Stream| stream.read("offset=now").await.next_offset();
    let mut tails = Vec::new();
    for stream in streams {
        tails.push(tail(stream).await);
    }
    for (stream, before) in streams.iter().zip(tails) {
        let has_grown = async || (tail(stream).await != before).then_some(());
        until(DEADLINE, "an append; a client that has failed reports it above", has_grown).await;
    }
}
