//! Messages about a server that has started.

use std::io::{self, Write};

use super::Server;
use crate::config::{ServerConfig, retention_rule};

impl Server {
    /// Logs the addresses and the retention rules.
    pub(super) fn log_start(&self, config: &ServerConfig) {
        for address in &self.addresses {
            let storage = config.storage.describe();
            tracing::info!(%address, storage, version = env!("CARGO_PKG_VERSION"), "started");
        }
        let rules = retention_rule::to_text(&config.operation.retention_rule);
        if !rules.is_empty() {
            tracing::info!(rules, "retention rules in effect");
        }
        if cfg!(debug_assertions) {
            tracing::info!("this is a debug build; measure speed with `cargo run --release`");
        }
        for address in self.admin_addresses() {
            tracing::info!(%address, "listening for operators (--admin-listen)");
        }
        if self.admin_addresses().is_empty() {
            tracing::info!(
                "to watch the supervision tree in the observer, start with --admin-listen 127.0.0.1:4438"
            );
        }
        if self.listeners.sockets.has_public_operators() && config.auth.has_credentials() {
            tracing::warn!(
                "--admin-listen is not a loopback address and has no TLS: credentials of operators are sent unencrypted"
            );
        }
    }

    /// Prints the addresses to standard output for scripts: the port may be random.
    pub(super) fn announce(&self, config: &ServerConfig) {
        let storage = config.storage.describe();
        let streams = self.addresses.first().map(|address| {
            let scheme = if config.tls.is_on() { "https" } else { "http" };
            format!("streamkeeper listening on {scheme}://{address} (storage: {storage})")
        });
        let admin = self.admin_addresses();
        let admin = admin.first().map(|address| format!("operators at http://{address}/observer/"));
        for line in streams.into_iter().chain(admin) {
            // A closed or full standard output is no reason not to serve.
            if let Err(error) = writeln!(io::stdout(), "{line}") {
                tracing::warn!(%error, "cannot write the address to standard output");
            }
        }
    }
}
