//! Open requests end with their credential.

use std::time::Duration;

use serde_json::json;
use streamkeeper_auth::{KeyEntry, Secret};
use streamkeeper_testkit::LiveBatch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::security::issuer::Issuer;
use crate::security::kit::{Keys, Running, future, past, send, signed, start};

const LIVE: &str = "Stream-Append: live\r\n";

/// A write whose body has begun.
struct Upload(TcpStream);

impl Upload {
    /// Returns when the server has allowed the request and waits for its body.
    async fn begin(base: &str, request: &str, key: &Secret, headers: &str) -> Self {
        let socket = TcpStream::connect(base.trim_start_matches("http://")).await;
        let mut upload = Self(socket.expect("a connection"));
        let credential = if request.contains("ds-signature") {
            String::new()
        } else {
            format!("Authorization: Bearer {}\r\n", key.reveal())
        };
        let head = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\n{credential}{headers}\
             Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n"
        );
        upload.0.write_all(head.as_bytes()).await.expect("sent");
        assert_eq!(upload.status().await, 100, "{request}");
        upload
    }

    /// Sends a chunk. An empty one ends the body. The server may have closed the connection.
    async fn send(&mut self, data: &str) {
        drop(self.0.write_all(format!("{:x}\r\n{data}\r\n", data.len()).as_bytes()).await);
    }

    async fn status(&mut self) -> u16 {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(self.0.read_u8().await.expect("a response"));
        }
        String::from_utf8_lossy(&head[9..12]).parse().expect("a status")
    }
}

async fn change(server: &Running, key: &Secret, edit: impl FnOnce(&mut KeyEntry)) {
    server.keys.edit(|keys| {
        edit(keys.iter_mut().find(|entry| entry.id == key.parts().id).expect("the key"));
    });
    server.reread().await;
}

fn revoke(entry: &mut KeyEntry) {
    entry.revoked_at = Some(past().to_rfc3339());
}

async fn append(server: &Running, key: &Secret, name: &str, text: &'static str) {
    let post = server.request("POST", &format!("/v1/stream/{name}")).bearer_auth(key.reveal());
    assert_eq!(send(post.header("content-type", "text/plain").body(text)).await.status(), 204);
}

async fn content(server: &Running, key: &Secret, name: &str) -> String {
    server.send(key, "GET", &format!("/v1/stream/{name}")).await.text().await.expect("a body")
}

/// All that arrives of a body, however it ends.
async fn rest(mut response: reqwest::Response) -> String {
    let mut text = String::new();
    while let Ok(Some(chunk)) = response.chunk().await {
        text += &String::from_utf8_lossy(&chunk);
    }
    text
}

#[tokio::test]
async fn readers_get_nothing_after_their_key_has_lost_its_grant() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start(keys, |_| {}).await;
    let edits: [fn(&mut KeyEntry); 4] = [
        revoke,
        |entry| entry.grants = vec!["read:other".to_owned()],
        |entry| entry.expires_at = Some(past().to_rfc3339()),
        |entry| entry.tenant = "other/".to_owned(),
    ];
    for (name, edit) in ["a/", "b/", "c/", "d/"].into_iter().zip(edits) {
        let key = server.keys.valid("read,list:*");
        server.reread().await;
        server.create(&root, name).await;
        let mut readers = Vec::new();
        for path in [
            format!("/v1/stream/{name}?offset=now&live=raw"),
            format!("/v1/stream/{name}?offset=now&live=sse"),
            format!("/v1/stream/?offset=now&live=sse&prefix={name}"),
        ] {
            readers.push(server.send(&key, "GET", &path).await);
            readers.push(send(server.request("GET", &signed(&key, "GET", &path, future()))).await);
        }
        change(&server, &key, edit).await;
        append(&server, &root, name, "late").await;
        for reader in readers {
            assert_eq!(reader.status(), 200);
            let url = reader.url().clone();
            assert!(!rest(reader).await.contains("late"), "{url}");
        }
    }
}

