//! The process as operators see it: flags, signals, certificates, logs and metrics.

mod command_line;
mod disk_usage;
mod exposure;
mod metrics;
mod observer_actions;
mod operation;
mod other_users;
mod proxied;
mod request_ids;
mod restart;
mod shutdown;
mod systemd;
mod tracing;
