//! Sends a request of the protocol, with credentials and retries, and reads the whole response.

mod redirect;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::batch::Joined;
use crate::error::BufferedResponse;
use crate::hurry::{self, OVERDUE, Pause};
use crate::transport::{TransportBody, TransportError};
use crate::{Client, RequestContext, RequestError, Value};

/// Whether a request may be sent again after an attempt that may have been executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeatable {
    Always,
    /// Only if the attempt cannot have been executed.
    IfNotExecuted,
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
}

/// A failed attempt.
struct Failed {
    error: RequestError,
    retry_after: Option<Duration>,
}

impl Call {
    pub(crate) fn context(&self) -> RequestContext {
        RequestContext { method: self.method.clone(), url: self.url.clone() }
    }

    /// The value of a header that [`Self::header`] has added.
    pub(crate) fn text_of(&self, name: &str) -> Option<String> {
        Some(String::from_utf8_lossy(self.headers.get(name)?.as_bytes()).into_owned())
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
        loop {
            let attempt = tokio::select! {
                biased;
                attempt = self.attempt(call) => attempt,
                response = self.attempts_beside(call, retries) => Ok(response),
            };
            match attempt {
                Ok(response) => {
                    return Ok(BufferedResponse { in_doubt: retries.in_doubt, ..response });
                }
                Err(failed) => retries.next(self, call, failed).await?,
            }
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
            in_time(call, whole).await?
        };
        let status = response.status;
        let transient = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        if transient || status == StatusCode::UNAUTHORIZED {
            let retry_after = response.retry_after();
            let error = RequestError::from_response(call.context(), &response);
            return Err(Failed { error, retry_after });
        }
        Ok(response)
    }

    async fn attempt_with_progress(&self, call: &Call) -> Result<BufferedResponse, Failed> {
        let response = in_time(call, self.open_once(call)).await?;
        if response.status() != StatusCode::ACCEPTED {
            return in_time(call, self.whole(call, response)).await;
        }
        let outcome = self.follow_erasure(call, response.into_body(), drop).await;
        outcome.map_err(|error| Failed { error, retry_after: None })
    }

