//! A signed URL covers one operation.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use streamkeeper_auth::Secret;

use crate::security::kit::{Keys, Running, future, send, signed, start};

const CLOSE: (&str, &str) = ("stream-closed", "true");
const FORK: (&str, &str) = ("stream-forked-from", "/v1/stream/a");

/// A server with the streams `a` and `b`, and a key with all grants.
async fn prepared() -> (Running, Secret) {
    let keys = Keys::new();
    let root = keys.valid("*,admin:*");
    let server = start(keys, |config| {
        config.connections.admin_listen = Some("127.0.0.1:0".parse().expect("an address"));
        config.connections.admin_actions = true;
    })
    .await;
    server.create(&root, "a").await;
    server.create(&root, "b").await;
    (server, root)
}

async fn status(server: &Running, method: &str, url: &str, headers: &[(&str, &str)]) -> u16 {
    let request = server.request(method, url).header("content-length", "0");
    let request =
        headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    send(request).await.status().as_u16()
}

/// Signs without `ds-v`. `query` is sorted, and follows the parameters of the signature.
fn signed_without_version(secret: &Secret, method: &str, path: &str, query: &str) -> String {
    let query = format!("ds-expires=4000000000&ds-key={}{query}", secret.parts().id);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &secret.parts().signing_key());
    let signature = hmac::sign(&key, format!("{method}\n{path}\n{query}").as_bytes());
    format!("{path}?{query}&ds-signature={}", URL_SAFE_NO_PAD.encode(signature))
}

#[tokio::test]
async fn a_header_that_selects_another_operation_must_be_signed() {
    let (server, root) = prepared().await;
    for (method, name, (header, value), other, done) in [
        ("PUT", "fork", FORK, "/v1/stream/b", 201),
        ("PATCH", "a", ("stream-erase", "message:0"), "message:0..now", 200),
        ("PATCH", "b", ("stream-earliest-offset", "-1"), "now", 200),
        ("POST", "b", CLOSE, "false", 204),
    ] {
        let path = format!("/v1/stream/{name}");
        let plain = signed(&root, method, &path, future());
        for url in [plain.clone(), plain.replace("ds-v", "ds%2Dv")] {
            assert_eq!(status(&server, method, &url, &[(header, value)]).await, 403, "{url}");
        }
        let pin = format!("ds-header-{header}={value}");
        for url in [format!("{plain}&{pin}"), plain.replace("&ds-v=2", "")] {
            assert_eq!(status(&server, method, &url, &[(header, value)]).await, 401, "{url}");
        }
        let url = signed(&root, method, &format!("{path}?{pin}"), future());
        for headers in [&[(header, other)][..], &[(header, value), (header, other)], &[]] {
            assert_eq!(status(&server, method, &url, headers).await, 403, "{headers:?}");
        }
        assert_eq!(status(&server, method, &url, &[(header, value)]).await, done, "{url}");
    }
}

#[tokio::test]
async fn a_url_that_closes_is_live_only_if_it_is_signed_so() {
    let (server, root) = prepared().await;
    for (method, name, done) in [("POST", "a", 204), ("PUT", "new", 201)] {
        for (more, expected) in [("", 403), ("&ds-header-stream-append=live", done)] {
            let path = format!("/v1/stream/{name}?ds-header-stream-closed=true{more}");
            let request = server.request(method, &signed(&root, method, &path, future()));
            let request = request.header(CLOSE.0, CLOSE.1).header("stream-append", "live");
            assert_eq!(send(request.body("last")).await.status(), expected, "{method} {path}");
        }
    }
}

#[tokio::test]
async fn a_url_either_lists_streams_or_follows_them() {
    let (server, root) = prepared().await;
    let sign = |url: &str| signed(&root, "GET", url, future());
    for mount in ["/v1/stream?prefix=a/", "/v1/stream/?prefix=a/", "/v1/stream/a/?list=true"] {
        let listing = sign(mount);
        let following = sign(&format!("{mount}&live=sse&offset=-1"));
        for (url, expected) in [
            (format!("{listing}&live=sse&offset=-1"), 403),
            (format!("{listing}&l%69ve=%73se&offset=-1"), 403),
            (format!("{listing}&live=raw&live=sse&offset=-1"), 403),
            (following.replacen("live=sse&", "", 1), 403),
            (following.replace("offset=-1", "offset=now"), 200),
            (listing, 200),
        ] {
            assert_eq!(status(&server, "GET", &url, &[]).await, expected, "{url}");
        }
    }
    let named = sign("/v1/stream/?stream=a");
    assert_eq!(status(&server, "GET", &named, &[]).await, 400);
    assert_eq!(status(&server, "GET", &format!("{named}&live=sse&offset=-1"), &[]).await, 200);
}

