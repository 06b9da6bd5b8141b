//! The real server acknowledges and shows an append only after the system call that syncs it.

use std::process::Command;

use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::{Server, Stream, binary};
use tokio::task::spawn_blocking;

/// The number of the first sync that fails, counted for each thread. A start needs fewer.
const FAILING_SYNC: usize = 30;

#[tokio::test]
async fn an_append_whose_sync_fails_is_neither_acknowledged_nor_visible() {
    if !rig::require_linux("strace") || !rig::require(Tool::Program("strace")) {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    // A seccomp filter cannot spare the syncs of the start. With -D, the server is our own child.
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "-qq", "-e", "trace=fsync,fdatasync", "-e"]);
    command.arg(format!("inject=fsync,fdatasync:error=EIO:when={FAILING_SYNC}+"));
    command.arg(binary::path().unwrap());
    command.args(["--listen", "127.0.0.1:0", "--data-dir"]).arg(data.path());
    let server = spawn_blocking(move || Server::spawn(command)).await.unwrap().unwrap();
    let stream = Stream::create(server.address(), "text/plain").await;

    // Each append waits for the previous one, so it needs a sync of its own.
    let mut acknowledged = 0;
    let refusal = loop {
        let response = stream.send(&stream.post("x")).await;
        if response.status != 204 {
            break response;
        }
        acknowledged += 1;
        assert!(acknowledged < FAILING_SYNC, "an append was acknowledged without a sync");
    };

    refusal.expect(503);
    assert!(acknowledged > 0, "{}", server.log());
    assert_eq!(stream.text().await, "x".repeat(acknowledged));
    assert_eq!(stream.tail().await, offset(acknowledged));
}
