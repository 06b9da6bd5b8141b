//! Reads: pages, live reads, caches.

use std::time::Duration;

use clap::{Args, ValueEnum};

use super::value;
use super::variable::variables;

/// Minimum page size. With a smaller one, the headers would outweigh the data.
const MIN_PAGE_BYTES: u64 = 1 << 10;

/// Maximum page size, because clients must be able to hold a page in memory.
const MAX_PAGE_BYTES: u64 = 1 << 30;

/// Minimum duration of a live read. With a shorter one, clients would reconnect all the time.
const MIN_LIVE: Duration = Duration::from_millis(10);

/// Options of catch-up and live reads.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Reads", mut_args(variables("Reads")))]
pub struct ReadConfig {
    /// Maximum bytes of messages in one response (a page); at least 1 KiB. A larger message is
    /// returned as its own page. A reader can lift the limit with `page-size=all`
    #[arg(
        long,
        default_value = "64MiB",
        value_name = "SIZE",
        value_parser = value::bytes(MIN_PAGE_BYTES, MAX_PAGE_BYTES)
    )]
    pub page_size: u64,

    /// Largest text or JSON page that is compressed for clients that accept gzip. `0` disables
    /// compression
    #[arg(
        long,
        default_value = "16MiB",
        value_name = "SIZE",
        value_parser = value::bytes(0, value::LARGEST)
    )]
    pub max_compressed_page: u64,

    /// Maximum time that a long-poll waits for new data
    #[arg(
        long,
        default_value = "30s",
        value_name = "TIME",
        value_parser = value::duration(MIN_LIVE)
    )]
    pub long_poll_timeout: Duration,

    /// Maximum duration of a connection with server-sent events (SSE). Its client then reconnects
    #[arg(
        long,
        default_value = "60s",
        value_name = "TIME",
        value_parser = value::duration(MIN_LIVE)
    )]
    pub sse_lifetime: Duration,

    /// Idle time after which the server sends an SSE comment, so that proxies keep the connection
    /// open. `0s` disables it
    #[arg(
        long,
        default_value = "15s",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub sse_keep_alive: Duration,

    /// `Cache-Control` of cacheable pages: `private`, or `public` for a CDN. A shared cache serves
    /// public pages without asking a login in your proxy
    #[arg(long, default_value = "private")]
    pub cache: Cache,
}

/// Caches that may store pages of old messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Cache {
    /// Shared caches too
    Public,
    /// Only the reader's own
    Private,
}
