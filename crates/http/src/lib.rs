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
//!     .nest_service("/v1/stream", StreamService::open(keeper.clone(), HttpConfig::default()))
//!     .with_state(keeper);
//! # let _ = app;
//! # Ok(())
//! # }
//! ```
//!
//! That service is [open](StreamService::open): it allows every request. The other kinds of access
//! are:
//!
//! * [`confined`](StreamService::confined), behind an axum layer of your own that checks paths.
//! * [`per_user`](StreamService::per_user), which gives each user separate streams.
//! * [`authorized`](StreamService::authorized), which asks an [`Authorizer`] about each stream that
//!   a request uses.
//!
//! [`serve_until`] serves an application and ends in time.

mod access;
mod api;
mod config;
mod fairness;
mod header;
mod platform;
mod problem;
mod program;
mod read;
mod request;
mod request_context;
mod response;
#[doc(hidden)]
pub mod server;
mod service;
mod serving;
mod subscriptions;
#[cfg(test)]
mod tests;
mod write;

use std::sync::{Arc, OnceLock};

use streamkeeper::Streamkeeper;

use api::AccessKind;
use fairness::budget::Budget;
use program::Program;
use read::DerivedCache;
use read::live::LiveReaderLimits;
use request::body::ArrivingPool;
use request::live_end::LiveEnd;
use request::name_prefix::NamePrefixes;
use request::operation::{Closure, Operation};
use request_context::RequestContext;
use write::live::LiveAppends;

pub use access::{Access, Action, Authorizer, Caller, Denied, Reservation, Resource};
pub use config::{AllowedHosts, AllowedOrigins, CacheVisibility, HttpConfig};
pub use problem::Problem;
pub use request::body::ConnectionBodies;
pub use service::{ResponseFuture, StreamService};
pub use serving::serve_until;

/// The state that all handlers share.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) keeper: Streamkeeper,
    pub(crate) started_at: streamkeeper::Timestamp,
    /// The configuration, with the consequences of the kind of access.
    pub(crate) options: HttpConfig,
    pub(crate) kind: AccessKind,
    pub(crate) program: Program,
    pub(crate) budget: Budget,
    pub(crate) cache: Arc<DerivedCache>,
    /// Memory for bodies that are still arriving.
    pub(crate) arriving: Arc<ArrivingPool>,
    pub(crate) live_readers: LiveReaderLimits,
    pub(crate) live_appends: Arc<LiveAppends>,
    pub(crate) authorizer: Option<Arc<dyn Authorizer>>,
    /// An authorizer that was added while the service ran without one.
    pub(crate) late_authorizer: Arc<OnceLock<Arc<dyn Authorizer>>>,
    pub(crate) names: NamePrefixes,
    /// The same streams and limits without restrictions of access, for `Client::embedded`. `None`
    /// in that state itself.
    pub(crate) trusted: Option<Arc<Api>>,
}
