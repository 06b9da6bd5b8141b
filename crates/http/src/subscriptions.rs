//! The control routes of subscriptions: everything below `__ds` (sections 6 and 7).

mod backlog;
mod failure;
mod list;
mod memory;
mod work;

use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use streamkeeper::protocol::subscription::{
    AckRequest, ClaimRequest, Description, LinkPage, MAX_LINKS_PAGE, NewSubscription,
    ReleaseRequest, Signing, SubscriptionConfig, SubscriptionId, stream_from_path,
    streams_from_json,
};
use streamkeeper::{StreamName, SubscriptionError, Subscriptions};

use self::failure::Failure;
use crate::request::authorization::Authorization;
use crate::request::body::ReadBody;
use crate::request::control_route::{ControlAction, ControlRoute};
use crate::request::query::Query;
use crate::request::strict_headers;
use crate::response::json;
use crate::{Action, Api, Operation, Problem, Resource, header, response};

/// Maximum size of a control request's body in bytes.
const MAX_CONTROL_BODY_BYTES: usize = 1 << 20;

/// Caching of the key set (section 6.5). New keys are published for at least this long before they
/// sign.
const JWKS_CACHING: HeaderValue = HeaderValue::from_static("public, max-age=300");

const JWK_SET: HeaderValue = HeaderValue::from_static("application/jwk-set+json");

/// Handles a request for a control route. Its body is read first, so that the client receives a
/// rejection.
pub(crate) fn answer<'a>(
    api: &'a Arc<Api>,
    route: &'a ControlRoute,
    request: &'a Parts,
    authorization: &'a Authorization,
    body: Result<ReadBody, Problem>,
) -> BoxFuture<'a, Response> {
    Box::pin(async move {
        let authorization = &*authorization.after(route.access(&request.method));
        let call =
            Call { api, route, request, authorization, subscriptions: api.keeper.subscriptions() };
        let answer = call.answer(body).await;
        answer.unwrap_or_else(|failure| failure.respond(&api.keeper))
    })
}

/// A request for a control route.
struct Call<'a> {
    api: &'a Arc<Api>,
    route: &'a ControlRoute,
    request: &'a Parts,
    authorization: &'a Authorization,
    subscriptions: Subscriptions,
}