#[tokio::test]
async fn idle_requests_end_with_their_credential_and_others_continue() {
    let keys = Keys::new();
    let issuer = Issuer::new("k");
    let root = keys.valid("*:*");
    let key = keys.valid("*:*");
    let server = start(keys, |config| {
        issuer.apply(config);
        config.reads.sse_lifetime = Duration::from_millis(100);
        config.reads.long_poll_timeout = Duration::from_secs(600);
    })
    .await;
    server.create(&root, "a").await;
    let raw = "/v1/stream/a?offset=now&live=raw";
    let poll = tokio::spawn(send(
        server.request("GET", "/v1/stream/a?offset=now&live=long-poll").bearer_auth(key.reveal()),
    ));
    let by_token =
        send(server.request("GET", raw).bearer_auth(issuer.token("read:a", future()))).await;
    let by_key = server.send(&key, "GET", raw).await;
    let mut kept = server.send(&root, "GET", raw).await;
    let mut revoked = Upload::begin(&server.url, "POST /v1/stream/a", &key, LIVE).await;
    let mut writer = Upload::begin(&server.url, "POST /v1/stream/a", &root, LIVE).await;
    issuer.withdraw();
    change(&server, &key, revoke).await;
    assert_eq!(revoked.status().await, 401);
    assert_eq!(poll.await.expect("an answer").status(), 401);
    for reader in [by_key, by_token] {
        assert!(reader.text().await.is_err(), "the end differs from that of a closed stream");
    }
    writer.send("more").await;
    assert_eq!(kept.chunk().await.expect("data").expect("a chunk"), "more");
}

