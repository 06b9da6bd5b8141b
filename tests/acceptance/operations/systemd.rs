//! systemd integration: readiness and stop notifications, and socket activation.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::Stdio;
use std::time::Duration;

use streamkeeper_testkit::{Connection, Request, Server, binary, rig, within};
use tokio::io::AsyncReadExt;
use tokio::net::UnixDatagram;
use tokio::process::Command;
use tokio::task::spawn_blocking;

#[tokio::test]
async fn it_is_told_when_the_server_is_ready_and_when_it_stops() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let reported = async || {
        let mut message = [0; 100];
        let length = within("a message", socket.recv(&mut message)).await.unwrap();
        String::from_utf8_lossy(&message[..length]).trim().to_owned()
    };
    let mut command = std::process::Command::new(binary::path().unwrap());
    command.args(["--listen", "127.0.0.1:0", "--storage", "memory"]).env("NOTIFY_SOCKET", &path);
    let server = spawn_blocking(move || Server::spawn(command)).await.unwrap().unwrap();
    assert_eq!(reported().await, "READY=1");
    let ended = spawn_blocking(move || server.terminate(Duration::from_secs(14)));
    assert_eq!(reported().await, "STOPPING=1");
    assert!(within("the end", ended).await.unwrap().unwrap().success());
}

/// The unit must allow what the configuration opens and the server reads.
#[test]
fn the_shipped_unit_fits_the_shipped_configuration() {
    let unit = include_str!("../../../deploy/streamkeeper.service");
    let values = |key: &str| -> Vec<&str> {
        unit.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('=')).collect()
    };
    let folder = include_str!("../../../deploy/streamkeeper.toml")
        .lines()
        .find_map(|line| line.strip_prefix("# listen-unix = \"/run/")?.split('/').next())
        .expect("an example of a Unix socket");
    assert_eq!(values("RuntimeDirectory"), [folder], "the folder of the socket is made");
    assert!(values("RuntimeDirectoryMode").is_empty(), "and others may enter it");
    assert!(
        values("ProcSubset").is_empty(),
        "/proc contains the memory and the time since the start"
    );
}

/// The socket unit replaces `listen`, so it must neither have another default, nor start for an
/// installation that has not enabled it.
#[test]
fn the_shipped_socket_is_on_loopback_and_optional() {
    let socket = include_str!("../../../deploy/streamkeeper.socket");
    assert!(socket.contains("\nListenStream=127.0.0.1:4437\n"));
    let service = include_str!("../../../deploy/streamkeeper.service");
    assert!(!service.contains("streamkeeper.socket"));
}

#[tokio::test]
async fn a_socket_with_another_address_than_listen_is_reported() {
    for is_same in [true, false] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let listen = if is_same { format!("127.0.0.1:{port}") } else { format!(":{port}") };
        let line = "exec 3<&0 0</dev/null; LISTEN_FDS=1 LISTEN_PID=$$ exec \"$@\"";
        let mut command = Command::new("bash");
        command.args(["-c", line, "bash"]).arg(binary::path().unwrap());
        command.args(["--listen", &listen, "--storage", "memory"]).kill_on_drop(true);
        command.stdin(OwnedFd::from(listener)).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut server = command.spawn().unwrap();
        within("the start", server.stdout.as_mut().unwrap().read_u8()).await.unwrap();
        rig::signal(server.id().unwrap(), rig::Signal::TERM).unwrap();
        let log = within("the end", server.wait_with_output()).await.unwrap().stderr;
        let log = String::from_utf8(log).unwrap();
        assert_eq!(log.contains("has another address"), !is_same, "{log}");
    }
}

#[tokio::test]
async fn connections_made_before_the_start_are_served() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut early = Connection::open(listener.local_addr().unwrap()).await;
    early.write(&Request::new("GET", "/readyz").encode()).await;
    // As in systemd, the first socket is descriptor 3.
    let line = "exec 3<&0 0</dev/null; LISTEN_FDS=1 LISTEN_PID=$$ exec \"$@\"";
    let mut command = Command::new("bash");
    command.args(["-c", line, "bash"]).arg(binary::path().unwrap());
    command.args(["--listen", "127.0.0.1:1", "--storage", "memory"]).kill_on_drop(true);
    command.stdin(OwnedFd::from(listener)).stdout(Stdio::null()).stderr(Stdio::null());
    let _server = command.spawn().unwrap();
    assert_eq!(early.try_response("GET").await.unwrap().status, 200);
}
