//! The observer's view of the server: health, usage of its limits, and served requests.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use streamkeeper::{DiskUsage, Offset, StreamName, Unavailable};
use streamkeeper_observer::{
    Counters, HealthFinding, NextMessage, ObservedCluster, ObservedNode, ObserverPages,
    ObserverSource, Usage,
};

use super::{OperatorGate, api};
use crate::cluster::{ClusterReport, NodeReport};
use crate::config::{LogFilter, ServerConfig};
use crate::platform::{self, descriptors};
use crate::telemetry::disk::DiskSpace;
use crate::telemetry::health::{Health, QUARANTINED, Reason};
use crate::telemetry::logging;
use crate::telemetry::traffic::Traffic;

/// Creates the observer pages. `gate` decides who may see them.
/// `addresses` are those of `--listen`.
pub(super) fn observer(
    config: &ServerConfig,
    gate: OperatorGate,
    health: Health,
    traffic: &Arc<Traffic>,
    addresses: &[SocketAddr],
) -> ObserverPages {
    let source = ServerSource {
        traffic: traffic.clone(),
        storage: config.storage.describe(),
        memory: config.limits.memory,
        // Without a cluster, the pages show all streams.
        pages: (!config.web.no_pages && health.backend.node.is_none())
            .then(|| PublicPages::of(config, addresses)),
        health: health.clone(),
    };
    let observer = ObserverPages::with_source(health.backend.keeper, gate, source);
    observer.acts(config.connections.admin_actions)
}

/// The data source of the observer.
struct ServerSource {
    health: Health,
    traffic: Arc<Traffic>,
    /// A description of the storage for humans.
    storage: String,
    /// The memory limit of the process in bytes.
    memory: Option<u64>,
    /// `None` if the server has no public pages.
    pages: Option<PublicPages>,
}

/// The address of the pages for the users of streams.
struct PublicPages {
    url: Option<String>,
    scheme: &'static str,
    address: Option<SocketAddr>,
}

impl PublicPages {
    fn of(config: &ServerConfig, addresses: &[SocketAddr]) -> Self {
        Self {
            url: config.operation.public_url.clone(),
            scheme: if config.tls.is_on() { "https" } else { "http" },
            address: addresses.first().copied(),
        }
    }

    /// The URL of the pages, for an operator who reaches this machine by the name `host`.
    fn url(&self, host: &str) -> Option<String> {
        if let Some(url) = &self.url {
            return Some(url.clone());
        }
        let address = self.address?;
        let has_own_host = !address.ip().is_unspecified() && !address.ip().is_loopback();
        let scheme = self.scheme;
        let port = address.port();
        if has_own_host {
            Some(format!("{scheme}://{address}"))
        } else {
            Some(format!("{scheme}://{host}:{port}"))
        }
    }
}

impl ObserverSource for ServerSource {
    fn findings(&self) -> Vec<HealthFinding> {
        let finding = |stops_work: bool| {
            move |Reason { code, detail }: Reason| HealthFinding {
                stops_work,
                code: code.to_owned(),
                detail,
            }
        };
        let stops = self.health.reasons().into_iter().map(finding(true));
        let mut warnings = self.health.warnings();
        // The observer warns of each quarantined stream itself, by name.
        warnings.retain(|warning| warning.code != QUARANTINED);
        stops.chain(warnings.into_iter().map(finding(false))).collect()
    }

    fn usage(&self) -> Vec<Usage> {
        let usage =
            |name: &str, used, limit, bytes| Usage { name: name.to_owned(), used, limit, bytes };
        let open = fs::read_dir("/dev/fd").map_or(0, |entries| entries.count() as u64);
        let mut usages = vec![usage("Descriptors", open, descriptors::raise_limit(), false)];
        let memory = platform::resident_memory().zip(self.memory);
        usages.extend(memory.map(|(used, limit)| usage("Memory", used, limit, true)));
        if let Some(DiskSpace { size, free }) = self.health.disk_space() {
            usages.push(usage("Disk", size.saturating_sub(free), size, true));
        }
        usages
    }

    fn facts(&self) -> Vec<(String, String)> {
        let fact = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        vec![fact("Version", env!("CARGO_PKG_VERSION")), fact("Storage", &self.storage)]
    }

    fn cluster(&self) -> Option<ObservedCluster> {
        let ClusterReport { nodes, without_owner, .. } = self.health.cluster()?;
        let nodes = nodes.into_iter().map(|node| {
            let NodeReport { name, url, shards, drains } = node;
            ObservedNode { name, url, shards, drains }
        });
        Some(ObservedCluster { nodes: nodes.collect(), without_owner })
    }

    fn disk_usage<'a>(
        &'a self,
        prefix: &'a str,
        limit: usize,
    ) -> Option<BoxFuture<'a, Result<DiskUsage, Unavailable>>> {
        Some(self.health.backend.node.as_ref()?.disk_usage(prefix, limit))
    }

    fn next_message<'a>(
        &'a self,
        name: &'a StreamName,
        from: Offset,
    ) -> Option<BoxFuture<'a, Result<NextMessage, String>>> {
        let backend = &self.health.backend;
        Some(Box::pin(api::next_message(backend.node.as_deref()?, &backend.keeper, name, from)))
    }

    fn counters(&self) -> Counters {
        self.traffic.counters()
    }

    fn stream_pages(&self, host: &str) -> Option<String> {
        Some(format!("{}/streams/", self.pages.as_ref()?.url(host)?))
    }

    fn read_only_hint(&self) -> Option<String> {
        Some("Start the server with --admin-actions to get buttons that make changes.".to_owned())
    }

    fn log_lines(&self) -> Vec<String> {
        logging::recent_lines()
    }

    fn log_filter(&self) -> Option<String> {
        logging::level().map(|level| level.as_str().to_owned())
    }

    fn set_log_filter(&self, filter: &str) -> Result<(), String> {
        let level = filter.parse::<LogFilter>().map_err(|error| error.to_string())?;
        let is_ours = logging::set_level(&level);
        is_ours.ok_or_else(|| "the program that embeds the server configures the log".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_where_the_operator_can_reach_them() {
        let pages = |address: &str, url: Option<&str>| PublicPages {
            url: url.map(str::to_owned),
            scheme: "http",
            address: Some(address.parse().expect("an address")),
        };
        for (address, url, expected) in [
            ("127.0.0.1:4437", None, "http://node-1:4437"),
            ("0.0.0.0:4437", None, "http://node-1:4437"),
            ("10.0.0.1:4437", None, "http://10.0.0.1:4437"),
            ("[fd00::1]:80", None, "http://[fd00::1]:80"),
            ("127.0.0.1:4437", Some("https://a.example"), "https://a.example"),
        ] {
            assert_eq!(pages(address, url).url("node-1").as_deref(), Some(expected), "{address}");
        }
    }
}
