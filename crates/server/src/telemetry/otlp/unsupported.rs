//! OpenTelemetry in a build without it: nothing is exported.

use std::net::IpAddr;

use http::{Request, StatusCode};
use metrics::Recorder;
use streamkeeper_http::server::RequestContext;

#[derive(Debug, Default)]
pub(crate) struct Otlp {}

/// There are no traces.
#[derive(Debug, Clone)]
pub(crate) enum Traces {}

/// There are no spans.
#[derive(Debug)]
pub(crate) enum RequestSpan {}

impl Otlp {
    /// Reports that the configured export is not possible.
    pub(super) fn start(_traces: bool, _metrics: bool) -> Self {
        tracing::error!(
            "this build has no OpenTelemetry support, so OTEL_EXPORTER_OTLP_ENDPOINT has no effect; use a build with the feature `otlp`"
        );
        Self {}
    }

    pub(crate) fn traces(&self, _scheme: &'static str, _base_paths: &[String]) -> Option<Traces> {
        None
    }

    pub(crate) fn has_metrics(&self) -> bool {
        false
    }

    pub(crate) fn install(
        &self,
        recorder: impl Recorder + Sync + 'static,
        _buckets: fn(&str) -> Vec<f64>,
    ) -> bool {
        metrics::set_global_recorder(recorder).is_ok()
    }

    pub(crate) async fn stop(self) {}
}

impl Traces {
    pub(crate) fn begin<B>(
        &self,
        _: &Request<B>,
        _: IpAddr,
        _: &mut RequestContext,
    ) -> RequestSpan {
        match *self {}
    }
}

impl RequestSpan {
    pub(crate) fn answered(&mut self, _: StatusCode) {
        match *self {}
    }
}
