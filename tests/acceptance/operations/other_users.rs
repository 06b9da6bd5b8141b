//! On Linux, a server without credentials serves only its own user and root. A system's proxy runs
//! as another user, and need not show itself in its requests.

use std::fs::Permissions;
use std::io::Write;
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use socket2::SockRef;
use streamkeeper_testkit::rig::{self, Signal, Tool};
use streamkeeper_testkit::{Server, Stream, binary, eventually};
use tempfile::TempDir;

use super::proxied::{ADMIN, paths};

const ROOT: u32 = 0;
const OWNER: u32 = 4437;
const OTHER: u32 = 4438;

/// A folder of the server's user; `None` if the test must be skipped.
fn home() -> Option<TempDir> {
    let has = |program| rig::require(Tool::Program(program));
    if !(rig::require_linux("the users of sockets") && has("curl") && has("setpriv")) {
        return None;
    }
    let home = tempfile::tempdir_in("/tmp").unwrap();
    std::fs::set_permissions(&home, Permissions::from_mode(0o755)).unwrap();
    if chown(&home, Some(OWNER), None).is_err() {
        rig::skip("only root can act as other users");
        return None;
    }
    Some(home)
}

fn start_as_owner(flags: &[&str]) -> Server {
    let binary = binary::path().unwrap();
    let mut command = Command::new("setpriv");
    // That user may be unable to enter the folders above the binary.
    command.current_dir(binary.parent().unwrap());
    command.args([&format!("--reuid={OWNER}"), "./streamkeeper", "--storage", "memory"]);
    command.args(["--log-format", "text"]).args(ADMIN).args(flags);
    if !flags.contains(&"--listen") {
        command.args(["--listen", "127.0.0.1:0"]);
    }
    Server::spawn(command).unwrap()
}

/// The status and the body of a response to a user.
fn curl(user: u32, url: &str, flags: &[&str]) -> (u16, String) {
    let mut curl = Command::new("curl");
    curl.uid(user).env_clear().current_dir("/");
    curl.args(["-sg", "-m", "60", "-w", "\n%{http_code}", "-H", "Accept: text/html"]);
    let output = String::from_utf8(curl.args(flags).arg(url).output().unwrap().stdout).unwrap();
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

#[tokio::test]
async fn by_default_other_users_reach_only_the_health_checks() {
    let Some(home) = home() else { return };
    let socket = home.path().join("socket").display().to_string();
    let server = start_as_owner(&["--listen-unix", &socket]);
    let [clients, operators] = paths(&server).await;
    for ((address, paths), grant, way) in [
        (clients, "'*:*'", &[][..]),
        (clients, "'*:*'", &["--unix-socket", &socket]),
        (clients, "'*:*'", &["--http2-prior-knowledge"]),
        (clients, "'*:*'", &["--interface", "lo"]),
        (operators, "'admin:*'", &[]),
    ] {
        let get = |user, path| curl(user, &format!("http://{address}{path}"), way);
        for path in paths {
            let (status, text) = get(OTHER, path);
            assert_eq!(status, 403, "{path} {way:?}");
            for expected in ["proxy_not_allowed", &format!("user {OTHER}"), "--keys", grant] {
                assert!(text.contains(expected), "{text}");
            }
        }
        for (user, path) in
            [(OTHER, "/healthz"), (OTHER, "/readyz"), (OWNER, paths[0]), (ROOT, paths[0])]
        {
            assert_eq!(get(user, path).0, 200, "{user} {path} {way:?}");
        }
    }
    assert_eq!(curl(OTHER, &server.stream_url("notes"), &["-X", "DELETE"]).0, 403);
    assert_eq!(curl(OWNER, &server.stream_url("notes"), &[]), (200, "secret".to_owned()));
}

#[test]
fn other_users_are_refused_over_ipv6() {
    let Some(_home) = home() else { return };
    // A machine may have no IPv6. The second address needs only its sockets.
    for address in ["[::1]:0", "[::ffff:127.0.0.1]:0"] {
        if std::net::TcpListener::bind(address).is_ok() {
            let server = start_as_owner(&["--listen", address]);
            let statuses = [OTHER, OWNER].map(|user| curl(user, &server.stream_url(""), &[]).0);
            assert_eq!(statuses, [403, 200], "{address}");
        }
    }
}

#[tokio::test]
async fn an_anonymous_grant_opens_its_own_listener_to_other_users() {
    let Some(_home) = home() else { return };
    for (grant, statuses) in [("*:*", [200, 403]), ("admin:*", [403, 200])] {
        let server = start_as_owner(&["--anonymous", grant]);
        let get = |(address, [path, ..]): (_, [_; 4])| {
            curl(OTHER, &format!("http://{address}{path}"), &[]).0
        };
        assert_eq!(paths(&server).await.map(get), statuses, "{grant}");
    }
}

#[test]
fn a_server_that_cannot_learn_the_user_serves_it() {
    let Some(_home) = home() else { return };
    let server = rig::without_netlink(|| start_as_owner(&[]));
    assert_eq!(curl(OTHER, &server.stream_url(""), &[]).0, 200);
}

/// The kernel reports root as the user of a closed socket, and knows none that was reset.
#[tokio::test]
async fn a_client_that_has_closed_its_connection_is_not_root() {
    let Some(_home) = home() else { return };
    let server = start_as_owner(&["--access-log"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    rig::signal(server.pid(), Signal::STOP).unwrap();
    eventually("the server is stopped", async || rig::is_stopped(server.pid())).await;
    for linger in [None, Some(Duration::ZERO)] {
        let mut client = TcpStream::connect(server.address()).unwrap();
        client.write_all(&stream.post("blind").encode()).unwrap();
        SockRef::from(&client).set_linger(linger).unwrap();
    }
    rig::signal(server.pid(), Signal::CONT).unwrap();
    eventually("both requests are refused", async || {
        server.log().matches("status=403").count() == 2
    })
    .await;
    assert_eq!(stream.text().await, "");
}
