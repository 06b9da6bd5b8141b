//! Flags for running and stopping the process.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use streamkeeper::protocol::subscription::SubscriptionId;

use super::variable::variables;
use super::{RestartRule, RetentionRuleList, value};

/// Minimum interval. With a shorter one, the checks would take more time than serving requests.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// Background work, restart policies, retention rules, reverse proxies and shutdown.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Operation", mut_args(variables("Operation")))]
pub struct OperationConfig {
    /// TOML file with the configuration.
    ///
    /// Its keys are the names of the flags, as in `page-size = "1MiB"`. Flags and environment
    /// variables take precedence.
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub config: Option<PathBuf>,

    /// Time between retention checks; at least 10 ms
    #[arg(
        long,
        default_value = "30s",
        value_name = "TIME",
        value_parser = value::duration(MIN_INTERVAL)
    )]
    pub retention_interval: Duration,

    /// Maximum number of retention tasks, each of which searches one stream for old messages
    #[arg(long, default_value = "5", value_name = "NUMBER", value_parser = value::count(1, 1024))]
    pub compaction_workers: usize,

    /// Maximum time of a shutdown after SIGTERM or Ctrl-C. Unfinished requests are then aborted
    #[arg(
        long,
        default_value = "10s",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub shutdown_timeout: Duration,

    /// Time for which a shutdown keeps idle connections open, because a request may be on its way.
    /// At most a quarter of --shutdown-timeout applies.
    ///
    /// A server that had no request for this long stops at once.
    #[arg(
        long,
        default_value = "500ms",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub shutdown_grace: Duration,

    /// Time between the signal and the shutdown, during which `/readyz` returns 503 but requests
    /// are served.
    ///
    /// Load balancers can remove the server in this time.
    #[arg(
        long,
        default_value = "0s",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub drain_delay: Duration,

    /// Trust `Forwarded`, `X-Forwarded-Proto` and `X-Forwarded-Host`. Use only behind a proxy that
    /// sets them.
    ///
    /// Needs --keys, --jwks or --anonymous. Has no effect with --public-url.
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub trust_forwarded: bool,

    /// Base of the URLs that the server returns, as in `Location`. Default: the `Host` of each
    /// request.
    ///
    /// It also applies to `callback_url` and `jwks_url`.
    ///
    /// Example: `https://streams.example`
    #[arg(long, value_name = "URL", value_parser = value::public_url)]
    pub public_url: Option<String>,

    /// Subscription whose backlog has its own series in the metrics. All others share one.
    ///
    /// May be repeated, or be a list with commas. Example: `mail`
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = value::subscription_id)]
    pub metrics_subscription: Vec<SubscriptionId>,

    /// Reaction to a crash of a stream's actor, such as `restarts=100,then=escalate:orders/`.
    ///
    /// Without a prefix, a policy applies to all streams. The settings and their defaults:
    /// restarts=5, period=60s, delay=0s, then=quarantine (or escalate, or stop), quarantine=60s
    /// (0s: until it is released).
    ///
    /// The delay doubles with each restart, up to the setting max-delay. If you omit that, the
    /// delays fit into the period and remain below 500ms. If you only raise delay, they grow to 30s.
    ///
    /// May be repeated, or be a list with spaces.
    #[arg(long, value_name = "SETTINGS:PREFIX", value_delimiter = ' ')]
    pub restart_policy: Vec<RestartRule>,

    /// Limits for the existing and future streams below a prefix, such as
    /// `max-age=30d,max-bytes=1GiB:logs/`.
    ///
    /// The prefix `*` means all streams, and the longest prefix wins. The settings: max-age,
    /// max-messages and max-bytes drop the oldest messages; delete-after deletes a stream that has
    /// had no append for that time; own-limits=keep (the default) or replace decides about a
    /// stream's own retention and expiry. `streamkeeper retention preview RULE` shows what a rule
    /// would remove.
    ///
    /// May be repeated, or be a list with spaces. Example: `max-age=30d,max-bytes=1GiB:logs/` and
    /// `delete-after=7d:jobs/`
    #[arg(long, value_name = "SETTINGS:PREFIX")]
    pub retention_rule: Vec<RetentionRuleList>,
}
