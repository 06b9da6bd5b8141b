//! The upper limit for the durations that a program sets in a [`ServerConfig`].

use super::ServerConfig;
use super::value::LONGEST;

impl ServerConfig {
    /// Reduces each duration to [`LONGEST`], as the parsers of the flags do. Adding a longer one to
    /// a time could overflow.
    pub(crate) fn with_capped_durations(mut self) -> Self {
        for duration in [
            &mut self.archive.archive_interval,
            &mut self.archive.archive_history,
            &mut self.archive.archive_max_lag,
            &mut self.cluster.cluster_lease,
            &mut self.connections.header_timeout,
            &mut self.connections.keep_alive,
            &mut self.connections.write_timeout,
            &mut self.connections.http2_ping_interval,
            &mut self.limits.body_timeout,
            &mut self.limits.max_body_time,
            &mut self.limits.dormant_after,
            &mut self.live_appends.live_append_idle,
            &mut self.operation.retention_interval,
            &mut self.operation.shutdown_timeout,
            &mut self.operation.drain_delay,
            &mut self.reads.long_poll_timeout,
            &mut self.reads.sse_lifetime,
            &mut self.reads.sse_keep_alive,
            &mut self.routes.shutdown_grace,
            &mut self.webhooks.webhook_key_lifetime,
        ] {
            *duration = LONGEST.min(*duration);
        }
        self
    }
}
