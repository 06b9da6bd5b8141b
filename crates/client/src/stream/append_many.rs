//! Many appends in one request, an extension of the protocol.

use std::sync::Arc;

use http::{HeaderName, Method, StatusCode};
use streamkeeper_protocol::batch_request::{
    BATCH_PATH, BatchEntry, BatchRequest, BatchResponse, EntryResult,
};

use super::{Append, Appended};
use crate::error::BufferedResponse;
use crate::request::{Call, Repeatable};
use crate::{AppendError, Client, RequestError};

impl Client {
    /// Sends up to 1,000 appends in one request, and returns their results in the same order. It
    /// is not a transaction. The appends of one stream keep their order.
    ///
    /// The URL of the client must be the base path of the server, without a prefix of names. The
    /// request is retried like an append, but failed appends in its response are not. Not cancel
    /// safe: a call that is dropped may still be done.
    ///
    /// After an unknown outcome, the request is retried only if every append is safe to repeat. If
    /// an append has failed and `is_retryable()` is true, send it again, in the original order.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let (a, missing) = (client.stream("a"), client.stream("missing"));
    /// a.create().await?;
    /// let results = client.append_many([a.append("one"), missing.close(), a.close()]).await?;
    /// assert!(results[0].is_ok() && results[1].is_err() && results[2].is_ok());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The whole request has failed: with status 404 if the server has no such route, and with 413
    /// if it is too large. [`RequestError::Invalid`] if a stream belongs to another client, or has
    /// its own headers or parameters, or if an append has an idempotency key.
    pub async fn append_many(
        &self,
        appends: impl IntoIterator<Item = Append>,
    ) -> Result<Vec<Result<Appended, AppendError>>, RequestError> {
        let mut batch = self.call(Method::POST, [self.url(), BATCH_PATH].concat());
        batch.expected.member = Some("results");
        let context = batch.context();
        let mut calls = Vec::new();
        let mut entries = Vec::new();
        for append in appends.into_iter().collect::<Vec<_>>() {
            let stream = &append.stream;
            let is_plain = stream.extra.is_empty() && stream.parameters.is_empty();
            if !is_plain || !Arc::ptr_eq(&stream.client.0, &self.0) {
                let reason = format!("{} has another client, headers or parameters", stream.url);
                return Err(RequestError::Invalid { context, reason });
            }
            if append.key().is_some() {
                let url = &stream.url;
                let reason = format!("the append to {url} has an idempotency key: send it alone");
                return Err(RequestError::Invalid { context, reason });
            }
            let call = match append.call().await {
                // Later appends of the stream must not overtake this one.
                Err(AppendError::Request(error)) if error.is_retryable() => {
                    return Err(error.before(context));
                }
                call => call.and_then(|call| Ok(stream.bound(call)?)),
            };
            if let Ok(call) = &call {
                let path = &call.url[self.url().len() + 1..];
                entries.push(BatchEntry::of(path, &call.body, |name| call.text_of(name)));
                // A repeated close could reach a later stream of the name.
                let is_unbound_close = append.is_plain_close() && stream.incarnation.is_none();
                if call.repeatable != Repeatable::Always || is_unbound_close {
                    batch.repeatable = Repeatable::IfNotExecuted;
                }
            }
            calls.push((append, call));
        }
        batch.header("content-type", "application/json")?;
        batch.body = serde_json::to_vec(&BatchRequest { entries }).unwrap_or_default().into();
        let response = self.execute(&batch).await?;
        if !response.status.is_success() {
            return Err(RequestError::from_response(context, &response).in_doubt(response.in_doubt));
        }
        let parsed = serde_json::from_slice::<BatchResponse>(&response.body);
        let mut results = parsed.into_iter().flat_map(|parsed| parsed.results);
        let results = calls.into_iter().map(|(append, call)| match call {
            Ok(call) => {
                let single = single(&call, &results.next()?, response.in_doubt)?;
                Some(append.outcome(&call, &single).map_err(|error| match error {
                    AppendError::Request(error) => error.in_doubt(single.in_doubt).into(),
                    error => error,
                }))
            }
            Err(error) => Some(Err(error)),
        });
        let reason = "it does not have a result for each append".to_owned();
        results.collect::<Option<_>>().ok_or(RequestError::Protocol { context, reason })
    }
}

/// The response that a result stands for.
fn single(call: &Call, result: &EntryResult, in_doubt: bool) -> Option<BufferedResponse> {
    let status = StatusCode::from_u16(result.status).ok()?;
    // A result omits the numbers of the producer where they repeat the request.
    let mut headers = if status == StatusCode::OK { call.headers.clone() } else { <_>::default() };
    for (name, value) in result.headers() {
        headers.insert(HeaderName::from_static(name), value.as_bytes().try_into().ok()?);
    }
    let body = serde_json::to_vec(result).ok()?.into();
    Some(BufferedResponse { status, headers, body, in_doubt })
}
