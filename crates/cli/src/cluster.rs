//! `streamkeeper cluster`: shows the nodes of a cluster and drains them. Also the export and the
//! import of a cluster, for `log` and `backup`.
//!
//! A build without the feature `cluster` has `cluster/unsupported.rs` in place of
//! `cluster/nodes.rs`.

#[cfg(feature = "cluster")]
mod doctor;
#[cfg(feature = "cluster")]
mod export;
#[cfg(feature = "cluster")]
mod import;
#[cfg(feature = "cluster")]
mod losses;
#[cfg_attr(not(feature = "cluster"), path = "cluster/unsupported.rs")]
mod nodes;

use std::path::Path;

use clap::{Args, Subcommand};
use streamkeeper_server::config::NatsConfig;

#[cfg(not(feature = "cluster"))]
pub(crate) use self::nodes::{ClusterExport, export, import};
#[cfg(feature = "cluster")]
pub(crate) use self::{export::ClusterExport, export::export, import::import};
use crate::terminal::exit::Failure;

/// Show the nodes of a cluster, and drain them
#[derive(Debug, Args)]
pub(crate) struct ClusterCommand {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    nats: NatsConfig,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the nodes and their shards. A dead node appears as `silent`
    Status,
    /// Check the nodes and JetStream for problems. The exit status is 1 if there are any
    ///
    /// It finds silent nodes, lost shards, and shards without an owner or a JetStream leader. It
    /// also finds NATS servers that lag, are outdated or do not sync, damaged replicas, corrupt
    /// streams, and an incomplete import. Finally, it reports the used space, nodes that cannot
    /// reach each other or cannot free space, and differences between their retention rules,
    /// API keys or clocks.
    Doctor,
    /// Move all shards of a node to the others, and wait until they have moved
    Drain {
        /// The --node-name of the node
        node: String,
    },
    /// Remove a dead node from the list if it will not return
    Forget {
        /// The --node-name of the node
        node: String,
    },
    /// Allow a drained node to own shards again
    Undrain {
        /// The --node-name of the node
        node: String,
    },
    /// Continue without the streams of a shard that JetStream has lost. Stop all nodes first
    AbandonShard {
        /// The number of the shard, as `doctor` reports it
        shard: u32,
    },
    /// Switch a running cluster to the latest stored format, which older releases cannot open
    UpgradeFormat,
}

impl ClusterCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(Failure::general)?.block_on(nodes::run(self.action, &self.nats))
    }
}

/// The server's flags for NATS, for a command that has the URLs as an argument.
#[derive(Debug, Args)]
#[command(mut_arg("nats", |flag| flag.hide(true)))]
pub(crate) struct NatsFlags {
    #[command(flatten)]
    config: NatsConfig,
}

impl NatsFlags {
    /// The settings for an argument; `None` unless it has URLs of NATS.
    pub(crate) fn of(&self, argument: &Path) -> Option<NatsConfig> {
        let is_nats = |urls: &&str| urls.starts_with("nats://") || urls.starts_with("tls://");
        let urls = argument.to_str().filter(is_nats)?.to_owned();
        Some(NatsConfig { nats: Some(urls), ..self.config.clone() })
    }
}

/// A failure of a cluster. It does not show the URLs, which may have a password.
#[cfg(feature = "cluster")]
fn failed(nats: &NatsConfig, error: &dyn std::fmt::Display) -> Failure {
    Failure::general(format!("cluster {}: {error}", nats.cluster_name))
}
