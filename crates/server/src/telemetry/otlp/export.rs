//! The exporters of the OpenTelemetry SDK.

mod collector;
mod recorder;
mod traces;

use std::time::Duration;

use metrics::Recorder;
use opentelemetry::metrics::MeterProvider;
use opentelemetry::trace::TracerProvider;
use opentelemetry::{Key, Value};
use opentelemetry_otlp::{ExporterBuildError, MetricExporter, SpanExporter, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;

use self::collector::Collector;
use self::recorder::OtlpRecorder;
pub(crate) use self::traces::{RequestSpan, Traces};
use crate::http_client::NoClient;

/// Default service name; `OTEL_SERVICE_NAME` overrides it.
const NAME: &str = "streamkeeper";

/// Time limit for sending the last data when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The exporters of traces and metrics.
#[derive(Debug, Default)]
pub(crate) struct Otlp {
    traces: Option<SdkTracerProvider>,
    metrics: Option<SdkMeterProvider>,
}

/// The reason why an export that is configured cannot start.
#[derive(Debug, thiserror::Error)]
enum Unusable {
    #[error("the connection: {0}")]
    Client(#[from] NoClient),
    #[error(transparent)]
    Exporter(#[from] ExporterBuildError),
}

impl Otlp {
    /// Starts exporters. Logs an error and exports nothing if that fails.
    pub(super) fn start(traces: bool, metrics: bool) -> Self {
        Self::build(traces, metrics).unwrap_or_else(|error| {
            tracing::error!(%error, "no traces and metrics are sent (OTEL_EXPORTER_OTLP_ENDPOINT)");
            Self::default()
        })
    }

    fn build(traces: bool, metrics: bool) -> Result<Self, Unusable> {
        let mut otlp = Self::default();
        if traces {
            let exporter = SpanExporter::builder().with_http();
            let exporter = exporter.with_http_client(Collector::new("traces")?).build()?;
            let provider = SdkTracerProvider::builder().with_batch_exporter(exporter);
            otlp.traces = Some(provider.with_resource(resource()).build());
        }
        if metrics {
            let exporter = MetricExporter::builder().with_http();
            let exporter = exporter.with_http_client(Collector::new("metrics")?).build()?;
            let provider = SdkMeterProvider::builder().with_periodic_exporter(exporter);
            otlp.metrics = Some(provider.with_resource(resource()).build());
        }
        Ok(otlp)
    }

    /// The tracer of requests that arrive by `http` or `https`, if traces are sent. Streams live
    /// below `base_paths`.
    pub(crate) fn traces(&self, scheme: &'static str, base_paths: &[String]) -> Option<Traces> {
        let provider = self.traces.as_ref()?;
        Some(Traces::new(provider.tracer(NAME), scheme, base_paths))
    }

    /// Whether metrics are exported.
    pub(crate) fn has_metrics(&self) -> bool {
        self.metrics.is_some()
    }

    /// Installs a recorder for the process, and also exports what it records if metrics are
    /// exported. `buckets` returns the bounds of a histogram by its name. Returns `false` if there
    /// is another recorder already.
    pub(crate) fn install(
        &self,
        recorder: impl Recorder + Sync + 'static,
        buckets: fn(&str) -> Vec<f64>,
    ) -> bool {
        match &self.metrics {
            Some(provider) => {
                let recorder = OtlpRecorder::new(recorder, provider.meter(NAME), buckets);
                metrics::set_global_recorder(recorder).is_ok()
            }
            None => metrics::set_global_recorder(recorder).is_ok(),
        }
    }

    /// Flushes and stops the exporters, within a time limit.
    pub(crate) async fn stop(self) {
        let Self { traces, metrics } = self;
        if traces.is_none() && metrics.is_none() {
            return;
        }
        // The shutdown blocks until the threads of the SDK have ended. They log their errors
        // themselves.
        let stopped = tokio::task::spawn_blocking(move || {
            let traces = traces.map(|provider| provider.shutdown_with_timeout(FLUSH_TIMEOUT));
            let metrics = metrics.map(|provider| provider.shutdown_with_timeout(FLUSH_TIMEOUT));
            (traces, metrics)
        });
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, stopped).await;
    }
}

/// The OpenTelemetry resource: its service name comes from the variables, or else is that of the
/// binary.
fn resource() -> Resource {
    let configured = Resource::builder().build();
    let is_named = |name: Value| !name.as_str().starts_with("unknown_service");
    if configured.get(&Key::from_static_str("service.name")).is_some_and(is_named) {
        configured
    } else {
        Resource::builder().with_service_name(NAME).build()
    }
}
