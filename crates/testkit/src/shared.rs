//! Servers with streams in memory. Tests that run at the same time with the same flags share one.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::Server;

/// Flags with long waits for live readers, so that an event ends them, not a timeout.
pub const LONG_TIMEOUTS: &[&str] = &["--long-poll-timeout", "10m", "--sse-lifetime", "10m"];

/// Flags with short timeouts for live readers, and the smallest pages.
pub const BRISK: &[&str] =
    &["--long-poll-timeout", "500ms", "--sse-lifetime", "2s", "--page-size", "1KiB"];

/// Flags with small pages, and long waits for live readers.
pub const SMALL_PAGES: &[&str] = &["--long-poll-timeout", "10m", "--page-size", "1KiB"];

/// Timeouts whose defaults would end a wait within the [`DEADLINE`](crate::DEADLINE), and so hide
/// that the expected event never came.
const RAISED_TIMEOUTS: [&str; 5] = [
    "--long-poll-timeout",
    "--sse-lifetime",
    "--header-timeout",
    "--body-timeout",
    "--write-timeout",
];

/// Running servers by their flags. Weak, so that a server ends with the last test that uses it.
type Running = Mutex<Option<HashMap<&'static [&'static str], Weak<Server>>>>;

static RUNNING: Running = Mutex::new(None);

/// A shared server.
#[derive(Debug, Clone)]
pub struct Shared {
    server: Arc<Server>,
}

impl Shared {
    /// Returns the server with these flags, and starts it if it is not running.
    ///
    /// # Panics
    ///
    /// If the server cannot be built or started.
    pub fn with(flags: &'static [&'static str]) -> Self {
        let mut running = RUNNING.lock();
        let running = running.get_or_insert_default();
        if let Some(server) = running.get(flags).and_then(Weak::upgrade) {
            return Self { server };
        }
        let server = Arc::new(start(flags));
        running.insert(flags, Arc::downgrade(&server));
        Self { server }
    }

    /// Returns the address of the server.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }
}

/// Starts a separate server, which keeps its streams in memory. Timeouts that `flags` do not set
/// are longer than any wait of a test.
///
/// # Panics
///
/// If the server cannot be built or started.
pub fn start(flags: &[&str]) -> Server {
    let mut all = vec!["--storage", "memory"];
    for timeout in RAISED_TIMEOUTS {
        if !flags.iter().any(|flag| flag.starts_with(timeout)) {
            all.extend([timeout, "10m"]);
        }
    }
    all.extend(flags);
    Server::start(&all).expect("the server starts")
}
