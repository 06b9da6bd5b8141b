//! Tells Streamkeeper's responses from those that a proxy sends in its place.
//!
//! A proxy without a route responds with 404, and a portal with 200. Neither says anything about a
//! stream. Once a response has shown that the server is Streamkeeper, such a response counts as a
//! broken connection: the request may have been executed, and a retry may succeed. All requests
//! pass through here, so no reader or writer needs a rule of its own.
//!
//! Until then, every response is passed on, because other servers' errors can have any form.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, ETAG};
use http::{HeaderMap, Request, Response, StatusCode};
use streamkeeper_protocol::header_name::STREAM_INCARNATION;

use super::{Transport, TransportBody, TransportError};

/// A header that the protocol recommends. Streamkeeper adds it to every response.
const RESOURCE_POLICY: &str = "cross-origin-resource-policy";

/// What a proxy or a login layer may decide about the request itself: a redirect, the credential,
/// the size and the rate. These statuses neither confirm a write nor report a deletion. Portals
/// redirect with 302 or 303, which count as an outage.
const ABOUT_THE_REQUEST: [u16; 10] = [301, 307, 308, 401, 403, 411, 413, 414, 429, 431];

type Sent = Result<Response<TransportBody>, TransportError>;

/// Whether a client's server is known to be Streamkeeper. Clones share the knowledge.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recognition(Arc<OnceLock<Known>>);

#[derive(Debug, Clone, Copy)]
struct Known {
    /// Whether [`RESOURCE_POLICY`] reaches this client unchanged.
    has_policy: bool,
}

impl Recognition {
    /// Wraps the transport of the client.
    pub(crate) fn layer(&self, inner: Arc<dyn Transport>) -> Arc<dyn Transport> {
        Arc::new(RecognizingTransport { inner, recognition: self.clone() })
    }

    /// Records that only Streamkeeper can have sent the response with these headers.
    pub(crate) fn confirm(&self, headers: &HeaderMap) {
        self.0.get_or_init(|| Known { has_policy: has_policy(headers) });
    }

    fn check(&self, sent: Sent) -> Sent {
        let response = sent?;
        let status = response.status();
        match self.0.get() {
            Some(known) if known.is_foreign(status, response.headers()) => {
                let reason = format!("a proxy responds with {status} in the server's place");
                return Err(TransportError::interrupted(reason));
            }
            None if identifies_streamkeeper(response.headers()) => self.confirm(response.headers()),
            _ => {}
        }
        Ok(response)
    }
}

impl Known {
    /// Whether a response could be mistaken for the server's. A 5xx is retried in any case.
    fn is_foreign(self, status: StatusCode, headers: &HeaderMap) -> bool {
        if has_protocol_header(headers)
            || status.is_server_error()
            || ABOUT_THE_REQUEST.contains(&status.as_u16())
        {
            return false;
        }
        if self.has_policy && !has_policy(headers) {
            return true;
        }
        let content_type = essence(headers);
        let fits = match status.as_u16() {
            204 => true,
            200..=202 => content_type.ends_with("json") || content_type == "text/event-stream",
            // The protocol prescribes plain JSON for two conflicts of subscriptions.
            409 => content_type.ends_with("json"),
            _ => content_type == "application/problem+json",
        };
        !fits
    }
}

/// Whether a response has an extension header, or an entity tag that begins with an incarnation.
fn identifies_streamkeeper(headers: &HeaderMap) -> bool {
    let tag = text(headers, ETAG.as_str()).trim_start_matches("W/").trim_start_matches('"');
    let is_incarnation = |id: &str| id.len() == 32 && id.bytes().all(|it| it.is_ascii_hexdigit());
    headers.contains_key(STREAM_INCARNATION)
        || headers.contains_key("stream-extensions")
        || tag.split_once(':').is_some_and(|(id, _)| is_incarnation(id))
}

fn has_protocol_header(headers: &HeaderMap) -> bool {
    let mut names = headers.keys().map(|name| name.as_str());
    names.any(|name| name.starts_with("stream-") || name.starts_with("producer-"))
}

fn has_policy(headers: &HeaderMap) -> bool {
    text(headers, RESOURCE_POLICY) == "cross-origin"
}

/// The content type without its parameters.
fn essence(headers: &HeaderMap) -> &str {
    text(headers, CONTENT_TYPE.as_str()).split(';').next().unwrap_or_default().trim()
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

struct RecognizingTransport {
    inner: Arc<dyn Transport>,
    recognition: Recognition,
}

impl RecognizingTransport {
    fn checked(&self, sending: BoxFuture<'static, Sent>) -> BoxFuture<'static, Sent> {
        let recognition = self.recognition.clone();
        sending.map(move |sent| recognition.check(sent)).boxed()
    }
}

impl Transport for RecognizingTransport {
    fn send(&self, request: Request<Bytes>) -> BoxFuture<'static, Sent> {
        self.checked(self.inner.send(request))
    }

    fn send_live(&self, request: Request<TransportBody>) -> BoxFuture<'static, Sent> {
        self.checked(self.inner.send_live(request))
    }
}
