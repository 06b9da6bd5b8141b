//! Responses show no more than was asked for, and only to those who may see it.

use std::assert_matches;

use streamkeeper_auth::KeyEntry;
use streamkeeper_server::config::Cache;

use crate::security::authority::Authority;
use crate::security::kit::{Keys, code, send, start, start_secure};

#[tokio::test]
async fn a_type_with_a_comma_gets_the_sandbox() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start(keys, |_| {}).await;
    let types =
        ["text/plain;,text/html", "text/csv; a=\"b\", image/svg+xml", "application/json;,text/xml"];
    for (number, kind) in types.into_iter().enumerate() {
        let path = format!("/v1/stream/{number}");
        let put = server.request("PUT", &path).bearer_auth(root.reveal());
        assert_eq!(send(put.header("content-type", kind).body("1")).await.status(), 201);
        for query in ["", "?offset=-1&live=long-poll", "?offset=-1&live=raw"] {
            let read = server.send(&root, "GET", &format!("{path}{query}")).await;
            assert_eq!(read.headers()["content-security-policy"], "sandbox", "{kind} {query}");
        }
    }
}

#[tokio::test]
async fn a_shared_cache_keeps_tenants_apart() {
    let keys = Keys::new();
    let tenant = keys.add("*:*", |entry| KeyEntry { tenant: "acme/".to_owned(), ..entry });
    let public = "read:acme/".parse().expect("a grant");
    let server = start(keys, |config| {
        config.auth.anonymous = vec![public];
        config.reads.cache = Cache::Public;
    })
    .await;
    server.create(&tenant, "a").await;
    let own = server.send(&tenant, "GET", "/v1/stream/a?offset=-1&live=long-poll").await;
    assert!(own.headers()["cache-control"].as_bytes().starts_with(b"private"));
    // For the tenant, this URL is the stream `acme/acme/a`.
    let open = send(server.request("GET", "/v1/stream/acme/a?offset=-1&live=long-poll")).await;
    assert!(open.headers()["cache-control"].as_bytes().starts_with(b"public"));
    // Some caches read only one line.
    let vary: Vec<_> = open.headers().get_all("vary").iter().collect();
    assert_matches!(vary[..], [line] if line.as_bytes().starts_with(b"Authorization, Cookie, "),
        "{vary:?}");
}

#[tokio::test]
async fn a_page_for_a_client_certificate_is_revalidated_before_each_use() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    keys.certified("read:a", "spiffe://test/ada", false);
    keys.certified("read:b", "spiffe://test/bob", false);
    let authority = Authority::new();
    let server = start_secure(keys, &authority, |_| {}).await;
    server.create(&root, "a").await;
    let url = format!("{}/v1/stream/a?offset=-1&live=long-poll", server.url);
    let read = |name: &str| authority.client_of(&format!("spiffe://test/{name}")).get(&url);
    let page = send(read("ada")).await;
    assert_eq!(page.headers()["cache-control"], "private, no-cache");
    for (name, expected) in [("ada", 304), ("bob", 403)] {
        let again = send(read(name).header("if-none-match", &page.headers()["etag"])).await;
        assert_eq!(again.status(), expected, "{name}");
    }
}

#[tokio::test]
async fn a_restriction_that_cannot_be_applied_is_refused() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start(keys, |_| {}).await;
    server.create(&root, "a").await;
    for (method, path, expected) in [
        ("GET", "?live=sse&offset=-1&prefix=a&where=to=ada", "invalid_where"),
        ("GET", "?live=sse&offset=-1&stream=a&wh%65re=to=ada", "invalid_where"),
        ("GET", "?live=sse&offset=-1&fold=key", "invalid_fold"),
        ("GET", "?where=to=ada", "invalid_where"),
        ("GET", "?fold=key", "invalid_fold"),
        ("GET", "?stream=a", "unknown_parameter"),
        ("DELETE", "a?where=to=ada", "invalid_where"),
        ("PUT", "fork?where=to=ada", "invalid_where"),
        ("PUT", "fork?fold=key", "invalid_fold"),
        ("HEAD", "a?where=to", ""),
    ] {
        let request = server.request(method, &format!("/v1/stream/{path}"));
        let request = request.header("stream-forked-from", "/v1/stream/a");
        let answer = send(request.bearer_auth(root.reveal())).await;
        assert_eq!(answer.status(), 400, "{method} {path}");
        assert_eq!(code(answer).await, expected, "{method} {path}");
    }
    assert_eq!(server.send(&root, "HEAD", "/v1/stream/a").await.status(), 200);
}

#[tokio::test]
async fn a_refusal_names_the_missing_grant_and_no_hidden_stream() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let tenant = keys.add("read:*", |entry| KeyEntry { tenant: "acme/".to_owned(), ..entry });
    let worker = keys.valid("subscribe,read:own/");
    let server = start(keys, |_| {}).await;
    for (method, path, grant) in [("DELETE", "a", "`delete:a`"), ("GET", "?prefix=a/", "`list:a/`")]
    {
        let refused = server.send(&tenant, method, &format!("/v1/stream/{path}")).await;
        let text = refused.text().await.expect("a body");
        assert!(text.contains(grant) && text.contains("insufficient_scope"), "{text}");
    }
    server.create(&root, "hidden").await;
    let path = "/v1/stream/__ds/subscriptions/s";
    let body = r#"{"type":"pull-wake","pattern":"hidden/*","wake_stream":"hidden"}"#;
    let put = server.request("PUT", path).bearer_auth(root.reveal()).body(body);
    assert_eq!(send(put).await.status(), 201);
    let refused = server.send(&worker, "GET", path).await;
    assert_eq!(refused.status(), 403);
    assert!(!refused.text().await.expect("a body").contains("hidden"));
}
