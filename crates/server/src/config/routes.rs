//! The URL paths of the server.

use clap::Args;
use clap::builder::BoolishValueParser;

use super::value;
use super::variable::variables;

/// The default of `--base-path`.
pub(crate) const DEFAULT_BASE_PATHS: [&str; 2] = ["/v1/stream", "/streams"];

/// The URL paths below which the server has streams.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Operation", mut_args(variables("Operation")))]
#[non_exhaustive]
pub struct RouteConfig {
    /// URL paths below which the streams are served. `/` is allowed.
    ///
    /// With `/v1/stream`, the stream `chat` is at `/v1/stream/chat`. All paths serve the same
    /// streams.
    ///
    /// May be repeated.
    #[arg(
        long,
        value_name = "PATH",
        value_delimiter = ',',
        default_value = DEFAULT_BASE_PATHS.join(","),
        value_parser = value::base_path
    )]
    pub base_path: Vec<String>,

    /// Confine each request to the stream in its path, for a proxy that checks access by path.
    /// Refuses forks, batches, lists, reads of many streams and subscriptions
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub confined: bool,
}