    /// Sends a request with retries, and returns a successful response before its body is read. The
    /// inner error is a final error response.
    pub(crate) async fn open(
        &self,
        call: &Call,
    ) -> Result<Result<http::Response<TransportBody>, BufferedResponse>, RequestError> {
        let mut retries = Retries::default();
        loop {
            let failed = match in_time(call, self.open_once(call)).await {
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
        let response = in_time(call, self.whole(call, response)).await?;
        let error = RequestError::from_response(call.context(), &response);
        let is_final = !error.is_retryable() && response.status != StatusCode::UNAUTHORIZED;
        if is_final {
            Ok(response)
        } else {
            Err(Failed { error, retry_after: response.retry_after() })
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
        let mut request = self.request(call).await.map_err(Failed::finally)?;
        let mut other_server = None;
        for _ in 0..=redirect::MAX_REDIRECTS {
            let from = request.uri().clone();
            let response = self.0.transport.send(request).await;
            let response = response.map_err(|error| Failed::network(call, error))?;
            let Some(to) = redirect::target(&from, &response) else {
                return match other_server.filter(|_| response.status() == StatusCode::UNAUTHORIZED)
                {
                    None => Ok(response),
                    Some(to) => Err(Failed::finally(self.without_credentials(call, &to))),
                };
            };
            drop(response);
            request = self.request(call).await.map_err(Failed::finally)?;
            *request.uri_mut() = to.as_str().parse().map_err(|error| {
                let reason = format!("the server redirects to {to}: {error}");
                Failed::finally(RequestError::Protocol { context: call.context(), reason })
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
        Err(Failed::finally(RequestError::Protocol { context: call.context(), reason }))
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
        let mut parameters: Vec<(String, String)> = call
            .parameters
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .collect();
        for (name, value) in self.0.parameters.iter().chain(call.extra_parameters.iter()) {
            let value = value.get().await;
            let value = value.map_err(|e| invalid(format!("the parameter {name}: {e}")))?;
            parameters.push((name.clone(), value));
        }
        parameters.sort();
        let mut url = url::Url::parse(&call.url).map_err(|error| invalid(error.to_string()))?;
        if !parameters.is_empty() {
            url.query_pairs_mut().extend_pairs(parameters);
        }
        let mut request = http::Request::new(call.body.clone());
        *request.method_mut() = call.method.clone();
        *request.uri_mut() =
            url.as_str().parse().map_err(|error| invalid(format!("{url}: {error}")))?;
        for (name, value) in self.0.headers.iter().chain(call.extra.iter()) {
            let value = value.get().await;
            let value = value.map_err(|e| invalid(format!("the header {name}: {e}")))?;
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
            let chunk = chunk.map_err(|error| Failed::network(call, error))?;
            length = length.saturating_add(chunk.len());
            if length > self.0.max_answer_bytes {
                let limit = self.0.max_answer_bytes;
                return Err(Failed::finally(RequestError::Protocol {
                    context: call.context(),
                    reason: format!("the body is larger than max_answer_bytes ({limit})"),
                }));
            }
            body.push(chunk, false);
        }
        let body = body.into_bytes();
        Ok(BufferedResponse { status: head.status, headers: head.headers, body, in_doubt: false })
    }
}

/// Fails a step of a call that takes longer than the call's timeout.
async fn in_time<T>(
    call: &Call,
    step: impl Future<Output = Result<T, Failed>>,
) -> Result<T, Failed> {
    timeout(call.timeout, step).await.unwrap_or_else(|_| {
        let context = call.context();
        let limit = call.timeout;
        Err(Failed::finally(RequestError::Timeout { context, limit, outcome_unknown: true }))
    })
}

impl Failed {
    fn finally(error: RequestError) -> Self {
        Self { error, retry_after: None }
    }

    fn network(call: &Call, source: TransportError) -> Self {
        let outcome_unknown = source.may_have_been_executed();
        let error = RequestError::Network { context: call.context(), source, outcome_unknown };
        Self { error, retry_after: None }
    }
}

/// Time of failed attempts after which a warning is logged.
const WORTH_A_WARNING: Duration = Duration::from_secs(3);

/// The retries of one request so far.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    count: u32,
    has_warned: bool,
    since: Option<Instant>,
    in_doubt: bool,
}

impl Retries {
    /// Whether a failed attempt may have been executed. Some errors, such as 429, cannot say so.
    pub(crate) fn in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Waits before the next attempt, or returns the error that ends them.
    async fn next(
        &mut self,
        client: &Client,
        call: &Call,
        failed: Failed,
    ) -> Result<(), RequestError> {
        let Failed { error, retry_after } = failed;
        self.in_doubt |= error.outcome_unknown();
        let harmless = call.repeatable == Repeatable::Always || !error.outcome_unknown();
        if error.is_retryable() && harmless {
            self.wait(client, error, retry_after).await
        } else {
            Err(error.in_doubt(self.in_doubt))
        }
    }

    /// Waits before the next attempt, or returns the error if the policy allows none.
    pub(crate) async fn wait(
        &mut self,
        client: &Client,
        error: RequestError,
        retry_after: Option<Duration>,
    ) -> Result<(), RequestError> {
        let elapsed = self.since.get_or_insert_with(Instant::now).elapsed();
        let fraction = client.0.random.fraction();
        let Some(delay) = client.0.retry.delay(self.count, elapsed, retry_after, fraction) else {
            return Err(error.in_doubt(self.in_doubt));
        };
        if elapsed >= WORTH_A_WARNING && !self.has_warned {
            self.has_warned = true;
            tracing::warn!(%error, "the request fails and is repeated");
        } else {
            tracing::debug!(%error, ?delay, "request failed, retrying")
        }
        // An early attempt does not count, so that it cannot make the request give up sooner.
        if hurry::pause(delay, retry_after.unwrap_or_default()).await == Pause::Complete {
            self.count = self.count.saturating_add(1);
        }
        Ok(())
    }
}
