//! OpenTelemetry: traces and metrics for a collector, by OTLP over HTTP.
//!
//! Off unless the standard variable `OTEL_EXPORTER_OTLP_ENDPOINT` is set (or one of a single kind
//! of data). The SDK reads the others. An unreachable collector does not affect requests: data
//! beyond the queues of the SDK is dropped.
//!
//! Only `otlp/export.rs` uses the SDK. A build without the feature `otlp` has `otlp/unsupported.rs`
//! in its place.

mod environment;
#[cfg_attr(not(feature = "otlp"), path = "otlp/unsupported.rs")]
mod export;

use std::env;

use self::environment::Requested;
pub(crate) use self::export::{Otlp, RequestSpan, Traces};

impl Otlp {
    /// Starts the exporters that the variables `OTEL_*` configure. Must be called in a tokio
    /// runtime.
    pub(crate) fn from_environment() -> Self {
        let Requested { traces, metrics, ignored } = Requested::read(|name| env::var(name).ok());
        for variable in ignored {
            tracing::warn!("{variable}");
        }
        if traces || metrics { Self::start(traces, metrics) } else { Self::default() }
    }
}