#[tokio::test]
async fn the_prefix_of_a_url_ends_with_a_slash() {
    let (server, root) = prepared().await;
    for (target, expected) in [
        ("/?prefix=users/1/", 200),
        ("/?prefix=users%2F1%2F", 200),
        ("/users/1?list=true", 200),
        ("/users/?list=true&prefix=1/", 200),
        ("/?prefix=users/1", 403),
        ("/?pr%65fix=users/1", 403),
        ("/?prefix=users/1*", 403),
        ("/?prefix=", 403),
        ("/?limit=5", 403),
        ("/users/?list=true&prefix=1", 403),
        ("/users/?list=true&prefix=", 403),
    ] {
        for live in ["", "&live=sse&offset=-1", "&live=sse&offset=-1&stream=a"] {
            // Without a prefix, the last form reads only the stream that it names.
            let is_named = live.ends_with("stream=a") && !target.contains("fix=");
            let expected = if is_named { 200 } else { expected };
            let url = signed(&root, "GET", &format!("/v1/stream{target}{live}"), future());
            assert_eq!(status(&server, "GET", &url, &[]).await, expected, "{url}");
        }
    }
    // The holder of the key itself chooses any prefix.
    assert_eq!(server.send(&root, "GET", "/v1/stream/?prefix=users/1").await.status(), 200);
}

#[tokio::test]
async fn a_reader_may_change_the_parameters_that_shape_the_response() {
    let (server, root) = prepared().await;
    let url = signed(&root, "GET", "/v1/stream/none?keep-alive=15&live=sse", future());
    let url = url.replacen("keep-alive=15&live=sse", "keep-alive=5&live=raw&offset=-1", 1);
    let shaped =
        format!("{url}&missing=204&closed=204&page-size=9&epochs=true&message-offsets=false");
    assert_eq!(status(&server, "GET", &shaped, &[]).await, 204);
    assert_eq!(status(&server, "GET", &format!("{url}&fold=key"), &[]).await, 401);
}

#[tokio::test]
async fn the_signature_of_a_page_opens_no_other_stream() {
    // `/streams/x/a` is the stream `a` here, and `/v1/stream/x/a` the stream `x/a`.
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start(keys, |config| config.routes.base_path.push("/streams/x".to_owned())).await;
    server.create(&root, "a").await;
    let url = signed(&root, "GET", "/streams/x/a", future());
    assert_eq!(status(&server, "GET", &url, &[]).await, 200);
    assert_eq!(status(&server, "GET", &url.replace("/streams/", "/v1/stream/"), &[]).await, 401);
}

#[tokio::test]
async fn a_signature_without_a_version_passes_the_same_checks() {
    let (server, root) = prepared().await;
    let sign = |method, name, query| {
        signed_without_version(&root, method, &format!("/v1/stream/{name}"), query)
    };
    for (method, url, headers, expected) in [
        ("GET", sign("GET", "a", ""), &[][..], 200),
        ("GET", sign("GET", "", "&prefix=a%2F"), &[], 200),
        ("GET", sign("GET", "", "&prefix=a%2F") + "&live=sse&offset=-1", &[], 403),
        ("GET", sign("GET", "", "&stream=a") + "&live=sse&offset=-1", &[], 200),
        ("GET", sign("GET", "", "&stream=a"), &[], 400),
        ("POST", sign("POST", "b", ""), &[CLOSE], 403),
        ("PUT", sign("PUT", "new", ""), &[FORK], 403),
        ("PUT", sign("PUT", "new", ""), &[], 201),
    ] {
        assert_eq!(status(&server, method, &url, headers).await, expected, "{method} {url}");
    }
}

#[tokio::test]
async fn a_signed_url_of_the_admin_api_creates_no_key() {
    let (server, root) = prepared().await;
    let url =
        |method| format!("{}{}", server.admin, signed(&root, method, "/v1/admin/keys", future()));
    assert_eq!(send(server.client.get(url("GET"))).await.status(), 200);
    let post = server.client.post(url("POST")).header("content-type", "application/json");
    assert_eq!(send(post.body(r#"{"grants":["*:*"]}"#)).await.status(), 403);
}
