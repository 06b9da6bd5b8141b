//! The observer as routes of an embedding application. Unlike the rest of this crate, this API is
//! stable.

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use http::StatusCode;
use http::request::Parts;
use streamkeeper::Streamkeeper;
use streamkeeper::supervisor::TaskScope;

use crate::{Gate, ObserverPages, Wish};

/// Interval at which the observer collects events and the figures of its charts.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The observer in your own axum application: the supervision tree, crashes, streams and storage.
///
/// It shows the messages of all streams, so it asks your function about each request. It is
/// read-only unless you [allow actions](Self::allow_actions).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use axum::Router;
/// use streamkeeper::Streamkeeper;
/// use streamkeeper_observer::ObserverRoutes;
///
/// /// The extension that your login layer inserts for administrators.
/// #[derive(Clone)]
/// struct Admin;
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let observer =
///     ObserverRoutes::new(keeper, |request| request.extensions.get::<Admin>().is_some());
/// let app: Router = Router::new().merge(observer.at("/observer"));
/// # let _ = app;
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct ObserverRoutes {
    keeper: Streamkeeper,
    operators: Operators,
    allows_actions: bool,
}

/// Admits the requests for which the application's function returns `true`.
struct Operators(Box<dyn Fn(&Parts) -> bool + Send + Sync>);

impl ObserverRoutes {
    /// Creates a read-only observer. A request for which `is_operator` returns `false` gets 403.
    /// The function sees the headers, and the extensions that layers around the routes insert.
    pub fn new(
        keeper: Streamkeeper,
        is_operator: impl Fn(&Parts) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { keeper, operators: Operators(Box::new(is_operator)), allows_actions: false }
    }

    /// Lets operators change the system: kill actors, release quarantines, compact and delete
    /// streams, and retry or skip a subscription's messages. Each action is logged with the target
    /// `streamkeeper::audit`.
    pub fn allow_actions(self) -> Self {
        Self { allows_actions: true, ..self }
    }

    /// Returns the routes below a path such as `/observer`, to merge into a router with any state.
    /// Tasks collect events and backlogs for them, until the last clone of the router is dropped.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or if the path does not begin with a slash or ends with one.
    pub fn at<S: Clone + Send + Sync + 'static>(self, path: &str) -> Router<S> {
        let is_path = path.starts_with('/') && !path.ends_with('/');
        assert!(is_path, "a path begins with a slash and does not end with one, unlike {path:?}");
        let pages = ObserverPages::new(self.keeper, self.operators).acts(self.allows_actions);
        let sampled = pages.clone();
        let sampler = TaskScope::new(|_| ());
        sampler.spawn("observer_samples", async move {
            loop {
                sampled.sample();
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
        sampler.spawn("observer_backlogs", pages.clone().record_backlogs());
        // The routes own the scope of the tasks.
        pages.router(path).route_layer(Extension(sampler)).with_state(())
    }
}

impl fmt::Debug for ObserverRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut routes = f.debug_struct("ObserverRoutes");
        routes.field("allows_actions", &self.allows_actions).finish_non_exhaustive()
    }
}

#[async_trait]
impl Gate for Operators {
    async fn admit(&self, request: &Parts, _: Wish<'_>) -> Result<(), Response> {
        (self.0)(request).ok_or_else(|| StatusCode::FORBIDDEN.into_response())
    }
}
