//! Reports on the running server: log events, metrics, traces, and health.

mod backlog;
pub mod descriptions;
pub(crate) mod disk;
pub(crate) mod health;
pub mod logging;
pub(crate) mod metrics;
pub(crate) mod otlp;
pub(crate) mod requests;
pub(crate) mod traffic;
