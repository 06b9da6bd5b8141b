//! Log events.

use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};

use super::LogFilter;
use super::variable::variables;

/// Level and format of log events.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Logging", mut_args(variables("Logging")))]
pub struct LoggingConfig {
    /// `text` or `json`, on standard error
    #[arg(long, default_value = "text")]
    pub log_format: LogFormat,

    /// `off`, `error`, `warn`, `info`, `debug` or `trace`, or directives such as
    /// `info,streamkeeper=debug`
    #[arg(long, default_value = "info", value_name = "FILTER")]
    pub log_level: LogFilter,

    /// Log each request when its response is sent.
    ///
    /// A line contains the address, method, path, status, bytes and time. These lines use the
    /// target `streamkeeper::access`, and ignore --log-level.
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub access_log: bool,
}

/// Format of log events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum LogFormat {
    /// For people
    Text,
    /// One JSON object per line
    Json,
}
