//! Tests tenants, revocation, and changes of the key files.

use streamkeeper_auth::KeyEntry;

use crate::security::kit::{Keys, code, now, send, start};

#[tokio::test]
async fn a_tenant_knows_no_other_streams() {
    let keys = Keys::new();
    let tenant = |tenant: &str| {
        let tenant = tenant.to_owned();
        keys.add("*:*", |entry| KeyEntry { tenant, ..entry })
    };
    let red = tenant("red/");
    let blue = tenant("blue/");
    let root = keys.valid("*:*");
    let server = start(keys, |_| {}).await;
    server.create(&red, "chat").await;
    assert_eq!(server.send(&red, "GET", "/v1/stream/chat").await.status(), 200);
    assert_eq!(server.send(&blue, "GET", "/v1/stream/chat").await.status(), 404);
    assert_eq!(server.send(&blue, "GET", "/v1/stream/red/chat").await.status(), 404);
    assert_eq!(server.send(&root, "GET", "/v1/stream/red/chat").await.status(), 200);
    let listed = server.send(&red, "GET", "/v1/stream/").await.text().await.expect("a body");
    assert_eq!(listed, r#"{"streams":[{"name":"chat"}]}"#);
    let listed = server.send(&blue, "GET", "/v1/stream/").await.text().await.expect("a body");
    assert_eq!(listed, r#"{"streams":[]}"#);
    // Streams of other tenants appear not to exist, so they cannot be forked.
    let fork = server.request("PUT", "/v1/stream/fork").bearer_auth(blue.reveal());
    let fork = fork.header("stream-forked-from", "/v1/stream/chat");
    assert_eq!(send(fork).await.status(), 404);
    // Subscriptions could name streams of all tenants, so they are not available.
    let path = "/v1/stream/__ds/subscriptions/x";
    assert_eq!(server.send(&red, "GET", path).await.status(), 404);
}

#[tokio::test]
async fn a_listing_shows_only_what_one_may_read() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let some = keys.valid("read:a/ list:*");
    let server = start(keys, |_| {}).await;
    for name in ["0/1", "a/1", "b/1", "a/2"] {
        server.create(&root, name).await;
    }
    let listed = server.send(&some, "GET", "/v1/stream/").await.text().await.expect("a body");
    assert_eq!(listed, r#"{"streams":[{"name":"a/1"},{"name":"a/2"}]}"#);
    // The position of the next page must not reveal a hidden name either.
    for (after, expected) in [
        ("", r#"{"streams":[{"name":"a/1"}],"next":"a/1"}"#),
        ("a/1", r#"{"streams":[{"name":"a/2"}],"next":"a/2"}"#),
        ("a/2", r#"{"streams":[]}"#),
    ] {
        let path = format!("/v1/stream/?limit=1&after={after}");
        let page = server.send(&some, "GET", &path).await.text().await.expect("a body");
        assert_eq!(page, expected);
    }
    assert_eq!(server.send(&some, "GET", "/v1/stream/?prefix=b/").await.status(), 403);
}

#[tokio::test]
async fn a_listing_of_subscriptions_shows_only_what_one_may_read() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let some = keys.valid("subscribe,read:a/ append:wakes");
    let reader = keys.valid("read:*");
    let server = start(keys, |_| {}).await;
    for (id, pattern) in [("0", "b/*"), ("1", "a/*"), ("2", "**"), ("3", "a/x/**"), ("4", "b")] {
        let path = format!("/v1/stream/__ds/subscriptions/{id}");
        let put = server.request("PUT", &path).bearer_auth(root.reveal());
        let config =
            format!(r#"{{"type":"pull-wake","pattern":"{pattern}","wake_stream":"wakes"}}"#);
        assert_eq!(send(put.body(config)).await.status(), 201);
    }
    let backlog = r#"{"streams":0,"bytes":0,"running":0,"runnable":0,"failing":0,"workers":0,"oldest_ms":0,"full":false}"#;
    let entry = |id, pattern| {
        let rest = r#""status":"active","type":"pull-wake""#;
        format!(r#"{{"backlog":{backlog},"id":"{id}","pattern":"{pattern}",{rest}}}"#)
    };
    let first = entry("1", "a/*");
    let third = entry("3", "a/x/**");
    for (query, expected) in [
        ("", format!(r#"{{"subscriptions":[{first},{third}]}}"#)),
        ("?limit=1", format!(r#"{{"subscriptions":[{first}],"next":"1"}}"#)),
        ("?limit=1&after=1", format!(r#"{{"subscriptions":[{third}]}}"#)),
    ] {
        let path = format!("/v1/stream/__ds/subscriptions{query}");
        let page = server.send(&some, "GET", &path).await.text().await.expect("a body");
        assert_eq!(page, expected, "{query}");
    }
    let refused = server.send(&reader, "GET", "/v1/stream/__ds/subscriptions").await;
    assert_eq!(refused.status(), 403);
}

#[tokio::test]
async fn an_operator_sees_backlogs_without_their_errors_and_changes_nothing() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let operator = keys.valid("admin:* subscribe,read:own/");
    let admin = keys.valid("admin:*");
    let partial = keys.valid("admin:in/");
    let server = start(keys, |_| {}).await;
    let ask = async |key: &str, method: &str, rest: &str, body: &str| {
        let request = server.request(method, &format!("/v1/stream/{rest}")).bearer_auth(key);
        let response =
            send(request.header("content-type", "text/plain").body(body.to_owned())).await;
        (response.status().as_u16(), response.text().await.expect("a body"))
    };
    let [root, operator, admin, partial] =
        [&root, &operator, &admin, &partial].map(|it| it.reveal());
    let config = r#"{"type":"pull-wake","pattern":"in/*","wake_stream":"wakes"}"#;
    ask(root, "PUT", "__ds/subscriptions/s", config).await;
    ask(root, "PUT", "in/a", "message").await;
    let work = r#"{"worker":"w","seq":1,"capacity":1}"#;
    let (_, holds) = ask(root, "POST", "__ds/subscriptions/s/work", work).await;
    let holds: serde_json::Value = serde_json::from_str(&holds).expect("holds");
    let results = serde_json::json!([{"fence": holds["held"][0], "error": "a quote"}]);
    let failure = format!(r#"{{"worker":"w","seq":2,"capacity":0,"results":{results}}}"#);
    ask(root, "POST", "__ds/subscriptions/s/work", &failure).await;

    assert!(ask(root, "GET", "__ds/subscriptions/s/backlog", "").await.1.contains("a quote"));
    for route in ["__ds/subscriptions", "__ds/subscriptions/s", "__ds/subscriptions/s/backlog"] {
        let (status, text) = ask(admin, "GET", route, "").await;
        assert!(status == 200 && text.contains(r#""failing":1"#), "{route}: {text}");
        assert!(!text.contains("a quote"), "{route}: {text}");
        assert_eq!(ask(partial, "GET", route, "").await.0, 403, "{route}");
    }
    for key in [admin, operator] {
        for (method, route, body) in [
            ("GET", "in/a", ""),
            ("POST", "wakes", "x"),
            ("PUT", "__ds/subscriptions/new", config),
            ("POST", "__ds/subscriptions/s/work", work),
            ("DELETE", "__ds/subscriptions/s", ""),
        ] {
            assert_eq!(ask(key, method, route, body).await.0, 403, "{method} {route}");
        }
    }
}

#[tokio::test]
async fn a_revoked_key_is_rejected_soon_and_a_broken_file_changes_nothing() {
    let keys = Keys::new();
    let mine = keys.valid("read:*");
    let other = keys.valid("read:*");
    let server = start(keys, |_| {}).await;
    assert_eq!(server.send(&mine, "GET", "/v1/stream/x").await.status(), 404);
    let whole = std::fs::read(server.keys.path()).expect("the file");
    std::fs::write(server.keys.path(), b"{\"keys\":[").expect("written");
    server.reload.request();
    assert_eq!(server.send(&mine, "GET", "/v1/stream/x").await.status(), 404);
    std::fs::write(server.keys.path(), whole).expect("written");
    server.keys.edit(|keys| {
        let mine = keys.iter_mut().find(|key| key.id == mine.parts().id).expect("the key");
        mine.revoked_at = Some(now().to_rfc3339());
    });
    server.reread().await;
    let refused = server.send(&mine, "GET", "/v1/stream/x").await;
    assert_eq!(code(refused).await, "invalid_token");
    assert_eq!(server.send(&other, "GET", "/v1/stream/x").await.status(), 404);
}

#[tokio::test]
async fn a_stored_key_whose_tenant_lacks_its_slash_is_refused_with_the_cause() {
    let keys = Keys::new();
    let acme = keys.add("*:*", |entry| KeyEntry { tenant: "acme".to_owned(), ..entry });
    let labs = keys.add("*:*", |entry| KeyEntry { tenant: "acme-labs/".to_owned(), ..entry });
    let server = start(keys, |_| {}).await;
    server.create(&labs, "plans").await;
    let path = "/v1/stream/-labs/plans";
    let url = crate::security::kit::signed(&acme, "GET", path, crate::security::kit::future());
    for request in
        [server.request("GET", path).bearer_auth(acme.reveal()), server.request("GET", &url)]
    {
        let refused = send(request).await;
        assert_eq!(refused.status(), 401);
        assert!(refused.text().await.expect("a body").contains("tenant does not end with `/`"));
    }
}
