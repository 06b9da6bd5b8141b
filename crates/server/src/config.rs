//! The configuration of the server. Each flag has a variable: `--page-size` is
//! `STREAMKEEPER_PAGE_SIZE`.

#[cfg(feature = "acme")]
pub mod acme;
pub mod archive;
pub mod auth;
pub mod cluster;
pub mod connections;
pub(crate) mod derived;
mod durations;
pub(crate) mod exposure;
pub mod file;
pub(crate) mod file_changes;
mod ineffective;
pub mod limits;
pub mod listen;
pub mod live_appends;
pub mod log_filter;
pub mod logging;
pub(crate) mod memory;
pub mod operation;
pub mod path;
mod prefix;
pub mod quota;
pub mod reads;
pub(crate) mod reload_report;
mod removed;
pub mod restart_rule;
pub mod retention_rule;
pub mod routes;
pub mod settings;
pub(crate) mod sources;
pub mod storage;
pub mod text;
pub mod tls;
pub mod value;
pub mod variable;
pub mod web;
pub mod webhooks;

use clap::{Args, Command, FromArgMatches};
use streamkeeper::REQUEST_OVERHEAD;

#[cfg(feature = "acme")]
pub use acme::AcmeConfig;
pub use archive::ArchiveConfig;
pub use auth::AuthConfig;
pub use cluster::{ClusterConfig, NatsConfig};
pub use connections::ConnectionConfig;
pub use limits::LimitConfig;
pub use listen::ListenAddress;
pub use live_appends::LiveAppendConfig;
pub use log_filter::LogFilter;
pub use logging::{LogFormat, LoggingConfig};
pub use operation::OperationConfig;
pub use quota::StreamQuota;
pub use reads::{Cache, ReadConfig};
pub use restart_rule::RestartRule;
pub use retention_rule::RetentionRuleList;
pub use routes::RouteConfig;
pub use settings::Settings;
pub use storage::{StorageConfig, StorageKind};
pub use tls::TlsConfig;
pub use web::WebConfig;
pub use webhooks::WebhookConfig;

/// The configuration of a server.
///
/// It is a group of flags for `clap`. A program that does not parse a command line starts from the
/// defaults:
///
/// ```
/// use streamkeeper_server::{ServerConfig, config::StorageKind};
///
/// let mut config = ServerConfig::default();
/// config.storage.storage = StorageKind::Memory;
/// config.connections.listen = "localhost:0".parse()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Args)]
pub struct ServerConfig {
    /// Listeners and connections.
    #[command(flatten)]
    pub connections: ConnectionConfig,
    /// TLS.
    #[command(flatten)]
    pub tls: TlsConfig,
    /// Authentication and authorization.
    #[command(flatten)]
    pub auth: AuthConfig,
    /// Storage.
    #[command(flatten)]
    pub storage: StorageConfig,
    /// The archive of the log in object storage.
    #[command(flatten)]
    pub archive: ArchiveConfig,
    /// The cluster.
    #[command(flatten)]
    pub cluster: ClusterConfig,
    /// Reads.
    #[command(flatten)]
    pub reads: ReadConfig,
    /// Names, origins of web pages, the listing.
    #[command(flatten)]
    pub web: WebConfig,
    /// Limits of requests and streams.
    #[command(flatten)]
    pub limits: LimitConfig,
    /// Limits of live appends.
    #[command(flatten)]
    pub live_appends: LiveAppendConfig,
    /// Operation: the configuration file, restart policies, retention, shutdown, proxies and the public URL.
    #[command(flatten)]
    pub operation: OperationConfig,
    /// URL paths.
    #[command(flatten)]
    pub routes: RouteConfig,
    /// Webhooks.
    #[command(flatten)]
    pub webhooks: WebhookConfig,
    /// Log events.
    #[command(flatten)]
    pub logging: LoggingConfig,
}

impl ServerConfig {
    /// Checks the combination of flags.
    ///
    /// # Errors
    ///
    /// Two values contradict each other; the message names both flags.
    pub fn check(&self) -> Result<(), ContradictoryConfig> {
        self.contradiction().map_or(Ok(()), |message| Err(ContradictoryConfig { message }))
    }

    fn contradiction(&self) -> Option<String> {
        let found = [
            self.tls.contradiction(self.auth.keys.is_some()),
            (self.tls.has_acme() && self.storage.directory().is_none())
                .then_some("--acme-domain keeps its certificate in --data-dir, so it needs --storage log"),
            self.auth.jwt.contradiction(),
            (self.connections.redirect_listen.is_some() && !self.tls.is_on())
                .then_some("--redirect-listen needs TLS, because it redirects clients to HTTPS: give --tls-cert and --tls-key"),
            self.archive.contradiction(&self.storage),
        ];
        found
            .into_iter()
            .flatten()
            .next()
            .map(str::to_owned)
            .or_else(|| match self.storage.storage {
                StorageKind::JetStream => self.cluster.contradiction(&self.tls).map(str::to_owned),
                _ => self.cluster.without_jetstream(),
            })
            .or_else(|| self.too_small_for_a_body())
            .or_else(|| retention_rule::contradiction(&self.operation.retention_rule))
    }

    /// Checks that the limits of memory have room for the largest body.
    fn too_small_for_a_body(&self) -> Option<String> {
        let LimitConfig { max_body, max_pending, max_pending_per_stream, memory, .. } = self.limits;
        let least = max_body.saturating_add(REQUEST_OVERHEAD) as u64;
        let limits = [
            ("--memory", memory.unwrap_or(u64::MAX), least.saturating_mul(4)),
            ("--max-pending-per-stream", max_pending_per_stream as u64, least),
            ("--max-pending", max_pending as u64, least),
        ];
        let (flag, value, least) = limits.into_iter().find(|(_, value, least)| value < least)?;
        Some(format!(
            "--max-body is {max_body} bytes, so {flag} must be at least {least} bytes, and it is {value}: \
             lower --max-body or raise {flag}"
        ))
    }
}

impl Default for ServerConfig {
    /// The defaults of the flags; variables are not read.
    fn default() -> Self {
        let flags = Self::augment_args(Command::new("streamkeeper").no_binary_name(true));
        let flags = flags.mut_args(|flag| flag.env(None::<&'static str>));
        let matches = flags.get_matches_from([""; 0]);
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }
}

/// Values of flags that contradict each other, or that are unsafe together.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ContradictoryConfig {
    message: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_do_not_contradict_each_other() {
        assert_eq!(ServerConfig::default().check(), Ok(()));
    }

    #[test]
    fn a_node_of_a_cluster_keeps_nothing_for_itself() {
        let mut config = ServerConfig::default();
        config.cluster.node_name = Some("n1".to_owned());
        let message = config.check().expect_err("an error").to_string();
        assert!(message.contains("--storage jetstream"), "{message}");
        config.storage.storage = StorageKind::JetStream;
        config.cluster.nats_skip_sync_check = true;
        assert_eq!(config.check().is_ok(), cfg!(feature = "cluster"));
    }

    #[test]
    fn a_contradiction_names_both_flags_and_their_values() {
        let mut config = ServerConfig::default();
        config.limits.max_body = 5000;
        config.limits.max_pending = 6000;
        let message = config.check().expect_err("a contradiction").to_string();
        for part in ["--max-body", "5000", "--max-pending ", "6000", "6024"] {
            assert!(message.contains(part), "{part}: {message}");
        }
    }
}
