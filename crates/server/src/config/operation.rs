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
    /// Configuration file (TOML). Its keys are the names of the flags, such as
    /// `page-size = "1MiB"`. Flags and environment variables take precedence
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub config: Option<PathBuf>,

    /// Interval between checks for streams with expired data (retention)
    #[arg(
        long,
        default_value = "30s",
        value_name = "TIME",
        value_parser = value::duration(MIN_INTERVAL)
    )]
    pub retention_interval: Duration,

    /// Number of streams that retention searches concurrently for the messages to drop
    #[arg(long, default_value = "5", value_name = "NUMBER", value_parser = value::count(1, 1024))]
    pub compaction_workers: usize,

    /// Time limit for the whole shutdown. Unfinished requests are then aborted
    #[arg(
        long,
        default_value = "10s",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub shutdown_timeout: Duration,

    /// Delay between a stop signal and the shutdown. During it /readyz returns 503, but requests
    /// are still served, so that load balancers can remove the server
    #[arg(
        long,
        default_value = "0s",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub drain_delay: Duration,

    /// Trust X-Forwarded-Proto and X-Forwarded-Host, because a proxy in front of the server sets
    /// them
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub trust_forwarded: bool,

    /// Base URL of the server for its clients, such as `https://streams.example`. Default: derived
    /// from the Host header of each request
    #[arg(long, value_name = "URL", value_parser = value::public_url)]
    pub public_url: Option<String>,
}
