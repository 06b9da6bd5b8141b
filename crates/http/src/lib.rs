//! The Durable Streams protocol over HTTP, as one tower [`Service`](tower::Service) in front of a
//! [`Streamkeeper`].
//!
//! [`StreamService`] serves the streams below wherever it is nested, in an app with any state. Your
//! own routes can return our errors as a [`Problem`], which has the right status and headers:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use axum::Router;
//! use axum::extract::State;
//! use axum::routing::post;
//! use streamkeeper::prelude::*;
//! use streamkeeper_http::{HttpConfig, Problem, StreamService};
//!
//! async fn order(State(keeper): State<Streamkeeper>, body: String) -> Result<(), Problem> {
//!     keeper.append("orders", AppendRequest::json(body)).await?;
//!     Ok(())
//! }
//!
//! let keeper = Streamkeeper::builder().memory().start().await?;
//! keeper.create("orders", CreateRequest::json()).await?;
//! let app: Router = Router::new()
//!     .route("/orders", post(order))
//!     .nest_service("/v1/stream", StreamService::new(keeper.clone(), HttpConfig::default()))
//!     .with_state(keeper);
//! # let _ = app;
//! # Ok(())
//! # }
//! ```
//!
//! [`serve_until`] serves an application and ends in time. [`router`] returns the service as a
//! `Router`, but axum's `nest` does not pass `/v1/stream/` with its last slash to it.
//!
//! The service allows every request. There are three ways to restrict them:
//!
//! * An axum layer of your own that checks paths. It needs
//!   [`HttpConfig::confined`](HttpConfig#structfield.confined), because some requests name streams
//!   outside of their path.
//! * A [`name_prefix`](StreamService::name_prefix), which gives each user separate streams.
//! * An [`Authorizer`], which is asked about each stream that a request uses.

mod access;
mod config;
mod fairness;
mod header;
mod platform;
mod problem;
mod read;
mod request;
mod request_context;
mod response;
mod service;
mod serving;
mod subscriptions;
#[cfg(test)]
mod tests;
mod write;

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::response::Response;
use streamkeeper::Streamkeeper;

use fairness::budget::Budget;
use read::DerivedCache;
use request::body::ArrivingPool;
use request::name_prefix::NamePrefix;
use write::live::LiveAppends;

pub use access::{Access, Action, Authorizer, Caller, Denied, Reservation, Resource};
pub use config::{AllowedHosts, AllowedOrigins, CacheVisibility, HttpConfig};
#[doc(hidden)]
pub use header::add_vary;
pub use problem::Problem;
pub use read::live::LiveReaderLimits;
pub use read::page::{FileCopy, FilePage, PagePiece, PagePieces};
pub use request::body::ConnectionBodies;
#[doc(hidden)]
pub use request::cors::CorsPolicy;
#[doc(hidden)]
pub use request::live_end::LiveEnd;
#[doc(hidden)]
pub use request::operation::{Closure, Operation};
pub use request_context::{RequestContext, RequestId};
#[doc(hidden)]
pub use service::{BatchRouter, EntryResults, StreamEntries};
pub use service::{Located, ResponseFuture, StreamService, not_found};
#[doc(hidden)]
pub use serving::SHUTDOWN_GRACE;
pub use serving::serve_until;
#[doc(hidden)]
pub use streamkeeper_scheduling::OthersFirst;
pub use write::live::LiveAppended;

/// The state that all handlers share.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) keeper: Streamkeeper,
    pub(crate) options: HttpConfig,
    pub(crate) budget: Budget,
    pub(crate) cache: Arc<DerivedCache>,
    /// Memory for bodies that are still arriving.
    pub(crate) arriving: Arc<ArrivingPool>,
    pub(crate) live_readers: LiveReaderLimits,
    pub(crate) live_appends: Arc<LiveAppends>,
    authorizer: Option<Arc<dyn Authorizer>>,
    /// An authorizer that was added while the service ran without one.
    late_authorizer: Arc<OnceLock<Arc<dyn Authorizer>>>,
    pub(crate) names: Option<NamePrefix>,
    /// Distinguishes this service from others in `Stream-Route`.
    id: Arc<OnceLock<u64>>,
}

impl Api {
    pub(crate) fn authorizer(&self) -> Option<&Arc<dyn Authorizer>> {
        self.authorizer.as_ref().or_else(|| self.late_authorizer.get())
    }

    /// Whether the embedding program treats senders differently, in a way that the service cannot
    /// see: with a layer in front, or with the prefix of their names.
    pub(crate) fn has_own_login(&self) -> bool {
        self.options.confined || matches!(self.names, Some(NamePrefix::OfSender(_)))
    }

    /// The response to a request that was answered or refused.
    pub(crate) fn respond(&self, answer: Result<Response, Problem>) -> Response {
        answer.unwrap_or_else(|problem| problem.respond(&self.keeper))
    }
}

/// The routes of all streams of a system, to nest at any path; the rest of the path is the name.
/// The same as [`StreamService::into_router`]. Allows every request; to check them, use
/// [`StreamService::authorizer`].
pub fn router<S>(keeper: Streamkeeper, config: HttpConfig) -> Router<S>
where
    S: Clone + Send + Sync + 'static,
{
    StreamService::new(keeper, config).into_router()
}
