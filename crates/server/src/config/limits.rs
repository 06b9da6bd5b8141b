//! Limits of requests and streams.

use std::time::Duration;

use clap::Args;

use super::quota::InvalidQuota;
use super::variable::variables;
use super::{StreamQuota, value};

/// Limits of rates, sizes and memory.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Limits", mut_args(variables("Limits")))]
pub struct LimitConfig {
    /// Requests per second for each client. Each entry of a batch request counts as one request.
    /// Further requests fail with 429.
    ///
    /// A client is identified by its key or token, or else by its address (in IPv6, its /64
    /// network). It may use one second's allowance in a single burst. Default: unlimited.
    ///
    /// Example: `1000`
    #[arg(long, value_name = "NUMBER", value_parser = value::count(1, 10_000_000))]
    pub max_request_rate: Option<usize>,

    /// Appended bytes per second for each client. Further appends fail with 429.
    ///
    /// Clients are identified as for --max-request-rate. A burst always fits one body. Default:
    /// unlimited.
    ///
    /// Example: `10MiB`
    #[arg(long, value_name = "SIZE", value_parser = value::bytes(1 << 10, 1 << 35))]
    pub max_append_rate: Option<u64>,

    /// Maximum bytes of messages in one stream. Beyond it, appends fail with 507 until retention
    /// removes data. `0`: no limit
    #[arg(
        long,
        default_value = "0",
        value_name = "SIZE",
        value_parser = value::bytes(0, value::LARGEST)
    )]
    pub max_stream_bytes: u64,

    /// Maximum number of live readers (long-poll, SSE and raw) of all streams. More fail with 503.
    /// `0`: no limit
    #[arg(
        long,
        default_value = "0",
        value_name = "NUMBER",
        value_parser = value::count(0, 10_000_000)
    )]
    pub max_live_readers: usize,

    /// Maximum number of live readers of one stream. More fail with 503. `0`: no limit
    #[arg(
        long,
        default_value = "0",
        value_name = "NUMBER",
        value_parser = value::count(0, 10_000_000)
    )]
    pub max_stream_readers: usize,

    /// Limits below a prefix, such as `streams=1000,bytes=10GiB:acme/`. Writes beyond them fail
    /// with 507.
    ///
    /// A quota can limit streams, bytes, forks, producers and subscriptions.
    ///
    /// May be repeated, or be a list with spaces.
    #[arg(long, value_name = "LIMITS:PREFIX", value_delimiter = ' ', value_parser = quota)]
    pub quota: Vec<StreamQuota>,

    /// Maximum size of a request body. A larger one fails with 413
    #[arg(
        long,
        default_value = "16MiB",
        value_name = "SIZE",
        value_parser = value::request_bytes(1)
    )]
    pub max_body: usize,

    /// Maximum pause in a request body. A longer one fails with 408
    #[arg(
        long,
        default_value = "30s",
        value_name = "TIME",
        value_parser = value::duration(Duration::from_millis(10))
    )]
    pub body_timeout: Duration,

    /// Maximum time of a whole request body. A slower one fails with 408
    #[arg(
        long,
        default_value = "10m",
        value_name = "TIME",
        value_parser = value::duration(Duration::from_millis(10))
    )]
    pub max_body_time: Duration,

    /// Memory that the process may use; at least 128 MiB. Default: the machine's memory, or the
    /// cgroup's limit.
    ///
    /// Pending requests, responses and caches share a third of it. Their limits are lowered in
    /// proportion if necessary.
    ///
    /// Example: `2GiB`
    #[arg(long, value_name = "SIZE", value_parser = value::bytes(128 << 20, value::LARGEST))]
    pub memory: Option<u64>,

    /// Maximum bytes of responses that clients have not read yet
    #[arg(
        long,
        default_value = "256MiB",
        value_name = "SIZE",
        value_parser = value::request_bytes(1 << 20)
    )]
    pub max_outgoing: usize,

    /// Size of the cache of the newest messages of all streams
    #[arg(
        long,
        default_value = "64MiB",
        value_name = "SIZE",
        value_parser = value::request_bytes(0)
    )]
    pub tail_cache: usize,

    /// Maximum bytes of requests in progress. Each request counts as its body plus 1 KiB. Further
    /// requests fail with 503. Bodies that are still arriving may use half of this limit
    #[arg(
        long,
        default_value = "256MiB",
        value_name = "SIZE",
        value_parser = value::request_bytes(1025)
    )]
    pub max_pending: usize,

    /// Maximum bytes of requests in progress for one stream. Further requests fail with 503
    #[arg(
        long,
        default_value = "64MiB",
        value_name = "SIZE",
        value_parser = value::request_bytes(1025)
    )]
    pub max_pending_per_stream: usize,

    /// Idle time after which a stream becomes dormant: its actor stops until the next request,
    /// which frees its memory. `0s`: never
    #[arg(
        long,
        default_value = "60s",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub dormant_after: Duration,

    /// If more streams than this are active, idle ones become dormant before --dormant-after.
    /// Default: 10000, which streams that are used every few seconds may exceed as far as --memory
    /// allows.
    ///
    /// Example: `10000`
    #[arg(long, value_name = "NUMBER", value_parser = value::count(1, 1_000_000_000))]
    pub max_awake_streams: Option<usize>,
}

impl LimitConfig {
    /// The number of active streams above which idle ones become dormant early.
    pub(crate) fn awake_streams(&self) -> usize {
        self.max_awake_streams.unwrap_or(streamkeeper::SystemConfig::default().awake_streams)
    }
}

/// Parses a quota of a list. An empty one, as between two spaces, has no limits.
fn quota(text: &str) -> Result<StreamQuota, InvalidQuota> {
    match text {
        "" => Ok(StreamQuota::default()),
        text => text.parse(),
    }
}
