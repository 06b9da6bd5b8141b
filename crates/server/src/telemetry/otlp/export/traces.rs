//! A span for each request, from its head to the end of its response.

use std::net::IpAddr;
use std::num::{NonZeroU64, NonZeroU128};
use std::sync::Arc;

use http::{Request, StatusCode};
use opentelemetry::trace::{
    Span, SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId, TraceState,
    Tracer,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{SdkTracer, Span as SdkSpan};
use streamkeeper::TraceParent;
use streamkeeper_http::server::RequestContext;

/// The known methods (RFC 9110 and RFC 5789). Others are recorded as `_OTHER`.
const METHODS: [&str; 9] =
    ["CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "TRACE"];

/// Begins spans.
#[derive(Debug, Clone)]
pub(crate) struct Traces {
    tracer: SdkTracer,
    /// `http` or `https`.
    scheme: &'static str,
    /// The base paths of streams, each with a slash at its end.
    base_paths: Arc<[String]>,
}

/// The span of a request. Dropping it ends it.
#[derive(Debug)]
pub(crate) struct RequestSpan(SdkSpan);

impl Traces {
    pub(super) fn new(tracer: SdkTracer, scheme: &'static str, base_paths: &[String]) -> Self {
        let base_paths = base_paths.iter().map(|path| format!("{path}/")).collect();
        Self { tracer, scheme, base_paths }
    }

    /// Begins the span of a request, and stores it in `context` as the parent of later spans.
    pub(crate) fn begin<B>(
        &self,
        request: &Request<B>,
        address: IpAddr,
        context: &mut RequestContext,
    ) -> RequestSpan {
        let given = request.method().as_str();
        let path = request.uri().path();
        // Span names must have low cardinality, and clients may send any method.
        let is_known = METHODS.contains(&given);
        let (method, verb) = if is_known { (given, given) } else { ("_OTHER", "HTTP") };
        let mut attributes = vec![
            KeyValue::new("http.request.method", method.to_owned()),
            KeyValue::new("url.scheme", self.scheme),
            KeyValue::new("url.path", path.to_owned()),
            KeyValue::new("client.address", address.to_string()),
            KeyValue::new("streamkeeper.request_id", context.id().to_string()),
        ];
        if !is_known {
            attributes.push(KeyValue::new("http.request.method_original", given.to_owned()));
        }
        // The route has no stream name, because span names must have low cardinality.
        let name = match self.base_paths.iter().find(|base| path.starts_with(&***base)) {
            Some(base) => {
                let route = format!("{base}{{name}}");
                let name = format!("{verb} {route}");
                attributes.push(KeyValue::new("http.route", route));
                name
            }
            None => verb.to_owned(),
        };
        let parent = context.trace().map_or_else(Context::new, |parent| {
            let state = context.trace_state().and_then(|state| state.parse().ok());
            Context::new().with_remote_span_context(remote(parent, state.unwrap_or_default()))
        });
        let span = self.tracer.span_builder(name).with_kind(SpanKind::Server);
        let span = span.with_attributes(attributes).start_with_context(&self.tracer, &parent);
        if let Some(here) = local(span.span_context()) {
            context.set_trace(here);
        }
        RequestSpan(span)
    }
}

impl RequestSpan {
    pub(crate) fn answered(&mut self, status: StatusCode) {
        let code = i64::from(status.as_u16());
        self.0.set_attribute(KeyValue::new("http.response.status_code", code));
        if status.is_server_error() {
            self.0.set_attribute(KeyValue::new("error.type", code.to_string()));
            self.0.set_status(Status::error(""));
        }
    }
}

fn remote(parent: TraceParent, state: TraceState) -> SpanContext {
    let flags = if parent.sampled { TraceFlags::SAMPLED } else { TraceFlags::default() };
    let trace_id = TraceId::from(parent.trace_id.get());
    let span_id = SpanId::from(parent.span_id.get());
    SpanContext::new(trace_id, span_id, flags, true, state)
}

fn local(span: &SpanContext) -> Option<TraceParent> {
    Some(TraceParent {
        trace_id: NonZeroU128::new(u128::from_be_bytes(span.trace_id().to_bytes()))?,
        span_id: NonZeroU64::new(u64::from_be_bytes(span.span_id().to_bytes()))?,
        sampled: span.is_sampled(),
    })
}
