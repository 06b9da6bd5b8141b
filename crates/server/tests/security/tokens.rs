//! Tests an issuer whose keys are at a URL: they are fetched on demand but not too often, and
//! requests fail with an error while they are missing.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::routing::get;
use tokio::net::TcpListener;

use crate::security::issuer::{Issuer, apply};
use crate::security::kit::{Keys, Running, code, future, past, send, start};

async fn status(server: &Running, token: &str) -> u16 {
    send(server.request("GET", "/v1/stream/x").bearer_auth(token)).await.status().as_u16()
}

#[tokio::test]
async fn keys_are_fetched_and_unknown_ones_do_not_cause_a_storm() {
    let issuer = Issuer::new("a");
    let jwks = issuer.jwks();
    let asked = Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    let handler = async move || {
        count.fetch_add(1, Ordering::SeqCst);
        jwks
    };
    let routes: Router = Router::new().route("/jwks.json", get(handler));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a listener");
    let url = format!("http://{}/jwks.json", listener.local_addr().expect("bound"));
    tokio::spawn(async move { axum::serve(listener, routes).await });

    let server = start(Keys::new(), |config| apply(config, url)).await;
    assert_eq!(status(&server, &issuer.token("read:x", future())).await, 404);
    for kid in ["b", "c", "d", "e"] {
        // The issuer may have added this key since the fetch. No key can help an expired token.
        assert_eq!(status(&server, &issuer.token_by(kid, "read:x", future())).await, 503);
        assert_eq!(status(&server, &issuer.token_by(kid, "read:x", past())).await, 401);
    }
    assert_eq!(status(&server, &issuer.token("read:x", future())).await, 404);
    assert!(asked.load(Ordering::SeqCst) <= 2, "{asked:?}");
}

#[tokio::test]
async fn without_the_issuers_keys_a_token_is_not_judged() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a listener");
    let url = format!("http://{}/jwks.json", listener.local_addr().expect("bound"));
    drop(listener);
    let keys = Keys::new();
    let key = keys.valid("read:x");
    let server = start(keys, |config| apply(config, url)).await;
    let token = Issuer::new("a").token("read:x", future());
    let unknown = send(server.request("GET", "/v1/stream/x").bearer_auth(token)).await;
    assert_eq!(unknown.status(), 503);
    assert!(unknown.headers().contains_key("retry-after"));
    assert_eq!(code(unknown).await, "authorizer_unavailable");
    // Other credentials still work.
    assert_eq!(server.send(&key, "GET", "/v1/stream/x").await.status(), 404);
}

#[tokio::test]
async fn a_login_token_gets_the_streams_of_its_subject_only() {
    let issuer = Issuer::new("a");
    let server = start(Keys::new(), |config| {
        issuer.apply(config);
        let grants = ["read:users/{sub}/", "read:inbox/{sub}", "read:news"];
        config.auth.jwt.jwt_grant = grants.map(|grant| grant.parse().expect("a grant")).into();
    })
    .await;
    // 404: the stream may be read, and does not exist.
    for (subject, name, expected) in [
        ("ada", "users/ada/chat", 404),
        ("ada", "inbox/ada", 404),
        ("ada", "news", 404),
        ("ada", "users/adam/chat", 403),
        ("ada", "inbox/adam", 403),
        ("auth0|1 2", "users/auth0%7C1%202/chat", 404),
        ("ada/chat", "users/ada/chat/1", 403),
        ("ada/", "inbox/ada/1", 403),
        ("*", "inbox/ada", 403),
        ("*", "users/ada/chat", 403),
        ("*", "users/*/chat", 404),
        ("%61da", "users/ada/chat", 403),
        ("ada%2Fchat", "users/ada/chat/1", 403),
        ("x read:*", "users/ada/chat", 403),
        ("", "users//chat", 403),
    ] {
        let read = server.request("GET", &format!("/v1/stream/{name}"));
        let answer = send(read.bearer_auth(issuer.login(subject, future()))).await;
        assert_eq!(answer.status(), expected, "{subject} reads {name}");
    }
}

#[tokio::test]
async fn grants_inside_a_token_count_only_on_request_and_the_refusal_names_the_flag() {
    let issuer = Issuer::new("a");
    let server = start(Keys::new(), |config| {
        issuer.apply(config);
        config.auth.jwt.jwt_token_grants = false;
        config.auth.jwt.jwt_grant = vec!["read:users/{sub}/".parse().expect("a grant")];
        config.connections.admin_listen = Some("127.0.0.1:0".parse().expect("an address"));
    })
    .await;
    let token = issuer.token("read:* admin:*", future());
    let own = server.request("GET", "/v1/stream/users/alice/chat");
    assert_eq!(send(own.bearer_auth(&token)).await.status(), 404);
    for (request, is_in_scope) in [
        (server.request("GET", "/v1/stream/users/bob/chat"), true),
        (server.client.get(format!("{}/v1/admin/keys", server.admin)), true),
        (server.request("DELETE", "/v1/stream/users/bob/chat"), false),
    ] {
        let refused = send(request.bearer_auth(&token)).await;
        assert_eq!(refused.status(), 403);
        let problem = refused.text().await.expect("a body");
        assert_eq!(problem.contains("--jwt-token-grants"), is_in_scope, "{problem}");
    }
}
