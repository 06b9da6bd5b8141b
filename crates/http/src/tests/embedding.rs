//! The service within other programs: nested in an app with state, with tenants, and with an
//! authorizer.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::get;
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
use tower::ServiceExt;

use crate::{Access, Action, Authorizer, Denied, HttpConfig, Resource, StreamService};

async fn keeper() -> Streamkeeper {
    Streamkeeper::builder().memory().start().await.unwrap()
}

fn request(method: &str, path: &str) -> http::request::Builder {
    Request::builder().method(method).uri(path).header("host", "localhost")
}

async fn send(app: &Router, request: Request<Body>) -> Response<Body> {
    app.clone().oneshot(request).await.unwrap()
}

async fn status(app: &Router, method: &str, path: &str) -> u16 {
    let request = request(method, path).header("content-type", "text/plain");
    let body = if method == "POST" { Body::from("x") } else { Body::empty() };
    send(app, request.body(body).unwrap()).await.status().as_u16()
}

async fn text(response: Response<Body>) -> String {
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[tokio::test]
async fn the_service_is_nested_in_an_app_with_a_state_of_its_own() {
    #[derive(Clone)]
    struct AppState(&'static str);

    let streams = StreamService::open(keeper().await, HttpConfig::default());
    let app: Router = Router::new()
        .route("/hello", get(async |State(state): State<AppState>| state.0))
        .nest_service("/s", streams)
        .with_state(AppState("hi"));
    let hello = request("GET", "/hello").body(Body::empty()).unwrap();
    assert_eq!(text(send(&app, hello).await).await, "hi");
    let put = request("PUT", "/s/a/b").body(Body::empty()).unwrap();
    let created = send(&app, put).await;
    assert_eq!(created.status(), 201);
    assert_eq!(created.headers()["location"], "http://localhost/s/a/b");
    for listing in ["/s", "/s/", "/s/?prefix=a/"] {
        assert_eq!(status(&app, "GET", listing).await, 200, "{listing}");
    }
    assert_eq!(status(&app, "GET", "/s/a/b").await, 200);
    assert_eq!(status(&app, "GET", "/s/a").await, 404);
}

#[tokio::test]
async fn routes_have_the_mount_with_and_without_a_slash() {
    let keeper = keeper().await;
    keeper.create(&StreamName::new("a").unwrap(), Default::default()).await.unwrap();
    let app: Router = StreamService::open(keeper, HttpConfig::default()).at("/s").routes();
    for path in ["/s", "/s/"] {
        let listed = send(&app, request("GET", path).body(Body::empty()).unwrap()).await;
        assert_eq!(text(listed).await, r#"{"streams":[{"name":"a"}]}"#, "{path}");
        assert_eq!(status(&app, "PUT", path).await, 404);
    }
    assert_eq!(status(&app, "PUT", "/s//odd/").await, 201);
    assert_eq!(status(&app, "GET", "/s/__ds/jwks.json").await, 200);
    assert_eq!(status(&app, "GET", "/sx/a").await, 404);
}

#[tokio::test]
async fn tenants_share_a_system_and_see_only_what_is_theirs() {
    let keeper = keeper().await;
    let app: Router = StreamService::open(keeper.clone(), HttpConfig::default())
        .at("/t/{tenant}/streams")
        .path_prefix(|path| {
            let tenant = path.split('/').nth(2)?;
            (tenant != "nobody").then(|| format!("{tenant}/"))
        })
        .routes();
    assert_eq!(status(&app, "PUT", "/t/red/streams/chat").await, 201);
    assert_eq!(status(&app, "POST", "/t/red/streams/chat").await, 204);
    assert_eq!(status(&app, "GET", "/t/blue/streams/chat").await, 404);
    assert_eq!(status(&app, "PUT", "/t/blue/streams/chat").await, 201);
    assert_eq!(status(&app, "GET", "/t/nobody/streams/chat").await, 404);
    keeper.metadata(&StreamName::new("red/chat").unwrap()).await.unwrap();

    let listed = request("GET", "/t/blue/streams/").body(Body::empty()).unwrap();
    assert_eq!(text(send(&app, listed).await).await, r#"{"streams":[{"name":"chat"}]}"#);
    // The source must belong to the same tenant, in whatever form its URL is given.
    for (source, expected) in [
        ("/t/red/streams/chat", 201),
        ("http://localhost/t/red/streams/chat", 200),
        ("/t/blue/streams/chat", 404),
        ("/t/red/streams/../../blue/streams/chat", 400),
    ] {
        let fork = request("PUT", "/t/red/streams/fork").header("stream-forked-from", source);
        let answer = send(&app, fork.body(Body::empty()).unwrap()).await;
        assert_eq!(answer.status(), expected, "{source}");
    }
    // Subscriptions could name streams of all tenants, so they are not available here.
    assert_eq!(status(&app, "GET", "/t/red/streams/__ds/subscriptions/x").await, 404);
    assert_eq!(status(&app, "PUT", "/t/red/streams/__ds").await, 404);
}

/// Records the authorized actions, and denies requests with the header `x-deny`.
#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Vec<(Action, String)>>>);

#[async_trait]
impl Authorizer for Recorder {
    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
        let about = match access.resource {
            Resource::Stream(name) => name.to_string(),
            Resource::Streams { prefix } => format!("{prefix}*"),
            Resource::Subscription(id) => format!("subscription {id}"),
        };
        self.0.lock().push((access.action, about.clone()));
        match access.request.headers.get("x-deny").map(|value| value.to_str().unwrap()) {
            Some("401") => Err(Denied::unauthenticated("Bearer")),
            Some("403") => Err(Denied::Forbidden),
            Some("404") => Err(Denied::Hidden),
            Some("503") => Err(Denied::Unavailable),
            Some(hidden) if hidden == about => Err(Denied::Hidden),
            _ => Ok(()),
        }
    }
}

#[tokio::test]
async fn the_authorizer_is_asked_about_every_route_once() {
    let recorder = Recorder::default();
    let service = StreamService::open(keeper().await, HttpConfig::default()).at("/s");
    let app: Router = service.authorizer(recorder.clone()).routes();
    for (method, path, action, about) in [
        ("PUT", "/s/a", Action::Create, "a"),
        ("POST", "/s/a", Action::Append, "a"),
        ("GET", "/s/a?offset=-1&live=sse", Action::Read, "a"),
        ("HEAD", "/s/a", Action::Inspect, "a"),
        ("PATCH", "/s/a", Action::Unknown, "a"),
        ("DELETE", "/s/a", Action::Delete, "a"),
        ("GET", "/s/?prefix=x", Action::List, "x*"),
        ("GET", "/s", Action::List, "*"),
        ("GET", "/s/__ds/jwks.json", Action::ReadKeys, "subscription "),
        ("GET", "/s/__ds/subscriptions", Action::InspectSubscription, "subscription "),
        ("PUT", "/s/__ds/subscriptions", Action::Unknown, "subscription "),
        ("PUT", "/s/__ds/subscriptions/i", Action::ManageSubscription, "subscription i"),
        ("GET", "/s/__ds/subscriptions/i", Action::InspectSubscription, "subscription i"),
        ("DELETE", "/s/__ds/subscriptions/i", Action::ManageSubscription, "subscription i"),
        ("POST", "/s/__ds/subscriptions/i/streams", Action::ManageSubscription, "subscription i"),
        ("GET", "/s/__ds/subscriptions/i/backlog", Action::InspectSubscription, "subscription i"),
        ("POST", "/s/__ds/subscriptions/i/seek", Action::ManageSubscription, "subscription i"),
        ("POST", "/s/__ds/subscriptions/i/claim", Action::Claim, "subscription i"),
        ("POST", "/s/__ds/subscriptions/i/ack", Action::Acknowledge, "subscription i"),
        ("POST", "/s/__ds/subscriptions/i/callback", Action::Acknowledge, "subscription i"),
        ("GET", "/s/__ds/nothing", Action::Unknown, "subscription "),
    ] {
        status(&app, method, path).await;
        let asked = std::mem::take(&mut *recorder.0.lock());
        assert_eq!(asked, [(action, about.to_owned())], "{method} {path}");
    }
    assert_eq!(status(&app, "OPTIONS", "/s/a").await, 204);
    assert_eq!(*recorder.0.lock(), [], "a preflight has no credentials");
}

/// Allows listings, but hides every name.
struct Blind;

#[async_trait]
impl Authorizer for Blind {
    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
        match (access.action, access.resource) {
            (Action::List, Resource::Stream(_)) => Err(Denied::Hidden),
            _ => Ok(()),
        }
    }
}

#[tokio::test]
async fn a_listing_does_not_look_through_everything_for_a_caller_who_sees_nothing() {
    let keeper = keeper().await;
    let app: Router = StreamService::open(keeper.clone(), HttpConfig::default())
        .at("/s")
        .authorizer(Blind)
        .routes();
    for (count, expected) in [(9_999, 200), (10_200, 403)] {
        for number in 0..count {
            keeper.create(format!("{number:05}"), CreateRequest::text()).await.unwrap();
        }
        assert_eq!(status(&app, "GET", "/s/").await, expected, "{count} streams");
    }
}

#[tokio::test]
async fn denied_requests_have_no_effect() {
    let recorder = Recorder::default();
    let service = StreamService::open(keeper().await, HttpConfig::default()).at("/s");
    let app: Router = service.authorizer(recorder).routes();
    assert_eq!(status(&app, "PUT", "/s/a").await, 201);
    for (deny, code) in [
        ("401", "unauthenticated"),
        ("403", "insufficient_scope"),
        ("404", "stream_not_found"),
        ("503", "authorizer_unavailable"),
    ] {
        for (method, path) in [
            ("PUT", "/s/b"),
            ("POST", "/s/a"),
            ("GET", "/s/a"),
            ("DELETE", "/s/a"),
            ("GET", "/s/"),
            ("PUT", "/s/__ds/subscriptions/i"),
        ] {
            let request = request(method, path).header("x-deny", deny);
            let denied = send(&app, request.body(Body::from("body")).unwrap()).await;
            assert_eq!(denied.status().as_str(), deny, "{method} {path}");
            let challenge = denied.headers().contains_key("www-authenticate");
            assert_eq!(challenge, matches!(deny, "401" | "403"));
            assert!(!denied.headers().contains_key("producer-epoch"));
            let body = text(denied).await;
            assert!(body.contains(&format!("\"code\":\"{code}\"")), "{body}");
        }
    }
    assert_eq!(status(&app, "GET", "/s/b").await, 404);
    let read = send(&app, request("GET", "/s/a").body(Body::empty()).unwrap()).await;
    assert_eq!(text(read).await, "");
}

#[tokio::test]
async fn a_fork_needs_the_permission_to_read_its_source() {
    let recorder = Recorder::default();
    let service = StreamService::open(keeper().await, HttpConfig::default()).at("/s");
    let app: Router = service.authorizer(recorder.clone()).routes();
    assert_eq!(status(&app, "PUT", "/s/secret").await, 201);
    recorder.0.lock().clear();
    let fork = |deny: &str| {
        let put =
            request(Method::PUT.as_str(), "/s/fork").header("stream-forked-from", "/s/secret");
        put.header("x-deny", deny).body(Body::empty()).unwrap()
    };
    assert_eq!(send(&app, fork("secret")).await.status(), 404);
    assert_eq!(status(&app, "HEAD", "/s/fork").await, 404);
    assert_eq!(send(&app, fork("")).await.status(), 201);
    let asked = recorder.0.lock();
    assert!(asked.contains(&(Action::Fork, "secret".to_owned())));
}
