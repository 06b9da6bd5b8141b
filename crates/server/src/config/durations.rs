//! The upper limit for the durations that a program sets in a [`ServerConfig`].

use std::time::Duration;

use super::ServerConfig;
use super::value::LONGEST;

impl ServerConfig {
    /// Reduces each duration to [`LONGEST`]. Adding a longer one to a time could overflow.
    pub(crate) fn with_capped_durations(mut self) -> Self {
        for duration in self.durations() {
            *duration = LONGEST.min(*duration);
        }
        self
    }

    fn durations(&mut self) -> Vec<&mut Duration> {
        let mut all = vec![
            &mut self.cluster.cluster_lease,
            &mut self.connections.header_timeout,
            &mut self.connections.keep_alive,
            &mut self.connections.write_timeout,
            &mut self.connections.http2_ping_interval,
            &mut self.limits.body_timeout,
            &mut self.limits.max_body_time,
            &mut self.limits.dormant_after,
            &mut self.operation.retention_interval,
            &mut self.operation.shutdown_timeout,
            &mut self.operation.shutdown_grace,
            &mut self.operation.drain_delay,
            &mut self.reads.long_poll_timeout,
            &mut self.reads.sse_lifetime,
            &mut self.reads.sse_keep_alive,
            &mut self.webhooks.webhook_key_lifetime,
        ];
        all.extend(self.archive.durations());
        all.extend(self.live_appends.durations());
        all
    }
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;

    use clap::{Arg, Args, Command};

    use super::*;

    #[test]
    fn every_flag_with_a_duration_is_capped() {
        let command = ServerConfig::augment_args(Command::new("streamkeeper"));
        let is_duration =
            |flag: &&Arg| flag.get_value_parser().type_id() == TypeId::of::<Duration>();
        let flags = command.get_arguments().filter(is_duration).count();
        let listed = ServerConfig::default().durations().len();
        assert_eq!(listed, flags, "add the new flag to `durations`");
    }
}
