//! Sends a request of the protocol, with credentials and retries, and reads the whole response.

mod redirect;
mod retries;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

pub(crate) use self::retries::Retries;
use crate::batch::Joined;
use crate::error::BufferedResponse;
use crate::hurry::{self, OVERDUE};
use crate::transport::{Expected, TransportBody, TransportError};
use crate::{Client, RequestContext, RequestError, Value};

/// Whether a request may be sent again after an attempt that may have been executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeatable {
    Always,
    /// Only if the attempt cannot have been executed.
    IfNotExecuted,
    /// Except after a timeout, because the caller then sends another kind of request.
    UnlessSilent,
}

/// A request before credentials and query are added.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) url: Arc<str>,
    pub(crate) parameters: Vec<(&'static str, String)>,
    pub(crate) headers: HeaderMap,
    pub(crate) extra: Arc<[(HeaderName, Value)]>,
    pub(crate) extra_parameters: Arc<[(String, Value)]>,
    pub(crate) body: Bytes,
    pub(crate) repeatable: Repeatable,
    pub(crate) timeout: Duration,
    /// Whether a 202 has lines of progress before the outcome. The timeout applies to each line.
    pub(crate) has_progress: bool,
    /// Whether a retry may ask for a smaller page, after a body that has broken off.
    pub(crate) may_shrink: bool,
    pub(crate) expected: Expected,
}

/// The parameter that limits a page, and the least value that a retry asks for.
pub(crate) const PAGE_SIZE: &str = "page-size";
const MIN_PAGE_BYTES: usize = 16 << 10;

/// A failed attempt.
struct Failed {
    error: RequestError,
    retry_after: Option<Duration>,
    /// The bytes that have arrived of a body that has broken off.
    received: usize,
}

impl Call {
    pub(crate) fn context(&self) -> RequestContext {
        RequestContext { method: self.method.clone(), url: self.url.clone(), in_doubt: false }
    }

    /// The value of a header that [`Self::header`] has added.
    pub(crate) fn text_of(&self, name: &str) -> Option<String> {
        Some(String::from_utf8_lossy(self.headers.get(name)?.as_bytes()).into_owned())
    }

    /// Asks for a page that is smaller than the part that the network has let through.
    fn shrink_below(&mut self, received: usize) {
        self.parameters.retain(|(name, _)| *name != PAGE_SIZE);
        self.parameters.push((PAGE_SIZE, (received / 2).max(MIN_PAGE_BYTES).to_string()));
    }

    /// Adds a header with a value from the caller, which may be invalid.
    pub(crate) fn header(&mut self, name: &'static str, value: &str) -> Result<(), RequestError> {
        // From bytes, because the conversion of a string accepts only ASCII.
        let value = HeaderValue::try_from(value.as_bytes()).map_err(|_| RequestError::Invalid {
            context: self.context(),
            reason: format!("{value:?} cannot be the value of the header {name}"),
        })?;
        self.headers.insert(HeaderName::from_static(name), value);
        Ok(())
    }
}

impl Client {
    /// Creates a request for the names of the server, or of the folder.
    pub(crate) fn call_for_names(&self) -> Call {
        if !self.0.is_folder {
            // Without a trailing slash, because a router that nests the server may not match one.
            return self.call(Method::GET, self.url());
        }
        let mut call = self.call(Method::GET, format!("{}/", self.url()));
        call.parameters.push(("list", "true".to_owned()));
        call
    }

    /// Creates an idempotent request without a body.
    pub(crate) fn call(&self, method: Method, url: impl Into<Arc<str>>) -> Call {
        Call {
            method,
            url: url.into(),
            parameters: Vec::new(),
            headers: HeaderMap::new(),
            extra: Arc::default(),
            extra_parameters: Arc::default(),
            body: Bytes::new(),
            repeatable: Repeatable::Always,
            timeout: self.0.timeout,
            has_progress: false,
            may_shrink: false,
            expected: Expected::default(),
        }
    }

    /// Sends a request, and retries it after 5xx and 429 as long as the policy allows.
    pub(crate) async fn execute(&self, call: &Call) -> Result<BufferedResponse, RequestError> {
        self.execute_recording(call, &mut Retries::default()).await
    }

    /// Like [`execute`](Self::execute), for a caller that needs the retries after an error too.
    pub(crate) async fn execute_recording(
        &self,
        call: &Call,
        retries: &mut Retries,
    ) -> Result<BufferedResponse, RequestError> {
        let mut call = Cow::Borrowed(call);
        loop {
            let attempt = tokio::select! {
                biased;
                attempt = self.attempt(&call) => attempt,
                response = self.attempts_beside(&call, retries) => Ok(response),
            };
            let failed = match attempt {
                Ok(response) => {
                    return Ok(BufferedResponse { in_doubt: retries.in_doubt, ..response });
                }
                Err(failed) => failed,
            };
            if call.may_shrink && failed.received > 0 {
                call.to_mut().shrink_below(failed.received);
            }
            retries.next(self, &call, failed).await?;
        }
    }

