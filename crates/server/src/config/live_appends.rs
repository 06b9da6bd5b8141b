//! Limits of live appends.

use std::time::Duration;

use clap::Args;
use streamkeeper_http::HttpConfig;

use super::value;
use super::variable::variables;

/// The limits of appends whose messages are stored as they arrive.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Limits", mut_args(variables("Limits")))]
#[non_exhaustive]
pub struct LiveAppendConfig {
    /// Maximum number of open live appends. More fail with 503. `0`: no limit. Default: 10000, or
    /// fewer while --memory is nearly used up.
    ///
    /// A live append (`Stream-Append: live`) stores its messages as they arrive.
    ///
    /// Example: `10000`
    #[arg(long, value_name = "NUMBER", value_parser = value::count(0, 10_000_000))]
    pub max_live_appends: Option<usize>,

    /// Maximum pause in a live append. A longer one fails with 408. `0s`: no limit.
    ///
    /// The timeouts for other request bodies do not apply to live appends.
    #[arg(
        long,
        default_value = "1h",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub live_append_idle: Duration,
}

impl LiveAppendConfig {
    /// Passes on the flags that concern the HTTP service.
    pub(crate) fn configure(&self, http: HttpConfig) -> HttpConfig {
        let most = self.max_live_appends.unwrap_or(http.max_live_appends);
        http.max_live_appends(most).live_append_idle(self.live_append_idle)
    }

    pub(super) fn durations(&mut self) -> Vec<&mut Duration> {
        vec![&mut self.live_append_idle]
    }
}
