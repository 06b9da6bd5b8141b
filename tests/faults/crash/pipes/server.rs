//! The server that is killed and started again at the same address, and the programs that use it.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use streamkeeper_testkit::rig;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::programs::Programs;
use crate::crash::server::CheckedServer;

/// Maximum time for something that takes milliseconds.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct RestartedServer {
    dir: PathBuf,
    pub(super) address: SocketAddr,
    server: RefCell<Option<CheckedServer>>,
    is_up: watch::Sender<bool>,
    starts: Cell<usize>,
    killed_servers: Cell<usize>,
    pub(super) programs: Programs,
    /// Number of bytes that clients have seen, of all streams.
    pub(super) seen: Cell<usize>,
    /// Set after the last kill.
    pub(super) is_over: Cell<bool>,
}

impl RestartedServer {
    pub(super) async fn start(dir: &Path) -> Self {
        // A reserved port, which no client takes while the server is being restarted.
        let server = start(rig::address(), dir, 0).await;
        Self {
            dir: dir.to_owned(),
            address: server.address,
            server: RefCell::new(Some(server)),
            is_up: watch::Sender::new(true),
            starts: Cell::new(1),
            killed_servers: Cell::new(0),
            programs: Programs::default(),
            seen: Cell::new(0),
            is_over: Cell::new(false),
        }
    }

    /// Kills the server and starts it again, after a start that may be cut short.
    pub(super) async fn restart(&self, cut_short: Option<Duration>) {
        self.is_up.send_replace(false);
        let server = self.server.take().expect("it runs");
        server.kill().expect("it has run without problems");
        self.killed_servers.set(self.killed_servers.get() + 1);
        let run = self.starts.replace(self.starts.get() + 1);
        if let Some(after) = cut_short {
            let dir = self.dir.clone();
            let run = format!("{run}-cut-short");
            let killed = spawn_blocking(move || {
                let binary = streamkeeper_testkit::binary::path()?;
                CheckedServer::start_and_kill(binary, &dir, &run, after)
            });
            killed.await.expect("no panic").expect("a start without problems");
            self.killed_servers.set(self.killed_servers.get() + 1);
        }
        self.server.replace(Some(start(self.address, &self.dir, run).await));
        self.is_up.send_replace(true);
    }

    /// Waits until the server runs.
    pub(super) async fn until_up(&self) {
        let mut is_up = self.is_up.subscribe();
        let is_up = timeout(TIMEOUT, is_up.wait_for(|is_up| *is_up)).await;
        drop(is_up.expect("the server is started again").expect("the sender exists"));
    }

    /// Waits until clients have seen more data.
    pub(super) async fn progress(&self) {
        let before = self.seen.get();
        while self.seen.get() == before {
            sleep(Duration::from_millis(1)).await;
        }
    }

    pub(super) fn figures(&self) -> String {
        let Programs { killed_writers, killed_readers, .. } = &self.programs;
        let servers = self.killed_servers.get();
        let writers = killed_writers.get();
        let readers = killed_readers.get();
        format!(
            "killed: {servers} servers, {writers} writers, {readers} readers; {} bytes written",
            self.seen.get()
        )
    }
}

async fn start(address: SocketAddr, dir: &Path, run: usize) -> CheckedServer {
    let dir = dir.to_owned();
    let started = spawn_blocking(move || {
        let binary = streamkeeper_testkit::binary::path()?;
        CheckedServer::start_at(address, binary, &dir, &run.to_string())
    });
    started.await.expect("no panic").expect("the server starts")
}
