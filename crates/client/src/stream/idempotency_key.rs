//! The requests around an append with an idempotency key, an extension of the protocol.

use std::sync::atomic::Ordering;

use http::Method;
use streamkeeper_protocol::IdempotencyKey;

use super::metadata::lists;
use super::{Append, Appended, Attempts, Stream};
use crate::{AppendError, CreateError, RequestContext, RequestError, StreamError};

const EXTENSION: &str = "idempotency-key";

/// Sends an append that has this key, and creates its stream if that is missing.
pub(super) async fn send(append: &Append, key: &str) -> Result<Appended, AppendError> {
    let stream = &append.stream;
    // HTTP removes outer spaces, so two keys would become one.
    if IdempotencyKey::parse(key.as_bytes()).is_err() || key.trim() != key {
        let reason = format!(
            "the idempotency key {key:?} must have 1 to 256 printable ASCII characters, and no space \
             at either end. Nothing was sent"
        );
        return Err(RequestError::Invalid { context: post_context(stream), reason }.into());
    }
    match send_if_supported(append).await {
        // A bound handle means one incarnation, which no request can create again.
        Err(AppendError::NotFound { .. }) if stream.incarnation().is_none() => {}
        result => return result,
    }
    let mut create = stream.create();
    if let Some(content_type) = append.own_content_type() {
        create = create.content_type(content_type);
    }
    if let Err(CreateError::Request(error)) = create.await {
        return Err(error.before(post_context(stream)).into());
    }
    // After a conflict, another program has created the stream. If not, the append fails again.
    send_if_supported(append).await
}

/// Sends the append, unless the server would ignore its key.
async fn send_if_supported(append: &Append) -> Result<Appended, AppendError> {
    let stream = &append.stream;
    let is_known = &stream.client.0.applies_keys;
    if !is_known.load(Ordering::Relaxed) {
        let context = post_context(stream);
        match announces_keys(stream).await {
            Ok(true) => is_known.store(true, Ordering::Relaxed),
            Ok(false) => return Err(AppendError::NoIdempotencyKeys { context }),
            Err(StreamError::Request(error)) => return Err(error.before(context).into()),
            Err(error) => return Err(error.into()),
        }
    }
    append.clone().send_recording(&mut Attempts::default()).await
}

/// Asks by `HEAD` if the credential may read, because gateways often answer `OPTIONS` themselves.
async fn announces_keys(stream: &Stream) -> Result<bool, StreamError> {
    match stream.head().await {
        Err(StreamError::Request(RequestError::Forbidden { .. })) => {}
        found => return Ok(found?.has_extension(EXTENSION)),
    }
    let call = stream.call(Method::OPTIONS);
    let response = stream.client.execute(&call).await?;
    if !response.status.is_success() {
        return Err(RequestError::from_response(call.context(), &response).into());
    }
    Ok(lists(response.header("stream-extensions").unwrap_or_default(), EXTENSION))
}

fn post_context(stream: &Stream) -> RequestContext {
    stream.call(Method::POST).context()
}
