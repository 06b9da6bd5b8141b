//! Finds settings that have no effect because of other settings. Pure.
//!
//! These only cause a warning. [`ServerConfig::check`] refuses those whose operator would be
//! mistaken about where the streams are stored, or who may use them.

use super::file::Source;
use super::{ServerConfig, StorageKind};

/// A warning if a flag has no effect in this configuration. `name` has no dashes in front.
pub(super) fn warning(name: &str, source: Source, config: &ServerConfig) -> Option<String> {
    let ServerConfig { auth, .. } = config;
    let storage = config.storage.storage;
    let (has_effect, reason) = match name {
        // The image and the systemd unit set this variable, on the nodes of a cluster too.
        "data-dir" if source == Source::Variable && storage == StorageKind::JetStream => {
            return None;
        }
        "data-dir" | "journal-segment-size" | "journal-ahead" | "max-journal" => {
            (storage == StorageKind::Log, "without --storage log")
        }
        "read-cache" => (storage != StorageKind::Memory, "with --storage memory"),
        "memory-limit" => (
            storage == StorageKind::Memory,
            "without --storage memory; --memory limits the memory of the process",
        ),
        "cluster-name" | "nats-replicas" | "shards" => {
            (storage == StorageKind::JetStream, "without --storage jetstream")
        }
        "cluster-lease" => (config.cluster.node_name.is_some(), "without --node-name"),
        _ if name.starts_with("archive-") => {
            (config.archive.archive.is_some(), "without --archive")
        }
        _ if name.starts_with("acme-") => (config.tls.has_acme(), "without --acme-domain"),
        "admin-actions" => (
            config.connections.admin_listen.is_some(),
            "without a listener for operators: add --admin-listen 127.0.0.1:4438",
        ),
        "conceal" => (auth.has_credentials(), "without --keys or --jwks"),
        "cache" => (
            !auth.has_credentials() || !auth.anonymous.is_empty(),
            "without --anonymous, because pages that need a credential remain private",
        ),
        "trust-forwarded" => (config.operation.public_url.is_none(), "with --public-url"),
        _ => return None,
    };
    (!has_effect).then(|| format!("--{name} has no effect {reason}"))
}