#[tokio::test]
async fn a_body_that_ends_after_the_revocation_changes_nothing() {
    let keys = Keys::new();
    let root = keys.valid("*,admin:*");
    let key = keys.valid("*,admin:*");
    let server = start(keys, |config| {
        config.connections.admin_listen = Some("127.0.0.1:0".parse().expect("an address"));
        config.connections.admin_actions = true;
    })
    .await;
    server.create(&root, "a").await;
    let text = "Content-Type: text/plain\r\n";
    let json = "Content-Type: application/json\r\n";
    let closing = format!("{LIVE}Stream-Closed: true\r\n");
    let subscription = r#"{"type":"pull-wake","pattern":"*","wake_stream":"a"}"#;
    let mut uploads = Vec::new();
    for (base, request, headers, body, expected) in [
        (&server.url, "POST /v1/stream/a", text, "late", 401),
        (&server.url, "POST /v1/stream/a", &closing, "", 401),
        (&server.url, "PUT /v1/stream/new", text, "late", 401),
        (&server.url, "PUT /v1/stream/__ds/subscriptions/s", json, subscription, 401),
        (&server.admin, "POST /observer/act", text, "act=delete&name=a", 401),
        (&server.admin, "POST /v1/admin/keys", json, r#"{"grants":["*:*"]}"#, 400),
    ] {
        let mut upload = Upload::begin(base, request, &key, headers).await;
        if !body.is_empty() {
            upload.send(body).await;
        }
        uploads.push((upload, request, expected));
    }
    change(&server, &key, revoke).await;
    for (mut upload, request, expected) in uploads {
        upload.send("").await;
        assert_eq!(upload.status().await, expected, "{request}");
    }
    append(&server, &root, "a", ", open").await;
    assert_eq!(content(&server, &root, "a").await, "secret, open");
}

#[tokio::test]
async fn a_waiting_worker_receives_nothing_beyond_its_current_grants() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start(keys, |_| {}).await;
    for (id, is_revoked) in [("revoked", true), ("widened", false)] {
        let key = server.keys.valid(&format!("subscribe,read:{id}/"));
        server.reread().await;
        let call = |method, route, key: &Secret, body: String| {
            let path = format!("/v1/stream/__ds/subscriptions/{id}{route}");
            send(server.request(method, &path).bearer_auth(key.reveal()).body(body))
        };
        let work = |seq, wait| {
            let body =
                json!({"worker": "w", "seq": seq, "capacity": 1, "page_size": 99, "wait": wait});
            call("POST", "/work", &key, body.to_string())
        };
        let config = json!({"type": "pull-wake", "pattern": format!("{id}/*")});
        assert_eq!(call("PUT", "", &root, config.to_string()).await.status(), 201);
        assert_eq!(work(1, false).await.status(), 200);
        let meanwhile = async {
            // The assertions also hold if the request is not open by then.
            tokio::time::sleep(Duration::from_millis(200)).await;
            if is_revoked {
                change(&server, &key, revoke).await;
                server.create(&root, "revoked/a").await;
            } else {
                let added = call("POST", "/streams", &root, r#"{"streams":["other"]}"#.into());
                assert_eq!(added.await.status(), 204);
                server.create(&root, "other").await;
            }
        };
        let (open, ()) = tokio::join!(work(2, true), meanwhile);
        assert!(!open.text().await.expect("a body").contains("fence"), "{id}");
        assert_eq!(work(3, false).await.status(), if is_revoked { 401 } else { 403 });
    }
}

#[tokio::test]
async fn a_large_page_is_cut_off_after_the_revocation() {
    const PIECE: usize = 8 << 20;
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let key = keys.valid("read:a");
    let server = start(keys, |_| {}).await;
    // More than the buffers of a connection hold.
    for method in ["PUT", "POST", "POST", "POST"] {
        let write = server.request(method, "/v1/stream/a").bearer_auth(root.reveal());
        let write = write.header("content-type", "application/octet-stream").body(vec![0; PIECE]);
        assert!(send(write).await.status().is_success());
    }
    let page = server.send(&key, "GET", "/v1/stream/a").await;
    assert_eq!(page.content_length(), Some(4 * PIECE as u64));
    change(&server, &key, revoke).await;
    assert!(page.bytes().await.is_err());
}

#[tokio::test]
async fn a_live_put_needs_append_to_write_after_others() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let creator = keys.valid("create:*");
    let server = start(keys, |_| {}).await;
    let put = |path: &str| signed(&root, "PUT", path, future());
    for (name, path, key, interrupts, status, expected) in [
        ("a", "/v1/stream/a".to_owned(), &creator, false, 201, "late"),
        ("b", "/v1/stream/b".to_owned(), &creator, true, 412, "owner,"),
        ("c", "/v1/stream/c".to_owned(), &root, true, 201, "owner,late"),
        ("d", put("/v1/stream/d"), &root, true, 412, "owner,"),
        ("e", put("/v1/stream/e?ds-header-stream-append=live"), &root, true, 201, "owner,late"),
    ] {
        let headers = format!("{LIVE}Content-Type: text/plain\r\n");
        let mut upload = Upload::begin(&server.url, &format!("PUT {path}"), key, &headers).await;
        if interrupts {
            append(&server, &root, name, "owner,").await;
        }
        upload.send("late").await;
        upload.send("").await;
        assert_eq!(upload.status().await, status, "{name}");
        assert_eq!(content(&server, &root, name).await, expected);
    }
}

#[tokio::test]
async fn each_line_of_a_live_batch_has_the_grants_of_its_time() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let key = keys.valid("append:a");
    let server = start(keys, |_| {}).await;
    server.create(&root, "b").await;
    let request = LiveBatch::request().header("Authorization", format!("Bearer {}", key.reveal()));
    let mut batch = LiveBatch::open_with(server.address(), &request).await;
    let entries = [json!({ "stream": "b", "contentType": "text/plain", "text": "x" })];
    batch.send(1, &entries).await;
    assert_eq!(batch.statuses(1).await, [403]);
    change(&server, &key, |entry| entry.grants.push("append:b".to_owned())).await;
    batch.send(2, &entries).await;
    assert_eq!(batch.statuses(2).await, [204]);
    change(&server, &key, revoke).await;
    batch.send(3, &entries).await;
    assert!(batch.expect_end(401, "invalid_token").await.is_empty());
    assert_eq!(content(&server, &root, "b").await, "secretx");
}
