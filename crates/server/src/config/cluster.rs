//! Flags for running several nodes on a NATS JetStream cluster.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;

use super::variable::variables;
use super::{TlsConfig, value};

/// Minimum lease. With a shorter one, a busy machine would be considered dead.
const MIN_LEASE: Duration = Duration::from_secs(1);

/// The connection to JetStream, and the name and layout of the cluster.
#[derive(Debug, Clone, Args)]
#[command(
    next_help_heading = "Cluster (--storage jetstream)",
    mut_args(variables("Cluster (--storage jetstream)"))
)]
pub struct NatsConfig {
    /// URLs of NATS servers, separated by commas. They may contain a password
    /// (`nats://user:password@host`) or a token (`nats://token@host`). Default:
    /// `nats://127.0.0.1:4222`.
    ///
    /// The servers need JetStream. One reachable server is sufficient. With TLS and a host name, the
    /// certificates of the unlisted servers must contain that name too.
    ///
    /// Example: `nats://a:4222,nats://b:4222,nats://c:4222`
    #[arg(long, hide_env_values = true, value_name = "URLS", value_parser = value::text)]
    pub nats: Option<String>,

    /// NATS credentials file or NKey seed file. Read again for each connection.
    ///
    /// `nsc` writes such files. Passwords and tokens go into the URLs of --nats.
    ///
    /// Example: `/etc/streamkeeper/nats.creds`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub nats_credentials: Option<PathBuf>,

    /// CA certificates that verify the NATS servers (PEM). Turns TLS on. Default: the system's CAs.
    ///
    /// Example: `/etc/streamkeeper/nats-ca.pem`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub nats_ca: Option<PathBuf>,

    /// Client certificate for the NATS servers (PEM).
    ///
    /// Example: `/etc/streamkeeper/nats.pem`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub nats_cert: Option<PathBuf>,

    /// Private key of --nats-cert (PEM).
    ///
    /// Example: `/etc/streamkeeper/nats.key`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub nats_key: Option<PathBuf>,

    /// Name of the cluster, and prefix of its JetStream streams
    #[arg(
        long,
        default_value = "streamkeeper",
        value_name = "NAME",
        value_parser = value::name(32)
    )]
    pub cluster_name: String,

    /// Number of NATS servers that store each record.
    ///
    /// The first node sets it for the whole cluster.
    #[arg(long, default_value = "3", value_name = "NUMBER", value_parser = value::count(1, 5))]
    pub nats_replicas: usize,

    /// Number of shards, which is also the maximum number of nodes.
    ///
    /// The first node sets it for the whole cluster.
    #[arg(long, default_value = "12", value_name = "NUMBER", value_parser = value::count(1, 1024))]
    pub shards: usize,
}

/// The role of this node.
#[derive(Debug, Clone, Args)]
#[command(
    next_help_heading = "Cluster (--storage jetstream)",
    mut_args(variables("Cluster (--storage jetstream)"))
)]
pub struct ClusterConfig {
    /// The connection to JetStream.
    #[command(flatten)]
    pub nats: NatsConfig,

    /// Monitoring URLs of all NATS servers, separated by commas. The server starts only if they
    /// show `sync_interval: always`.
    ///
    /// At least one must answer. The others are checked later.
    ///
    /// Example: `http://a:8222`, `http://b:8222`, `http://c:8222`
    #[arg(long, value_name = "URLS", value_delimiter = ',', value_parser = value::public_url)]
    pub nats_monitor: Vec<String>,

    /// Start without --nats-monitor, even if NATS loses acknowledged appends in a power failure
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub nats_skip_sync_check: bool,

    /// Unique name of this node. Omit it to run a single server on JetStream.
    ///
    /// A single server takes over from the previous one.
    ///
    /// Example: `n1`
    #[arg(long, value_name = "NAME", value_parser = value::name(64))]
    pub node_name: Option<String>,