    /// Repeats a request beside its running attempt while its owner is stopping. An outage may have
    /// swallowed that attempt, whose timeout is longer than the stop. It may also be just slow.
    async fn attempts_beside(&self, call: &Call, retries: &mut Retries) -> BufferedResponse {
        if call.repeatable != Repeatable::Always {
            return std::future::pending().await;
        }
        hurry::until_stopping().await;
        let mut next_start = Instant::now() + OVERDUE;
        loop {
            sleep_until(next_start).await;
            self.note_silence(next_start - OVERDUE);
            next_start += OVERDUE;
            retries.in_doubt = true;
            // Boxed, because this rare case would double the size of each request's future.
            if let Ok(Ok(response)) = timeout_at(next_start, Box::pin(self.attempt(call))).await {
                return response;
            }
        }
    }

    async fn attempt(&self, call: &Call) -> Result<BufferedResponse, Failed> {
        let whole = async { self.whole(call, self.open_once(call).await?).await };
        let response = if call.has_progress {
            Box::pin(self.attempt_with_progress(call)).await?
        } else {
            self.in_time(call, whole).await?
        };
        let status = response.status;
        let transient = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        if transient || status == StatusCode::UNAUTHORIZED {
            let retry_after = response.retry_after();
            let error = RequestError::from_response(call.context(), &response);
            return Err(Failed { retry_after, ..Failed::of(error) });
        }
        Ok(response)
    }

    async fn attempt_with_progress(&self, call: &Call) -> Result<BufferedResponse, Failed> {
        let response = self.in_time(call, self.open_once(call)).await?;
        if response.status() != StatusCode::ACCEPTED {
            return self.in_time(call, self.whole(call, response)).await;
        }
        let outcome = self.follow_erasure(call, response.into_body(), drop).await;
        outcome.map_err(Failed::of)
    }

    /// Sends a request with retries, and returns a successful response before its body is read. The
    /// inner error is a final error response.
    pub(crate) async fn open(
        &self,
        call: &Call,
    ) -> Result<Result<http::Response<TransportBody>, BufferedResponse>, RequestError> {
        let mut retries = Retries::default();
        loop {
            let failed = match self.in_time(call, self.open_once(call)).await {
                Ok(response) if response.status().is_success() => return Ok(Ok(response)),
                Ok(response) => match self.refused(call, response).await {
                    Ok(response) => return Ok(Err(response)),
                    Err(failed) => failed,
                },
                Err(failed) => failed,
            };
            retries.next(self, call, failed).await?;
        }
    }

    /// Reads an error response, which is either final or can be retried.
    async fn refused(
        &self,
        call: &Call,
        response: http::Response<TransportBody>,
    ) -> Result<BufferedResponse, Failed> {
        let response = self.in_time(call, self.whole(call, response)).await?;
        let error = RequestError::from_response(call.context(), &response);
        let is_final = !error.is_retryable() && response.status != StatusCode::UNAUTHORIZED;
        if is_final {
            Ok(response)
        } else {
            Err(Failed { retry_after: response.retry_after(), ..Failed::of(error) })
        }
    }

    /// Makes one attempt up to the head of the response, and a second one with new credentials
    /// after a 401.
    async fn open_once(&self, call: &Call) -> Result<http::Response<TransportBody>, Failed> {
        let response = self.send(call).await?;
        let computed = |values: &[(HeaderName, Value)]| values.iter().any(|(_, v)| v.is_computed());
        if response.status() != StatusCode::UNAUTHORIZED
            || !(computed(&self.0.headers) || computed(&call.extra))
        {
            return Ok(response);
        }
        drop(response);
        self.send(call).await
    }

    /// Sends a request and follows redirects. Another server gets no credentials.
    async fn send(&self, call: &Call) -> Result<http::Response<TransportBody>, Failed> {
        let mut request = self.request(call).await.map_err(Failed::of)?;
        let mut other_server = None;
        for _ in 0..=redirect::MAX_REDIRECTS {
            let from = request.uri().clone();
            let response = self.0.transport.send(request).await;
            let response = response.map_err(|error| Failed::network(call, error))?;
            let Some(to) = redirect::target(&from, &response) else {
                return match other_server.filter(|_| response.status() == StatusCode::UNAUTHORIZED)
                {
                    None => Ok(response),
                    Some(to) => Err(Failed::of(self.without_credentials(call, &to))),
                };
            };
            drop(response);
            request = self.request(call).await.map_err(Failed::of)?;
            *request.uri_mut() = to.as_str().parse().map_err(|error| {
                let reason = format!("the server redirects to {to}: {error}");
                Failed::of(RequestError::Protocol { context: call.context(), reason })
            })?;
            other_server = None;
            if !redirect::is_same_server(&call.url, &to) {
                let values = self.0.headers.iter().chain(call.extra.iter());
                for (name, _) in values.filter(|(name, _)| !call.headers.contains_key(name)) {
                    request.headers_mut().remove(name);
                }
                other_server = Some(to);
            }
        }
        let reason = format!("more than {} redirects", redirect::MAX_REDIRECTS);
        Err(Failed::of(RequestError::Protocol { context: call.context(), reason }))
    }

