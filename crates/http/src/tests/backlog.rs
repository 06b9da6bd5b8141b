//! The backlog behind an authorizer that decides about each stream.

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use http::Request;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use streamkeeper::Streamkeeper;
use streamkeeper::protocol::subscription::BacklogPage;
use tower::ServiceExt;

use crate::{Access, Action, Authorizer, Denied, HttpConfig, Resource, StreamService};

/// Denies the action in the header `x-deny` for the stream `in/secret`.
struct Secret;

#[async_trait]
impl Authorizer for Secret {
    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
        let is_secret =
            matches!(access.resource, Resource::Stream(it) if it.as_str() == "in/secret");
        let is_denied = access.request.headers["x-deny"] == format!("{:?}", access.action);
        if is_secret && is_denied { Err(Denied::Forbidden) } else { Ok(()) }
    }
}

/// Sends `METHOD PATH`, and returns the status and the body.
async fn send(app: &Router, line: &str, deny: Option<Action>, body: Value) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder()
        .method(method)
        .uri(format!("/s/{}", path.replace("ID", "__ds/subscriptions/id")))
        .header("host", "localhost")
        .header("content-type", "application/json")
        .header("x-deny", deny.map_or_default(|action| format!("{action:?}")));
    let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
    let response = app.clone().oneshot(request.body(body).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&bytes).unwrap_or_default())
}

/// A service whose streams `in/open` and `in/secret` have each failed once.
async fn failing() -> Router {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let service = StreamService::open(keeper, HttpConfig::default()).at("/s");
    let app: Router = service.authorizer(Secret).routes();
    for line in ["PUT in/open", "PUT in/secret"] {
        send(&app, line, None, json!("message")).await;
    }
    send(&app, "PUT ID", None, json!({"type": "pull-wake", "pattern": "in/*", "from": "-1"})).await;
    let (_, holds) =
        send(&app, "POST ID/work", None, json!({"worker": "w", "seq": 1, "capacity": 2})).await;
    let failure = |hold: &Value| json!({"fence": hold["fence"], "error": "a quote"});
    let results: Vec<_> = holds["granted"].as_array().unwrap().iter().map(failure).collect();
    let report = json!({"worker": "w", "seq": 2, "capacity": 0, "results": results});
    send(&app, "POST ID/work", None, report).await;
    app
}

async fn errors(app: &Router, deny: Option<Action>) -> Value {
    let (_, page) = send(app, "GET ID/backlog", deny, Value::Null).await;
    page["streams"].as_array().unwrap().iter().map(|stream| stream["error"].clone()).collect()
}

#[tokio::test]
async fn only_those_who_may_read_a_stream_see_its_error() {
    let app = failing().await;
    assert_eq!(errors(&app, None).await, json!(["a quote", "a quote"]));
    assert_eq!(errors(&app, Some(Action::Read)).await, json!(["a quote", null]));
}

#[tokio::test]
async fn a_stream_that_is_denied_below_an_allowed_prefix_is_neither_listed_nor_skipped() {
    let app = failing().await;
    let (_, page) = send(&app, "GET ID/backlog?stream=in/secret", None, Value::Null).await;
    let secret = serde_json::from_value::<BacklogPage>(page).unwrap().streams.remove(0);
    let skip =
        json!({"stream": secret.path, "from": secret.acked_offset, "to": secret.tail_offset});
    for (line, body) in [
        ("GET ID/backlog", Value::Null),
        ("GET ID/backlog?stream=in/secret", Value::Null),
        ("POST ID/seek", skip.clone()),
    ] {
        let (status, problem) = send(&app, line, Some(Action::Subscribe), body).await;
        assert!(status == 403 && !problem.to_string().contains("secret"), "{line}: {problem}");
    }
    assert_eq!(send(&app, "POST ID/seek", None, skip).await, (204, Value::Null));
}
