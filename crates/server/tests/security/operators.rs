//! Tests the admin listener. If authentication is configured, it requires the grant `admin:*`.

use reqwest::{Method, RequestBuilder};
use streamkeeper_auth::{KeyEntry, Secret};
use streamkeeper_server::ServerConfig;

use crate::security::kit::{Keys, Running, code, future, send, signed, start};

/// Paths that only operators may access: pages, the event feed, and routes of the embedding
/// program.
const PATHS: [&str; 10] = [
    "/observer/",
    "/observer/tree",
    "/observer/streams",
    "/observer/streams/a",
    "/observer/events",
    "/observer/crashes",
    "/observer/subscriptions",
    "/v1/admin/tree",
    "/v1/admin/events",
    "/mine",
];

pub(crate) fn listens(config: &mut ServerConfig) {
    config.connections.admin_listen = Some("127.0.0.1:0".parse().expect("an address"));
    config.connections.admin_actions = true;
}

pub(crate) fn ask(server: &Running, method: Method, path: &str) -> RequestBuilder {
    server.client.request(method, format!("{}{path}", server.admin))
}

pub(crate) fn get(server: &Running, path: &str) -> RequestBuilder {
    ask(server, Method::GET, path)
}

#[tokio::test]
async fn operators_show_a_credential_with_admin_for_everything() {
    let keys = Keys::new();
    let admin = keys.valid("admin:*");
    let expired = keys.expired("admin:*");
    let others = [
        keys.valid("*:*"),
        keys.valid("admin:orders/"),
        keys.add("admin:*", |entry| KeyEntry { tenant: "acme/".to_owned(), ..entry }),
    ];
    let root = keys.valid("*:*");
    // Options for streams do not change the responses for operators.
    let server = start(keys, |config| {
        listens(config);
        config.auth.conceal = true;
    })
    .await;
    server.create(&root, "a").await;
    for path in PATHS {
        let none = send(get(&server, path)).await;
        assert_eq!(none.status(), 401, "{path}");
        assert_eq!(none.headers()["www-authenticate"], "Bearer", "{path}");
        let shown = none.text().await.expect("a body");
        assert!(!shown.contains("secret"), "{path}: {shown}");
        for bad in [expired.reveal(), "sk_x"] {
            let bad = send(get(&server, path).bearer_auth(bad)).await;
            assert_eq!(bad.status(), 401, "{path}");
            let challenge = "Bearer error=\"invalid_token\"";
            assert_eq!(bad.headers()["www-authenticate"], challenge, "{path}");
        }
        for other in &others {
            let denied = send(get(&server, path).bearer_auth(other.reveal())).await;
            assert_eq!(denied.status(), 403, "{path}");
            let challenge = "Bearer error=\"insufficient_scope\"";
            assert_eq!(denied.headers()["www-authenticate"], challenge, "{path}");
        }
        let of_streams = format!("streamkeeper_token={}", admin.reveal());
        let signed_out = send(get(&server, path).header("cookie", of_streams)).await;
        assert_eq!(signed_out.status(), 401, "{path}");
        let cookie = format!("streamkeeper_operator={}", admin.reveal());
        let both_cookies = format!(
            "streamkeeper_token={}; streamkeeper_operator={}",
            root.reveal(),
            admin.reveal()
        );
        let url = signed(&admin, "GET", path, future());
        for shown in [
            get(&server, path).bearer_auth(admin.reveal()),
            get(&server, path).header("cookie", cookie),
            get(&server, path).header("cookie", both_cookies),
            get(&server, &url),
        ] {
            assert_eq!(send(shown).await.status(), 200, "{path}");
        }
    }
    let refused = send(get(&server, "/mine")).await;
    assert_eq!(refused.headers()["content-type"], "application/problem+json");
    assert_eq!(code(refused).await, "unauthenticated");
    // Health checks need no credential.
    for path in ["/healthz", "/readyz"] {
        assert_eq!(send(get(&server, path)).await.status(), 200, "{path}");
    }
}

#[tokio::test]
async fn an_act_needs_the_header_because_a_cookie_changes_nothing() {
    let keys = Keys::new();
    let admin = keys.valid("admin:*");
    let root = keys.valid("*:*");
    let server = start(keys, listens).await;
    server.create(&root, "a").await;
    let page = send(get(&server, "/observer/streams/a").bearer_auth(admin.reveal())).await;
    let page = page.text().await.expect("a page");
    let token = page.split("name=\"token\" value=\"").nth(1).expect("a form");
    let token = token.split('"').next().expect("a token").to_owned();
    let act = |change: fn(RequestBuilder, &Secret) -> RequestBuilder, secret: &Secret| {
        let form = format!("token={token}&act=delete&name=a");
        send(change(ask(&server, Method::POST, "/observer/act"), secret).body(form))
    };
    let by_header = |request: RequestBuilder, secret: &Secret| request.bearer_auth(secret.reveal());
    let by_cookie = |request: RequestBuilder, secret: &Secret| {
        request.header("cookie", format!("streamkeeper_token={}", secret.reveal()))
    };
    assert_eq!(act(by_cookie, &admin).await.status(), 401);
    let by_sign_in = |request: RequestBuilder, secret: &Secret| {
        request.header("cookie", format!("streamkeeper_operator={}", secret.reveal()))
    };
    assert_eq!(act(by_sign_in, &admin).await.status(), 401);
    assert_eq!(act(by_header, &root).await.status(), 403);
    assert_eq!(server.send(&root, "HEAD", "/v1/stream/a").await.status(), 200);
    // The response redirects to the list of streams, and the client follows it without its own
    // credential.
    act(by_header, &admin).await;
    assert_eq!(server.send(&root, "HEAD", "/v1/stream/a").await.status(), 404);
}

#[tokio::test]
async fn a_feed_ends_so_that_its_reader_is_asked_again() {
    let keys = Keys::new();
    let admin = keys.valid("admin:*");
    let server = start(keys, |config| {
        listens(config);
        config.reads.sse_lifetime = std::time::Duration::from_millis(50);
    })
    .await;
    let feed = send(get(&server, "/v1/admin/events").bearer_auth(admin.reveal())).await;
    assert_eq!(feed.status(), 200);
    feed.text().await.expect("the end of the feed");
}

#[tokio::test]
async fn without_authentication_every_client_is_an_operator() {
    let server = start(Keys::new(), |config| {
        listens(config);
        config.auth.keys = None;
        // Anonymous grants and rate limits do not require authentication of operators.
        config.auth.anonymous = vec!["read:public/".parse().expect("a grant")];
        config.limits.max_request_rate = Some(1);
    })
    .await;
    for path in PATHS.into_iter().filter(|path| !path.ends_with("/a")) {
        assert_eq!(send(get(&server, path)).await.status(), 200, "{path}");
    }
}
