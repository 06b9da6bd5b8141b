//! Pages for the users of streams: general information about the server, and single streams.

mod home;
mod share;
mod stream;

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::{get, post};
use http::request::Parts;
use streamkeeper::Streamkeeper;
use streamkeeper::protocol::MAX_NAME_BYTES;

use crate::{Gate, assets, sign_in};

/// `GET /`, `GET /streams/NAME`, and the files they load.
#[derive(Clone)]
pub struct Pages {
    site: Arc<Site>,
}

/// State shared by all pages.
pub(crate) struct Site {
    pub(crate) keeper: Streamkeeper,
    pub(crate) gate: Box<dyn Gate>,
    /// The base path of the streams, without leading and trailing slashes.
    pub(crate) streams: String,
}

impl Pages {
    /// Creates the pages of a system whose streams are at `/v1/stream` of the same origin.
    pub fn new(keeper: Streamkeeper, gate: impl Gate) -> Self {
        let site = Site { keeper, gate: Box::new(gate), streams: "v1/stream".to_owned() };
        Self { site: Arc::new(site) }
    }

    /// Returns the routes.
    pub fn router(self) -> Router {
        Router::new()
            .route("/", get(home::show))
            .route("/streams", get(home::go))
            .route("/streams/", get(home::go))
            .route("/streams/{*name}", get(stream::show))
            .route("/sign-in", post(enter))
            .route("/sign-out", post(leave))
            .route("/assets/qr.svg", get(share::qr))
            .route("/assets/{file}", get(assets::serve))
            .with_state(self.site)
    }
}

impl fmt::Debug for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pages").field("streams", &self.site.streams).finish_non_exhaustive()
    }
}

async fn enter(State(site): State<Arc<Site>>, request: Request) -> Result<Response, Response> {
    sign_in::sign_in(&*site.gate, request).await
}

async fn leave(State(site): State<Arc<Site>>, request: Request) -> Result<Response, Response> {
    sign_in::sign_out(&*site.gate, request).await
}

/// The query parameters that stand for a stream's name, or for a part of it.
const NAME_PARAMETERS: [&str; 3] = ["prefix", "q", "after"];

/// Returns an error page if a parameter is longer than the name that it stands for. Pages repeat
/// such parameters in many links.
pub(crate) fn refuse_long_names(request: &Parts, path: &str) -> Option<Response> {
    let is_long =
        |name: &&str| parameter(request, name).is_some_and(|it| it.len() > MAX_NAME_BYTES);
    let name = NAME_PARAMETERS.into_iter().find(is_long)?;
    metrics::counter!("streamkeeper_long_parameters_refused_total").increment(1);
    let reason = format!("`{name}` is longer than a stream's name can be, {MAX_NAME_BYTES} bytes.");
    let mut page = crate::layout::message(path, "Invalid name", maud::html! { p { (reason) } });
    *page.status_mut() = http::StatusCode::BAD_REQUEST;
    Some(page)
}

/// Returns the value of a query parameter.
pub(crate) fn parameter(request: &Parts, name: &str) -> Option<String> {
    let query = request.uri.query().unwrap_or_default();
    let mut pairs = form_urlencoded::parse(query.as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}
