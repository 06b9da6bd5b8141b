//! Flags for running and stopping the process.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;

use super::value;
use super::variable::variables;

/// Minimum interval. With a shorter one, the checks would take more time than serving requests.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// Background work, reverse proxies and shutdown.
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
    /// sets them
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
}