    /// The error for a redirect to a server that wants credentials.
    fn without_credentials(&self, call: &Call, to: &url::Url) -> RequestError {
        let detail = format!(
            "the server redirects to {to}, which gets no credentials because it is another server; use its URL"
        );
        RequestError::Unauthorized { context: call.context(), detail }
    }

    async fn request(&self, call: &Call) -> Result<http::Request<Bytes>, RequestError> {
        let invalid = |reason: String| RequestError::Invalid { context: call.context(), reason };
        // Parsing removes such a segment, so a part of a name could lead to another user's stream.
        if call.url.split('/').any(|segment| matches!(segment, "." | "..")) {
            return Err(invalid("a name must have no segment `.` or `..`".to_owned()));
        }
        // The function of a computed value may ask a service, which can have an outage too.
        let unavailable = |reason| Failed::network(call, TransportError::not_sent(reason)).error;
        let mut parameters: Vec<(String, String)> = call
            .parameters
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .collect();
        for (name, value) in self.0.parameters.iter().chain(call.extra_parameters.iter()) {
            let value = value.get().await;
            let value = value.map_err(|e| unavailable(format!("the parameter {name}: {e}")))?;
            parameters.push((name.clone(), value));
        }
        parameters.sort();
        let mut url = url::Url::parse(&call.url).map_err(|error| invalid(error.to_string()))?;
        if !parameters.is_empty() {
            url.query_pairs_mut().extend_pairs(parameters);
        }
        let mut request = http::Request::new(call.body.clone());
        *request.method_mut() = call.method.clone();
        request.extensions_mut().insert(call.expected.clone());
        // The query may contain a credential, so the message omits it.
        *request.uri_mut() = url
            .as_str()
            .parse()
            .map_err(|error| invalid(format!("the URL is refused: {error}")))?;
        for (name, value) in self.0.headers.iter().chain(call.extra.iter()) {
            let value = value.get().await;
            let value = value.map_err(|e| unavailable(format!("the header {name}: {e}")))?;
            let value = HeaderValue::try_from(value.as_bytes())
                .map_err(|_| invalid(format!("the value of the header {name} is impossible")))?;
            request.headers_mut().insert(name.clone(), value);
        }
        for (name, value) in &call.headers {
            request.headers_mut().insert(name.clone(), value.clone());
        }
        Ok(request)
    }

    /// Sends a request once, while its body is still being made.
    pub(crate) async fn send_live(
        &self,
        call: &Call,
        body: TransportBody,
    ) -> Result<BufferedResponse, RequestError> {
        let request = self.request(call).await?.map(|_| body);
        let response = self.0.transport.send_live(request).await;
        let response = response.map_err(|error| Failed::network(call, error).error)?;
        self.whole(call, response).await.map_err(|failed| failed.error)
    }

    /// Reads the body of a response.
    async fn whole(
        &self,
        call: &Call,
        response: http::Response<TransportBody>,
    ) -> Result<BufferedResponse, Failed> {
        let (head, mut chunks) = response.into_parts();
        // A body of one chunk is not copied.
        let mut body = Joined::default();
        let mut length = 0_usize;
        while let Some(chunk) = chunks.next().await {
            let broken = |error| Failed { received: length, ..Failed::network(call, error) };
            let chunk = chunk.map_err(broken)?;
            length = length.saturating_add(chunk.len());
            if length > self.0.max_answer_bytes {
                let limit = self.0.max_answer_bytes;
                return Err(Failed::of(RequestError::Protocol {
                    context: call.context(),
                    reason: format!("the body is larger than max_answer_bytes ({limit})"),
                }));
            }
            body.push(chunk, false);
        }
        let body = body.into_bytes();
        Ok(BufferedResponse { status: head.status, headers: head.headers, body, in_doubt: false })
    }

    /// Fails a step of a call that takes longer than the call's timeout.
    async fn in_time<T>(
        &self,
        call: &Call,
        step: impl Future<Output = Result<T, Failed>>,
    ) -> Result<T, Failed> {
        let sent = Instant::now();
        timeout(call.timeout, step)
            .await
            .unwrap_or_else(|_| Err(Failed::of(self.silence(call, sent))))
    }

    /// Notes that a call has met silence, and returns its error.
    pub(crate) fn silence(&self, call: &Call, sent: Instant) -> RequestError {
        self.note_silence(sent);
        RequestError::Timeout {
            context: call.context(),
            limit: call.timeout,
            outcome_unknown: true,
        }
    }
}

impl Failed {
    fn of(error: RequestError) -> Self {
        Self { error, retry_after: None, received: 0 }
    }

    fn network(call: &Call, source: TransportError) -> Self {
        if source.is_end_of_system() {
            let cause = source.to_string();
            return Self::of(RequestError::SystemEnded { context: call.context(), cause });
        }
        let outcome_unknown = source.may_have_been_executed();
        Self::of(RequestError::Network { context: call.context(), source, outcome_unknown })
    }
}
