//! Runs the program beside a store, as a server or as a command.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use streamkeeper_archive::testing::S3Server;
use streamkeeper_testkit::{Client, Request, Response, binary};
use tempfile::TempDir;
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use crate::archive::lag::operators;
use crate::crash::server::CheckedServer;

pub(crate) const URL: &str = "s3://bucket/archive";
const QUICK: [&str; 6] =
    ["--archive", URL, "--archive-interval", "100ms", "--journal-segment-size", "64KiB"];

/// The program with the store of a test and nothing else in its environment.
pub(crate) fn program(store: &S3Server) -> Command {
    let mut command = Command::new(binary::path().expect("the server is built"));
    command.env_clear().envs(store.environment());
    command
}

fn run(store: &S3Server, arguments: &[&str]) -> Output {
    program(store).args(arguments).output().unwrap()
}

/// The messages of a command that must succeed.
pub(crate) fn succeeds(store: &S3Server, arguments: &[&str]) -> String {
    let output = run(store, arguments);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{arguments:?}: {said}");
    said
}

/// The message of a command that must fail.
pub(crate) fn fails(store: &S3Server, arguments: &[&str]) -> String {
    let output = run(store, arguments);
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// A temporary directory for data directories and their log files.
pub(crate) struct Place(TempDir);

impl Place {
    pub(crate) fn new() -> Self {
        Self(TempDir::new().expect("a directory"))
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The path as an argument.
    pub(crate) fn text(&self, name: &str) -> String {
        self.path(name).to_str().unwrap().to_owned()
    }

    /// Starts a server with an archive on the data directory `name`. Its segments are small, and
    /// its steps frequent.
    pub(crate) fn start(
        &self,
        name: &str,
        store: &S3Server,
        flags: &[&str],
    ) -> Result<CheckedServer, String> {
        self.start_plain(name, store, &[&QUICK, flags].concat())
    }

    /// Like [`start`](Self::start), but does not wait for the server. Dropping it kills it.
    pub(crate) fn spawn(&self, name: &str, store: &S3Server, flags: &[&str]) -> Child {
        let mut command = tokio::process::Command::from(program(store));
        command.arg("--data-dir").arg(self.path(name)).args(["--listen", "127.0.0.1:0"]);
        command.args(QUICK).args(flags).stdout(Stdio::null()).stderr(Stdio::null());
        command.kill_on_drop(true).spawn().expect("a process")
    }

    /// Starts a server with these flags only.
    pub(crate) fn start_plain(
        &self,
        name: &str,
        store: &S3Server,
        flags: &[&str],
    ) -> Result<CheckedServer, String> {
        self.start_command(name, program(store).args(flags))
    }

    /// Starts a server with any command.
    pub(crate) fn start_command(
        &self,
        name: &str,
        command: &mut Command,
    ) -> Result<CheckedServer, String> {
        command.arg("--data-dir").arg(self.path(name)).args(["--admin-listen", "127.0.0.1:0"]);
        CheckedServer::spawn(command, self.log(name)).map_err(|error| error.to_string())
    }

    /// The address of the metrics of the server on a data directory.
    pub(crate) fn operators(&self, name: &str) -> SocketAddr {
        operators(&self.log(name))
    }

    /// The sum of a metric over its labels.
    pub(crate) async fn metric(&self, name: &str, metric: &str) -> f64 {
        let metrics =
            Client::new(self.operators(name)).send(&Request::new("GET", "/metrics")).await;
        let text = String::from_utf8(metrics.expect("metrics").body).unwrap();
        let lines = text.lines().filter(|line| line.starts_with(metric));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    /// Waits until the archive has everything that the server on a data directory has.
    pub(crate) async fn caught_up(&self, name: &str) {
        let lag = "streamkeeper_archive_lag_seconds";
        until("the archive", async || self.metric(name, lag).await == 0.0).await;
    }

    pub(crate) fn log(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.log"))
    }
}

/// The size of the files in a directory.
pub(crate) fn bytes_in(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).unwrap();
    files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum()
}

pub(crate) async fn send(server: &CheckedServer, request: Request) -> Response {
    Client::new(server.address).send(&request).await.expect("a response")
}

/// Appends to a stream, which is created if necessary.
pub(crate) async fn append(
    server: &CheckedServer,
    stream: &str,
    body: impl Into<Vec<u8>>,
) -> Response {
    send(server, Request::stream("PUT", stream).content("application/octet-stream", "")).await;
    send(server, Request::stream("POST", stream).content("application/octet-stream", body)).await
}

/// Reads all pages of a stream.
pub(crate) async fn read_all(client: &mut Client, stream: &str) -> Vec<u8> {
    let mut served = Vec::new();
    let mut offset = "-1".to_owned();
    loop {
        let target = format!("{stream}?offset={offset}");
        let page = client.send(&Request::stream("GET", &target)).await.expect("a page");
        assert_eq!(page.status, 200, "{}", page.summary());
        served.extend_from_slice(&page.body);
        assert_eq!(page.position(), Some(served.len() as u64));
        if page.up_to_date() {
            return served;
        }
        offset = page.next_offset().to_string();
    }
}

/// Waits for a condition that must become true, even on a slow machine.
pub(crate) async fn until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(180);
    while !done().await {
        assert!(Instant::now() < end, "in vain: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}
