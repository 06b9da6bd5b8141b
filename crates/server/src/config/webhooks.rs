//! Flags for webhooks.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;

use super::value;
use super::variable::variables;

/// Minimum lifetime of a signing key. With a shorter one, too many keys would be published at the
/// same time.
const MIN_KEY_LIFETIME: Duration = Duration::from_secs(3600);

/// The allowed targets and the signing keys of webhooks.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Webhooks", mut_args(variables("Webhooks")))]
pub struct WebhookConfig {
    /// Allow webhooks to `http://localhost` and `http://127.0.0.x`, for development.
    ///
    /// Never use it where others can create subscriptions.
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub webhook_allow_localhost: bool,

    /// Time after which the webhook signing key is replaced; at least 1 h
    #[arg(
        long,
        default_value = "90d",
        value_name = "TIME",
        value_parser = value::duration(MIN_KEY_LIFETIME)
    )]
    pub webhook_key_lifetime: Duration,
}
