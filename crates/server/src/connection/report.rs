//! Reports on requests: the request id in log events, the access log, and trace spans.

use std::net::IpAddr;

use http::{Method, Request, StatusCode};
use streamkeeper_http::server::RequestContext;
use tokio::time::Instant;

use crate::config::log_filter::ACCESS_LOG;
use crate::telemetry::otlp::{RequestSpan, Traces};

/// The reports that are enabled.
#[derive(Debug, Clone, Default)]
pub(super) struct RequestReports {
    /// Whether to write an access log.
    pub(super) logs_access: bool,
    /// The trace exporter, if traces are enabled.
    pub(super) traces: Option<Traces>,
}

/// A request until its response is complete or aborted.
#[derive(Debug)]
pub(super) struct RequestReport {
    context: RequestContext,
    /// The reports at the end of the request, if any are enabled.
    line: Option<Box<AccessLine>>,
    span: Option<Box<RequestSpan>>,
}

/// A line of the access log. Omits the query, which may contain a signature.
#[derive(Debug)]
struct AccessLine {
    address: IpAddr,
    method: Method,
    path: String,
    begun: Instant,
    status: Option<StatusCode>,
    bytes: u64,
}

impl RequestReports {
    pub(super) fn are_wanted(&self) -> bool {
        self.logs_access || self.traces.is_some()
    }
}

impl RequestReport {
    pub(super) fn new(context: RequestContext) -> Self {
        Self { context, line: None, span: None }
    }

    /// Starts the enabled reports.
    pub(super) fn begin<B>(
        &mut self,
        reports: &RequestReports,
        request: &Request<B>,
        address: IpAddr,
    ) {
        let traces = reports.traces.as_ref();
        self.span = traces.map(|traces| traces.begin(request, address, &mut self.context).into());
        self.line = reports.logs_access.then(|| AccessLine::begin(request, address).into());
    }

    /// Runs a part of the request's work within its context.
    pub(super) fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        self.context.enter(work)
    }

    pub(super) fn answered(&mut self, status: StatusCode) {
        if let Some(line) = &mut self.line {
            line.status = Some(status);
        }
        if let Some(span) = &mut self.span {
            span.answered(status);
        }
    }

    /// Records body bytes that were passed to the connection.
    pub(super) fn sent(&mut self, bytes: usize) {
        if let Some(line) = &mut self.line {
            line.bytes += bytes as u64;
        }
    }
}

impl Drop for RequestReport {
    fn drop(&mut self) {
        if let Some(line) = &self.line {
            self.context.enter(|| line.write());
        }
    }
}

impl AccessLine {
    fn begin<B>(request: &Request<B>, address: IpAddr) -> Self {
        Self {
            address,
            method: request.method().clone(),
            path: request.uri().path().to_owned(),
            begun: Instant::now(),
            status: None,
            bytes: 0,
        }
    }

    fn write(&self) {
        let Self { address, method, path, begun, status, bytes } = self;
        // There is no status if the client disconnected before the response.
        let status = status.map(|status| status.as_u16());
        let milliseconds = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        tracing::info!(target: ACCESS_LOG, %address, %method, path, status, bytes, milliseconds, "request");
    }
}
