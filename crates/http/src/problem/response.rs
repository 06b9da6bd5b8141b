//! Converts errors to responses, and logs server errors.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use serde::Serialize;
use streamkeeper::Streamkeeper;
use streamkeeper::server::ServerExt;
use streamkeeper_protocol::batch_request::EntryResult;

use crate::problem::PROBLEM_JSON;
use crate::{Problem, RequestContext, header};

/// The bytes that remain of the beginning and the end of a long detail.
const KEPT_START: usize = 2048;
const KEPT_END: usize = 1024;

/// Removes the middle of a long detail. It may quote a whole request, and errors are not counted as
/// memory.
pub(crate) fn shortened(detail: String) -> String {
    if detail.len() <= KEPT_START + KEPT_END {
        return detail;
    }
    let start = &detail[..detail.floor_char_boundary(KEPT_START)];
    let end = &detail[detail.ceil_char_boundary(detail.len() - KEPT_END)..];
    format!("{start} … {end}")
}

#[derive(Serialize)]
struct ProblemBody<'a> {
    r#type: &'static str,
    title: &'static str,
    status: u16,
    detail: &'a str,
    code: &'static str,
    /// The id of the request in the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<&'a str>,
}

impl Problem {
    /// Creates the response. Server errors are logged with an id that the client also receives.
    pub(crate) fn respond(self, keeper: &Streamkeeper) -> Response {
        match self.log(keeper, None) {
            Some(request_id) => self.with_id(Some(&request_id)),
            None => self.into_response(),
        }
    }

    /// Creates the result for an entry of a batch, and logs it with the name of its stream. The
    /// access log shows only the batch.
    pub(crate) fn into_result(self, keeper: &Streamkeeper, stream: &str) -> EntryResult {
        let status = self.status.as_u16();
        let request_id = self.log(keeper, Some(stream));
        if request_id.is_none() {
            tracing::debug!(status, code = self.code, stream, "entry of a batch refused");
        }
        EntryResult { request_id, ..self.into_unlogged_result() }
    }

    /// Creates a result without logging it.
    pub(crate) fn into_unlogged_result(self) -> EntryResult {
        let headers = self.headers.into_iter().collect();
        EntryResult {
            code: Some(self.code.into()),
            detail: Some(shortened(self.detail.into())),
            ..EntryResult::of(self.status.as_u16(), header::texts(&headers), &[])
        }
    }

    /// Logs a server error, and returns the id of its request.
    fn log(&self, keeper: &Streamkeeper, stream: Option<&str>) -> Option<String> {
        if !self.status.is_server_error() {
            return None;
        }
        let request_id = match RequestContext::current() {
            Some(context) => context.id().to_string(),
            // Random, so that ids do not repeat after a restart. Seeded, so that a simulation
            // repeats them.
            None => format!("{:016x}", keeper.random()),
        };
        self.warn(Some(&request_id), stream);
        Some(request_id)
    }

    fn warn(&self, request_id: Option<&str>, stream: Option<&str>) {
        let status = self.status.as_u16();
        let cause = self.cause_or_detail();
        tracing::warn!(status, code = self.code, request_id, stream, cause, "request failed");
    }

    fn cause_or_detail(&self) -> &str {
        self.cause.as_ref().map_or(&*self.detail, |cause| cause.0.as_str())
    }

    /// Logs the failure that ends an event stream. A shutdown or a handover has no internal cause,
    /// and is not logged for each reader.
    pub(crate) fn log_end_of_events(&self) {
        if self.cause.is_some() {
            self.warn(None, None);
        }
    }

    /// The error that aborts a body whose head is sent already.
    pub(crate) fn abort(self) -> axum::Error {
        let cause = self.cause_or_detail().to_owned();
        if self.status.is_server_error() && self.code != "shutting_down" {
            tracing::warn!(code = self.code, cause, "response aborted before its end");
        }
        axum::Error::new(cause)
    }

    fn with_id(self, request_id: Option<&str>) -> Response {
        let detail = shortened(self.detail.into());
        let body = ProblemBody {
            r#type: "about:blank",
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: &detail,
            code: self.code,
            request_id,
        };
        let body = serde_json::to_vec(&body).unwrap_or_default();
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, PROBLEM_JSON);
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.extend(self.headers);
        response
    }
}

/// Creates the response, and logs a server error. Both include the request id if the surrounding
/// server provides one.
impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let request_id = RequestContext::current().map(|context| context.id().to_string());
        if self.status.is_server_error() {
            self.warn(request_id.as_deref(), None);
        }
        self.with_id(request_id.as_deref())
    }
}
