//! Tests that the administration API matches its OpenAPI description, and that changes are in
//! effect when the response arrives.

use std::collections::BTreeSet;

use futures::StreamExt;
use reqwest::{Method, Response};
use serde_json::{Value, json};

use crate::security::kit::{Keys, Running, code, send, start};
use crate::security::operators::{ask, get, listens};

async fn body(response: Response) -> Value {
    let text = response.text().await.expect("a body");
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Sends a request that changes something. Returns the status and the JSON body, if there is one.
async fn change(server: &Running, method: &str, path: &str, sent: Option<Value>) -> (u16, Value) {
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    let request = ask(server, method, &format!("/v1/admin{path}"));
    let request = match sent {
        Some(sent) => request.body(sent.to_string()),
        None => request,
    };
    let answer = send(request).await;
    let status = answer.status().as_u16();
    let text = answer.text().await.expect("a body");
    (status, serde_json::from_str(&text).unwrap_or_default())
}

async fn look(server: &Running, path: &str) -> Value {
    let answer = send(get(server, &format!("/v1/admin{path}"))).await;
    assert_eq!(answer.status(), 200, "{path}");
    body(answer).await
}

/// Starts a server whose operators need no credential, with two streams.
async fn open() -> Running {
    let server = start(Keys::new(), |config| {
        listens(config);
        config.auth.keys = None;
    })
    .await;
    for (name, text) in [("chat/1", "hello"), ("chat/2", "hello, world")] {
        let put = server.request("PUT", &format!("/v1/stream/{name}"));
        let put = put.header("content-type", "text/plain").body(text);
        assert_eq!(send(put).await.status(), 201);
    }
    server
}

#[tokio::test]
async fn operators_see_and_change_streams_as_processes() {
    let server = open().await;
    assert_eq!(look(&server, "/tree").await["streams"]["running"], 2);
    let page = look(&server, "/processes?sort=bytes&descending=true&limit=1").await;
    assert_eq!((&page["total"], &page["streams"][0]["name"]), (&json!(2), &json!("chat/2")));
    assert_eq!(look(&server, "/processes?contains=t/1").await["total"], 1);

    let feed = send(get(&server, "/v1/admin/events")).await;
    assert_eq!(feed.headers()["content-type"], "text/event-stream");
    // With a literal slash, and with an encoded one as generated clients send it.
    for path in ["/processes/chat/1", "/processes/chat%2F2"] {
        assert_eq!(change(&server, "DELETE", path, None).await.0, 204, "{path}");
    }
    let mut events = feed.bytes_stream();
    let mut body = String::new();
    while !["\"crashed\"", "\"restarting\"", "chat/1", "chat/2"]
        .iter()
        .all(|part| body.contains(part))
    {
        let more = events.next().await.expect("more events").expect("events");
        body.push_str(&String::from_utf8_lossy(&more));
    }

    while body.matches("\"crash_reported\"").count() < 2 {
        let more = events.next().await.expect("more events").expect("events");
        body.push_str(&String::from_utf8_lossy(&more));
    }
    let reports = &look(&server, "/crashes?stream=chat/2").await["reports"];
    assert_eq!(reports.as_array().map(Vec::len), Some(1));
    assert_eq!(reports[0]["verdict"], json!({ "kind": "restart", "after": 0.0 }));
    let schemas = &look(&server, "/openapi.json").await["components"]["schemas"];
    let tree = look(&server, "/tree").await;
    let process = &page["streams"][0];
    for (schema, value) in [
        ("CrashReport", &reports[0]),
        ("Tree", &tree),
        ("TreeNode", &tree["root"]),
        ("Process", process),
    ] {
        let keys =
            |object: &Value| BTreeSet::from_iter(object.as_object().expect(schema).keys().cloned());
        assert_eq!(keys(value), keys(&schemas[schema]["properties"]), "{schema}");
    }

    assert_eq!(look(&server, "/quarantine").await, json!({ "streams": [] }));
    let (status, refused) = change(&server, "DELETE", "/quarantine/chat/1", None).await;
    assert_eq!((status, &refused["code"]), (409, &json!("not_quarantined")));
    assert_eq!(look(&server, "/retention").await["interval"], 30.0);
    assert_eq!(change(&server, "POST", "/retention", None).await.0, 204);
    assert_eq!(change(&server, "POST", "/retention/chat/1", None).await.0, 204);
    let (status, refused) = change(&server, "DELETE", "/processes/unknown", None).await;
    assert_eq!((status, &refused["code"]), (409, &json!("no_actor")));
}

#[tokio::test]
async fn a_key_is_valid_from_the_answer_on_until_it_is_revoked() {
    let keys = Keys::new();
    let admin = keys.valid("admin:*");
    let server = start(keys, listens).await;
    let admin_of = |method, path: &str| ask(&server, method, path).bearer_auth(admin.reveal());
    let wanted = json!({ "grants": ["read:a"], "expires": "90d", "name": "reader" });
    let created = send(admin_of(Method::POST, "/v1/admin/keys").body(wanted.to_string())).await;
    assert_eq!(created.status(), 201);
    let created = body(created).await;
    let secret = created["secret"].as_str().expect("a secret");
    let read = || send(server.request("GET", "/v1/stream/a").bearer_auth(secret));
    assert_eq!(read().await.status(), 404);

    let listed = send(admin_of(Method::GET, "/v1/admin/keys")).await.text().await.expect("a body");
    assert!(listed.contains("\"reader\"") && listed.contains("\"valid\""), "{listed}");
    assert!(!listed.contains("sha256") && !listed.contains(secret), "{listed}");

    let path = format!("/v1/admin/keys/{}", created["id"].as_str().expect("an id"));
    assert_eq!(send(admin_of(Method::DELETE, &path)).await.status(), 204);
    assert_eq!(read().await.status(), 401);
    let unknown = send(admin_of(Method::DELETE, "/v1/admin/keys/unknown")).await;
    assert_eq!((unknown.status().as_u16(), code(unknown).await), (404, "key_not_found".into()));
    let reloaded = body(send(admin_of(Method::POST, "/v1/admin/reload")).await).await;
    assert_eq!(reloaded, json!({ "reloaded": ["keys"], "failed": [], "needs_restart": [] }));
}

#[tokio::test]
async fn operators_restart_a_node_of_the_tree_and_ask_about_retention() {
    let server = open().await;
    for (method, path, status) in [
        ("DELETE", "/tree/retention_supervisor/scheduler", 204),
        ("DELETE", "/tree/no_such_node", 409),
        ("GET", "/retention-rules", 200),
        ("GET", "/retention-preview?rule=max-messages%3D1:chat/", 200),
        ("GET", "/retention-preview?rule=max-messages%3D1:chat/&replace=true", 200),
        ("GET", "/retention/chat/1", 200),
        ("GET", "/retention/missing", 404),
        ("DELETE", "/retention-protections", 200),
    ] {
        assert_eq!(change(&server, method, path, None).await.0, status, "{method} {path}");
    }
    let (status, refused) = change(&server, "GET", "/backup", None).await;
    assert_eq!((status, &refused["code"]), (409, &json!("not_on_disk")));
}

#[tokio::test]
async fn invalid_requests_are_rejected_with_a_code() {
    let server = open().await;
    for path in ["/processes?sort=size", "/processes?skip=-1", "/processes?limt=1"] {
        let refused = send(get(&server, &format!("/v1/admin{path}"))).await;
        assert_eq!(
            (refused.status().as_u16(), code(refused).await),
            (400, "invalid_request".into())
        );
    }
    let (status, refused) = change(&server, "POST", "/keys", Some(json!({ "grants": [] }))).await;
    assert_eq!((status, &refused["code"]), (409, &json!("no_key_file")));
    let (status, refused) =
        change(&server, "PUT", "/log-level", Some(json!({ "filter": "loud" }))).await;
    assert_eq!((status, &refused["code"]), (400, &json!("invalid_request")));
    for path in ["/retention-protections?dry-run=true", "/processes/chat/1?dry-run=true"] {
        let (status, refused) = change(&server, "DELETE", path, None).await;
        assert_eq!((status, &refused["code"]), (400, &json!("invalid_request")), "{path}");
    }
    let (status, refused) = change(&server, "DELETE", "/tree", None).await;
    assert_eq!((status, &refused["code"]), (405, &json!("method_not_allowed")));
    // Without this check, a page in the operator's browser could make changes, because no
    // credential is needed.
    for (name, value) in [("origin", "http://localhost:3000"), ("sec-fetch-site", "same-site")] {
        let kill = ask(&server, Method::DELETE, "/v1/admin/processes/chat/1").header(name, value);
        let refused = send(kill).await;
        assert_eq!((refused.status().as_u16(), code(refused).await), (403, "from_page".into()));
    }
    let quiet = start(Keys::new(), |config| {
        listens(config);
        config.auth.keys = None;
        config.connections.admin_actions = false;
    })
    .await;
    let (status, refused) = change(&quiet, "POST", "/retention", None).await;
    assert_eq!((status, &refused["code"]), (403, &json!("acts_off")));
}

#[tokio::test]
async fn answers_have_no_member_that_the_document_lacks() {
    let server = open().await;
    let document = look(&server, "/openapi.json").await;
    let schemas = &document["components"]["schemas"];
    for (path, schema) in
        [("/tree", "Tree"), ("/processes", "Processes"), ("/retention", "Retention")]
    {
        assert_eq!(members(&look(&server, path).await), members(&schemas[schema]["properties"]));
    }
    let page = look(&server, "/processes").await;
    assert_eq!(members(&page["streams"][0]), members(&schemas["Process"]["properties"]));
}

fn members(object: &Value) -> BTreeSet<&str> {
    object.as_object().expect("an object").keys().map(String::as_str).collect()
}
