//! The pages for people, behind the same gate as the streams that they show.

use async_trait::async_trait;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use streamkeeper_auth::Permission;
use streamkeeper_auth::signed_url::SignedUrl;
use streamkeeper_http::{Action, HttpConfig, Resource, StreamService};
use streamkeeper_observer::{Gate, Wish};

use crate::access::auth::{self, Gatekeeper};

/// Applies the access checks of the stream routes to the pages.
pub(crate) struct StreamGate {
    streams: StreamService,
    gatekeeper: Gatekeeper,
    /// Whether pages may list the names of streams.
    listing: bool,
    /// Whether browsers use https.
    https: bool,
}

impl StreamGate {
    pub(crate) fn new(
        streams: StreamService,
        gatekeeper: Gatekeeper,
        options: &HttpConfig,
    ) -> Self {
        let is_public = |url: &String| url.starts_with("https://");
        let https = options.https || options.public_url.as_ref().is_some_and(is_public);
        Self { streams, gatekeeper, listing: options.listing, https }
    }
}

#[async_trait]
impl Gate for StreamGate {
    async fn admit(&self, request: &Parts, wish: Wish<'_>) -> Result<(), Response> {
        // A page that was opened with a signature can only read.
        let is_unsigned = SignedUrl::find(request.uri.query().unwrap_or_default()) == Ok(None);
        let may = |needed, name| is_unsigned && self.gatekeeper.admits_form(request, needed, name);
        let (action, resource) = match wish {
            Wish::Read(name) => (Action::Read, Resource::Stream(name)),
            Wish::Append(name) if may(Permission::Append, name) => {
                (Action::Append, Resource::Stream(name))
            }
            Wish::Create(name) if may(Permission::Create, name) => {
                (Action::Create, Resource::Stream(name))
            }
            Wish::List(prefix) if self.listing => (Action::ListAll, Resource::Streams { prefix }),
            // The start page needs no permission, only an allowed host name.
            Wish::Visit => {
                let addressed = self.streams.internals().addressed(request);
                return addressed.map_err(IntoResponse::into_response);
            }
            _ => return Err(streamkeeper_http::server::not_found().await),
        };
        let checked = self.streams.internals().check(request, action, resource).await;
        checked.map_err(IntoResponse::into_response)
    }

    async fn identify(&self, request: &mut Parts) -> Result<String, Response> {
        self.streams.internals().identify(request).await.map_err(IntoResponse::into_response)
    }

    fn sign_in_cookie(&self) -> Option<&'static str> {
        Some(auth::COOKIE_NAME)
    }

    fn is_https(&self) -> bool {
        self.https
    }
}
