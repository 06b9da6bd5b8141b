//! The administration API below `/v1/admin`. It offers the functions of the observer's pages and of
//! the server itself as JSON. `openapi.json` describes it.

mod backup;
mod command;
mod disk_usage;
mod keys;
mod refusal;
mod request;
mod revoke;
mod rules;
mod settings;
mod streams;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, delete, get, post, put};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, ORIGIN};
use http::{HeaderValue, Request, StatusCode, Uri};
use serde::Serialize;
use streamkeeper::Streamkeeper;
use streamkeeper_http::Problem;

pub(crate) use self::backup::Backups;
pub(super) use self::command::{accept_commands, next_message};
use self::refusal::Refusal;
use self::request::Parameters;
use crate::cluster::ClusterNode;
use crate::operators::reload::Reloader;
use crate::operators::revocation::Revoker;
use crate::retention::protection::Protections;

/// The path prefix of the routes.
const BASE: &str = "/v1/admin";

/// The OpenAPI description of the routes.
const OPENAPI: &str = include_str!("api/openapi.json");

/// The OpenAPI description of the stream routes.
const STREAMS_OPENAPI: &str = include_str!("api/openapi-streams.json");

/// The state of the routes.
pub(crate) struct AdminApi {
    pub(crate) keeper: Streamkeeper,
    /// This server as a node, if it is in a cluster.
    pub(crate) node: Option<Arc<dyn ClusterNode>>,
    pub(crate) reloader: Reloader,
    pub(crate) protections: Arc<Protections>,
    pub(super) revoker: Revoker,
    /// The data directory, if the streams are stored on disk.
    pub(crate) backups: Option<Backups>,
    /// Whether operators may make changes.
    pub(crate) acts: bool,
}

type Shared = State<Arc<AdminApi>>;

/// Every route: its method, its path below [`BASE`], and its handler.
fn table() -> Vec<(&'static str, &'static str, MethodRouter<Arc<AdminApi>>)> {
    vec![
        ("get", "/openapi.json", get(async || openapi(OPENAPI))),
        ("get", "/openapi-streams.json", get(async || openapi(STREAMS_OPENAPI))),
        ("get", "/tree", get(streams::tree)),
        ("delete", "/tree/{*path}", delete(streams::kill_node)),
        ("get", "/processes", get(streams::processes)),
        ("delete", "/processes/{*name}", delete(streams::kill)),
        ("get", "/events", get(streams::events)),
        ("get", "/disk-usage", get(disk_usage::show)),
        ("get", "/crashes", get(streams::crashes)),
        ("get", "/quarantine", get(streams::quarantine)),
        ("delete", "/quarantine/{*name}", delete(streams::lift)),
        ("get", "/retention", get(streams::retention)),
        ("post", "/retention", post(streams::check_retention)),
        ("post", "/retention/{*name}", post(streams::compact)),
        ("get", "/retention/{*name}", get(rules::limits)),
        ("get", "/retention-rules", get(rules::list)),
        ("delete", "/retention-protections", delete(rules::release)),
        ("get", "/retention-preview", get(rules::preview)),
        ("get", "/keys", get(keys::list)),
        ("post", "/keys", post(keys::create)),
        ("delete", "/keys/{id}", delete(revoke::key)),
        ("post", "/reload", post(settings::reload)),
        ("get", "/log-level", get(settings::log_level)),
        ("put", "/log-level", put(settings::set_log_level)),
        ("get", "/backup", get(backup::download)),
    ]
}

impl AdminApi {
    /// Creates the router. The admin listener authenticates its users.
    pub(crate) fn router(self) -> Router {
        let api = Arc::new(self);
        let routes = table().into_iter().fold(Router::new(), |router, (_, path, answers)| {
            router.route(&format!("{BASE}{path}"), answers)
        });
        let routes = routes.method_not_allowed_fallback(method_not_allowed);
        routes.layer(middleware::from_fn_with_state(api.clone(), changes)).with_state(api)
    }
}

/// The response for unknown paths on the admin listener.
pub(crate) async fn nothing_here(uri: Uri) -> Response {
    match uri.path() {
        // Operators who open the address of the listener want the observer.
        "/" => Redirect::temporary("observer/").into_response(),
        _ => Refusal::NothingHere.into_response(),
    }
}

/// The response for unsupported methods.
pub(crate) async fn method_not_allowed() -> Response {
    Refusal::Method.into_response()
}

fn openapi(document: &'static str) -> Response {
    ([(CONTENT_TYPE, "application/json")], document).into_response()
}

/// Passes on requests that change nothing, and changes if they are allowed.
async fn changes(State(api): Shared, request: Request<Body>, next: Next) -> Response {
    if !request.method().is_safe() {
        if is_from_page(&request) {
            return Refusal::FromPage.into_response();
        }
        if !api.acts {
            return Refusal::ActsAreOff.into_response();
        }
        // Its sender may expect a parameter such as `dry-run` to limit the change.
        if let Err(refusal) = Parameters::of(request.uri().query(), &[]) {
            return refusal.into_response();
        }
    }
    next.run(request).await
}

/// Whether a web page sent the request. Without credentials, any page in the operator's browser
/// could send requests.
fn is_from_page(request: &Request<Body>) -> bool {
    let site = request.headers().get(HeaderName::from_static("sec-fetch-site"));
    request.headers().contains_key(ORIGIN) || site.is_some_and(|site| site != "none")
}

fn json(status: StatusCode, answer: &impl Serialize) -> Response {
    let Ok(body) = serde_json::to_vec(answer) else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("application/json")),
        (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    ];
    (status, headers, body).into_response()
}

/// The result of a route that can reject requests.
type ApiResult = Result<Response, Refusal>;

/// Errors have the same format as all others of the server.
impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        Problem::from(self).into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    fn document() -> Value {
        serde_json::from_str(OPENAPI).expect("JSON")
    }

    #[test]
    fn the_document_describes_every_route_and_no_other() {
        let document = document();
        let paths = document["paths"].as_object().expect("paths");
        let described: BTreeSet<String> = paths
            .iter()
            .flat_map(|(path, item)| {
                let methods = item.as_object().expect("an item").keys();
                methods
                    .filter(|key| *key != "parameters")
                    .map(move |method| format!("{method} {path}"))
            })
            .collect();
        let routes = table()
            .into_iter()
            .map(|(method, path, _)| format!("{method} {BASE}{}", path.replace("{*", "{")));
        assert_eq!(described, routes.collect());
    }

    #[test]
    fn the_document_lists_every_code_of_a_refusal() {
        let document = document();
        let codes = document["components"]["schemas"]["Problem"]["properties"]["code"]["examples"]
            .as_array()
            .expect("codes");
        for code in refusal::CODES {
            assert!(codes.iter().any(|known| known == code), "{code}");
        }
    }
}
