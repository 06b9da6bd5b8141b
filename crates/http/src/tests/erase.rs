//! The permissions for erasures that reach other streams, and erasures beside the service.

use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use http::Request;
use http_body_util::BodyExt;
use streamkeeper::{AppendRequest, CreateRequest, Streamkeeper};
use tower::ServiceExt;

use crate::{Access, Authorizer, Denied, HttpConfig, Resource, StreamService};

/// Allows the streams that the header `x-streams` lists.
struct Listed;

#[async_trait]
impl Authorizer for Listed {
    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
        let listed = access.request.headers["x-streams"].to_str().unwrap();
        match access.resource {
            Resource::Stream(name) if listed.contains(name.as_str()) => Ok(()),
            _ => Err(Denied::Forbidden),
        }
    }
}

async fn send(app: &Router, request: http::request::Builder, allowed: &str) -> (u16, String) {
    let request = request.header("host", "localhost").header("x-streams", allowed);
    let response = app.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

async fn erase(app: &Router, name: &str, messages: &str, allowed: &str) -> (u16, String) {
    send(app, Request::patch(format!("/s/{name}")).header("stream-erase", messages), allowed).await
}

/// Creates `source` with two messages and a TTL of a minute, and its forks without a TTL.
async fn family(forks: &[&str], config: HttpConfig) -> (Streamkeeper, Router) {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let source = CreateRequest::text().body("a;").ttl(Duration::from_secs(60));
    keeper.create("source", source).await.unwrap();
    keeper.append("source", AppendRequest::text("b;")).await.unwrap();
    let app = StreamService::open(keeper.clone(), config).at("/s").authorizer(Listed).routes();
    for fork in forks {
        let put = Request::put(format!("/s/{fork}")).header("stream-forked-from", "/s/source");
        let put = put.header("stream-ttl", "9999");
        assert_eq!(send(&app, put, &format!("source {fork}")).await.0, 201);
    }
    (keeper, app)
}

#[tokio::test(start_paused = true)]
async fn the_only_fork_of_an_expired_source_needs_no_other_permission() {
    let (keeper, app) = family(&["ada"], HttpConfig::default()).await;
    assert_eq!(erase(&app, "ada", "message:0", "ada source").await.0, 409);
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert_eq!(keeper.exists("source").await, Ok(false));
    assert_eq!(erase(&app, "ada", "message:0", "ada").await.0, 200);
    assert_eq!(send(&app, Request::get("/s/ada"), "ada").await.1, "  b;");
}

#[tokio::test]
async fn messages_of_other_forks_need_the_permission_to_delete_the_source() {
    let (keeper, app) = family(&["ada", "bob"], HttpConfig::default()).await;
    keeper.delete("source").await.unwrap();
    keeper.append("ada", AppendRequest::text("c;")).await.unwrap();
    let (status, problem) = erase(&app, "ada", "-1..now", "ada").await;
    assert!(status == 403 && problem.contains("insufficient_scope"), "{status} {problem}");
    assert_eq!(send(&app, Request::get("/s/ada"), "ada").await.1, "a;b;c;");
    assert_eq!(erase(&app, "ada", "now-1", "ada").await.0, 200);
    assert_eq!(erase(&app, "ada", "message:0", "ada source").await.0, 200);
    assert_eq!(send(&app, Request::get("/s/bob"), "bob").await.1, "  b;");
}

#[tokio::test]
async fn the_forks_that_keep_deleted_messages_are_named_as_in_a_listing() {
    for listing in [true, false] {
        let (keeper, app) =
            family(&["ada", "bob"], HttpConfig { listing, ..Default::default() }).await;
        keeper.delete("source").await.unwrap();
        assert_eq!(erase(&app, "source", "deleted", "ada").await.0, 403);
        let (status, problem) = erase(&app, "source", "deleted", "source ada").await;
        assert_eq!(
            (status, problem.contains("ada"), problem.contains("bob")),
            (409, listing, false)
        );
    }
}
