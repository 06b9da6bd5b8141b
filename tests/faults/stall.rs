//! A disk that stops completing writes, and later continues. The test takes 40 s.

use std::process::Command;
use std::time::Duration;

use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{Client, Request, Server, Stream, binary, eventually, spawn};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

/// The number of the sync that hangs, counted for each thread. A start needs fewer.
const HANGING_SYNC: usize = 30;
const HANG: Duration = Duration::from_secs(38);

#[tokio::test]
async fn a_hanging_sync_is_reported_after_30_seconds_until_it_ends() {
    if !rig::require_linux("strace") || !rig::require(Tool::Program("strace")) {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let operators = rig::address();
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
    command.arg(format!("inject=fdatasync:delay_enter={}:when={HANGING_SYNC}", HANG.as_micros()));
    command.arg(binary::path().unwrap());
    command.args(["--listen", "127.0.0.1:0", "--admin-listen", &operators.to_string()]);
    command.arg("--data-dir").arg(data.path());
    let server = spawn_blocking(move || Server::spawn(command)).await.unwrap().unwrap();
    let address = server.address();
    let ask = async |path| Client::new(operators).send(&Request::new("GET", path)).await.unwrap();
    let reports = async || {
        assert_eq!(ask("/healthz").await.status, 200, "no container is restarted");
        let ready = ask("/readyz").await;
        let is_listed = ready.status == 503 && ready.text().contains("storage_hanging");
        // This value raises the critical alert.
        let is_unwritable =
            ask("/metrics").await.text().contains("\nstreamkeeper_storage_writable 0\n");
        [is_listed, is_unwritable]
    };

    let stream = Stream::create(address, "text/plain").await;
    let began = Instant::now();
    let appends = spawn(async move {
        for _ in 0..HANGING_SYNC {
            // The client gives up before the disk continues.
            if Client::new(address).send(&stream.post("x")).await.is_err() {
                break;
            }
        }
    });
    sleep_until(began + Duration::from_secs(22)).await;
    assert_eq!(reports().await, [false; 2], "a slow disk is no stall");
    assert!(!server.log().contains("stall"), "{}", server.log());

    sleep(Duration::from_secs(7)).await;
    eventually("the reports", async || reports().await == [true; 2]).await;
    let mut doctor = Command::new(binary::path().unwrap());
    doctor.args(["doctor", &format!("http://{address}")]);
    let findings = spawn_blocking(move || doctor.output()).await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&findings.stdout).contains("commits have waited"));
    eventually("the log", async || server.log().contains("the storage has stalled")).await;

    eventually("the end", async || server.log().contains("stall of the storage has ended")).await;
    assert_eq!(reports().await, [false; 2]);
    appends.abort();
}