impl Call<'_> {
    async fn answer(&self, body: Result<ReadBody, Problem>) -> Result<Response, Failure> {
        let body = body?;
        if self.route.action == Some(ControlAction::Work) && self.request.method == Method::POST {
            return self.work(body).await;
        }
        let ReadBody { bytes: body, permit: _permit } = body;
        if body.len() > MAX_CONTROL_BODY_BYTES {
            return Err(Problem::body_too_large(MAX_CONTROL_BODY_BYTES).into());
        }
        let Some(action) = &self.route.action else { return Err(Failure::no_route()) };
        let method = &self.request.method;
        if method == Method::DELETE {
            strict_headers::deletes_whole(&self.request.headers)?;
            if *action != ControlAction::Subscription {
                Query::parse(Operation::Delete, &self.request.uri)?;
            }
        }
        match (action, method) {
            (ControlAction::Keys, &Method::GET | &Method::HEAD) => Ok(self.keys()),
            (ControlAction::Subscriptions, &Method::GET) if self.api.options.listing => {
                self.list().await
            }
            // The protocol reserves the path and does not define it.
            (ControlAction::Subscriptions, _) => Err(Failure::no_route()),
            (ControlAction::Subscription, &Method::PUT) => self.create(&body).await,
            (ControlAction::Subscription, &Method::GET | &Method::HEAD) => {
                let page = self.page()?;
                let description = self.subscriptions.get_page(&self.id()?, page).await?;
                self.check_page(&description).await?;
                self.check_pattern(&description.config)?;
                self.describe(StatusCode::OK, &description).await
            }
            (ControlAction::Subscription, &Method::DELETE) => self.delete().await,
            (ControlAction::Backlog, &Method::GET | &Method::HEAD) => self.backlog().await,
            (ControlAction::Seek, &Method::POST) => self.seek(&body).await,
            (ControlAction::Streams, &Method::POST) => {
                let streams = streams_from_json(&body)?;
                self.check().await?;
                self.authorization.check_links(streams.iter().collect(), self.request).await?;
                self.subscriptions.add_streams(&self.id()?, streams).await?;
                Ok(response::empty(StatusCode::NO_CONTENT))
            }
            (ControlAction::Stream(path), &Method::DELETE) => {
                let stream = stream_from_path(path)?;
                self.check().await?;
                self.subscriptions.remove_stream(&self.id()?, &stream).await?;
                Ok(response::empty(StatusCode::NO_CONTENT))
            }
            (ControlAction::Callback, &Method::POST) => {
                let ack = AckRequest::from_json(&body)?;
                let ack = self.subscriptions.callback(&self.id()?, self.token(), ack).await?;
                Ok(json(StatusCode::OK, ack.to_json()))
            }
            (ControlAction::Claim, &Method::POST) => {
                let claim = ClaimRequest::from_json(&body)?;
                self.check().await?;
                if !self.api.options.listing {
                    let page = LinkPage { after: None, limit: 1 };
                    self.check_pattern(
                        &self.subscriptions.get_page(&self.id()?, page).await?.config,
                    )?;
                }
                let mut claimed = self.subscriptions.claim(&self.id()?, claim).await?;
                if self.api.budget.is_full() {
                    // The other streams cause another wake.
                    self.shorten(&mut claimed.streams, |stream| &stream.path);
                }
                Ok(self.confirm(claimed.to_json()))
            }
            (ControlAction::Ack, &Method::POST) => {
                let ack = AckRequest::from_json(&body)?;
                let ack = self.subscriptions.ack(&self.id()?, self.token(), ack).await?;
                Ok(json(StatusCode::OK, ack.to_json()))
            }
            (ControlAction::Release, &Method::POST) => {
                let release = ReleaseRequest::from_json(&body)?;
                self.subscriptions.release(&self.id()?, self.token(), release).await?;
                Ok(response::empty(StatusCode::NO_CONTENT))
            }
            (action, _) => Err(Failure::method_not_allowed(action.methods())),
        }
    }

    /// Authorizes access to an existing subscription.
    async fn check(&self) -> Result<(), Failure> {
        let mut page = self.authorization.is_checked().then(LinkPage::default);
        while let Some(asked) = page {
            let description = self.subscriptions.get_page(&self.id()?, asked).await?;
            self.check_page(&description).await?;
            page =
                description.next.map(|next| LinkPage { after: Some(next), ..LinkPage::default() });
        }
        Ok(())
    }

    /// Authorizes one page of a subscription.
    async fn check_page(&self, page: &Description) -> Result<(), Failure> {
        Failure::hide(self.authorization.check_subscription(page, self.request).await)
    }

    /// Refuses a wildcard if streams are not listed, because the subscription would list them.
    fn check_pattern(&self, config: &SubscriptionConfig) -> Result<(), Problem> {
        let has_wildcard = config.pattern.as_ref().is_some_and(|it| it.as_str().contains('*'));
        if has_wildcard && !self.api.options.listing {
            return Err(Problem::pattern_without_listing(self.api.program));
        }
        Ok(())
    }

    async fn create(&self, body: &[u8]) -> Result<Response, Failure> {
        let creation = NewSubscription::from_json(body)?;
        let config = &creation.config;
        self.authorization.check_config(config, self.request).await?;
        self.check_pattern(config)?;
        let callback = self.route.callback_url(self.request, &self.api.options);
        let id = self.id()?;
        if let Err(invalid) = id.check_new()
            && let Err(SubscriptionError::NotFound) = self.subscriptions.get(&id).await
        {
            return Err(invalid.into());
        }
        let literal = config.pattern.iter().filter_map(|all| all.as_str().split('*').next());
        let mut resources: Vec<_> = literal.map(|prefix| Resource::Streams { prefix }).collect();
        resources.extend(config.streams.iter().map(Resource::Stream));
        let mut room = Vec::new();
        for streams in resources {
            let reserved = self.authorization.reserve(Action::Subscribe, streams, self.request, 0);
            room.push(reserved.await.map_err(Problem::from)?);
        }
        let created = self.subscriptions.create(&id, creation, Some(callback)).await?;
        if !created.fresh {
            // It may have a wake stream and links that the request does not name.
            self.check_page(&created.description).await?;
        }
        let status = if created.fresh { StatusCode::CREATED } else { StatusCode::OK };
        self.describe(status, &created.description).await
    }

    async fn delete(&self) -> Result<Response, Failure> {
        let query = Query::of_subscription_deletion(&self.request.uri)?;
        self.check().await?;
        let id = self.id()?;
        if query.keeps_pending {
            self.subscriptions.delete_if_idle(&id).await?;
        } else {
            self.subscriptions.delete(&id).await?;
        }
        Ok(response::empty(StatusCode::NO_CONTENT))
    }

    async fn describe(
        &self,
        status: StatusCode,
        description: &Description,
    ) -> Result<Response, Failure> {
        let signing = self.subscriptions.webhooks().map(|webhooks| Signing {
            kid: webhooks.kid(),
            jwks_url: self.route.jwks_url(self.request, &self.api.options),
        });
        let backlog = self.known_backlog(&description.id).await;
        let body = description.to_json(signing.as_ref(), backlog);
        let is_stored = status == StatusCode::CREATED;
        let mut response = if is_stored { self.confirm(body) } else { self.report(body)? };
        *response.status_mut() = status;
        // Workers begin with this request, and recognize Streamkeeper by the header.
        let extensions = header::extensions(&self.api.options);
        response.headers_mut().insert(header::STREAM_EXTENSIONS, extensions);
        Ok(response)
    }

    fn keys(&self) -> Response {
        let webhooks = self.subscriptions.webhooks();
        // A server without webhooks has no signing keys.
        let set = webhooks.map_or_else(|| r#"{"keys":[]}"#.to_owned(), |webhooks| webhooks.jwks());
        let mut response = Response::new(Body::from(set));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, JWK_SET);
        headers.insert(CACHE_CONTROL, JWKS_CACHING);
        response
    }

    /// Parses the requested page of linked streams. Uses the same parameters as a listing.
    fn page(&self) -> Result<LinkPage, Failure> {
        let query = Query::parse(Operation::List, &self.request.uri)?;
        let after = query.after.map(|after| StreamName::new(&after)).transpose();
        let after = after.map_err(Problem::from)?;
        Ok(LinkPage { after, limit: query.limit.unwrap_or(MAX_LINKS_PAGE) })
    }

    fn id(&self) -> Result<SubscriptionId, Failure> {
        Ok(SubscriptionId::from_path(&self.route.id)?)
    }

    /// The bearer token, or an empty text, which is never valid. So a missing subscription is
    /// reported before a missing token.
    fn token(&self) -> &str {
        bearer(&self.request.headers).unwrap_or_default()
    }
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_of_authorization_is_case_insensitive() {
        let token = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, HeaderValue::from_static(value));
            bearer(&headers).map(str::to_owned)
        };
        assert_eq!(token("Bearer a.b.c").as_deref(), Some("a.b.c"));
        assert_eq!(token("bearer  a.b.c").as_deref(), Some("a.b.c"));
        for other in ["a.b.c", "Basic a.b.c", "Bearer", ""] {
            assert_eq!(token(other), None, "{other}");
        }
    }
}