    /// URL at which the other nodes reach this node. Default: the address of --listen, if that is a
    /// single address.
    ///
    /// With TLS, it begins with `https`.
    ///
    /// Example: `http://10.0.0.1:4437`
    #[arg(long, value_name = "URL", value_parser = value::public_url)]
    pub advertise: Option<String>,

    /// CA certificates that verify the other nodes (PEM), reloaded when they change. Default: the
    /// system's CAs.
    ///
    /// Example: `/etc/streamkeeper/cluster-ca.pem`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub cluster_ca: Option<PathBuf>,

    /// Redirect (307) a request to the node that serves its stream, instead of forwarding it.
    /// Requests with credentials are still forwarded
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub cluster_redirect: bool,

    /// Time without a heartbeat after which a node loses its shards to the other nodes
    #[arg(
        long,
        default_value = "2s",
        value_name = "TIME",
        value_parser = value::duration(MIN_LEASE)
    )]
    pub cluster_lease: Duration,
}

impl ClusterConfig {
    /// Refuses a flag that only JetStream uses. Its operator expects the streams to be stored there.
    pub(crate) fn without_jetstream(&self) -> Option<String> {
        let Self { nats, .. } = self;
        let flags = [
            ("--nats", nats.nats.is_some()),
            ("--nats-credentials", nats.nats_credentials.is_some()),
            ("--nats-ca", nats.nats_ca.is_some()),
            ("--nats-cert", nats.nats_cert.is_some()),
            ("--nats-key", nats.nats_key.is_some()),
            ("--nats-monitor", !self.nats_monitor.is_empty()),
            ("--nats-skip-sync-check", self.nats_skip_sync_check),
            ("--node-name", self.node_name.is_some()),
            ("--advertise", self.advertise.is_some()),
            ("--cluster-ca", self.cluster_ca.is_some()),
            ("--cluster-redirect", self.cluster_redirect),
        ];
        let (flag, _) = flags.into_iter().find(|(_, is_given)| *is_given)?;
        Some(format!(
            "{flag} needs --storage jetstream, or the streams would remain on this machine: add \
             that flag, or remove {flag} from the flags, the variables and the configuration file"
        ))
    }

    /// Returns the contradiction among the flags of a server on JetStream, if there is one.
    pub(crate) fn contradiction(&self, tls: &TlsConfig) -> Option<&'static str> {
        let Self { nats, node_name, advertise, cluster_ca, cluster_redirect, .. } = self;
        if !cfg!(feature = "cluster") {
            return Some(
                "this build has no cluster support; --storage jetstream needs a build with the feature `cluster`",
            );
        }
        if nats.nats_cert.is_some() != nats.nats_key.is_some() {
            return Some("--nats-cert and --nats-key belong together: give both or none");
        }
        if self.nats_monitor.is_empty() && !self.nats_skip_sync_check {
            return Some(
                "--storage jetstream must check that NATS syncs each write: name the monitoring URL of each NATS server, as in --nats-monitor http://a:8222,http://b:8222,http://c:8222, or waive the check with --nats-skip-sync-check",
            );
        }
        if !self.nats_monitor.is_empty() && self.nats_skip_sync_check {
            return Some(
                "--nats-skip-sync-check would ignore --nats-monitor: give only one of them",
            );
        }
        if node_name.is_none() {
            let is_node = advertise.is_some() || cluster_ca.is_some() || *cluster_redirect;
            return is_node.then_some(
                "--advertise, --cluster-ca and --cluster-redirect need --node-name, such as n1: without it, the server is not part of a cluster",
            );
        }
        if tls.tls_self_signed {
            return Some(
                "--tls-self-signed makes a certificate that no other node trusts: give --tls-cert and --tls-key",
            );
        }
        let is_plain = advertise.as_deref().is_some_and(|url| url.starts_with("http://"));
        (tls.is_on() && is_plain)
            .then_some("--listen speaks TLS with --tls-cert, so --advertise begins with https://")
    }
}
