//! The service behind an application's own login: confinement to the path, and private pages.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use http::{Request, Response};
use http_body_util::BodyExt;
use streamkeeper::{AppendRequest, CreateRequest, Streamkeeper};
use tower::ServiceExt;

use crate::{HttpConfig, StreamService};

const SECRET: &str = "of alice";

async fn keeper() -> Streamkeeper {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    for (name, text) in [("alice/notes", SECRET), ("bob/notes", "of bob")] {
        keeper.create(name, CreateRequest::text().body(text)).await.unwrap();
    }
    keeper
}

/// Sends a request such as `GET /s/a`. Its body is empty unless it is a batch.
async fn send(streams: &StreamService, line: &str, headers: &[(&str, &str)]) -> Response<Body> {
    let (method, uri) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(uri).header("host", "localhost");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let batch = r#"{"appends":[{"stream":"alice/notes","data":"x"}]}"#;
    let body = if uri.ends_with("batch") { Body::from(batch) } else { Body::empty() };
    let app = Router::new().nest_service("/s", streams.clone());
    app.oneshot(request.body(body).unwrap()).await.unwrap()
}

async fn text(response: Response<Body>) -> String {
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[tokio::test]
async fn a_confined_request_reaches_no_stream_outside_of_its_path() {
    let fork = ("stream-forked-from", "/s/alice/notes");
    let json = ("content-type", "application/json");
    let requests: [(&str, &[_]); 12] = [
        ("PUT /s/bob/copy", &[fork]),
        ("PUT /s/bob/live-copy", &[fork, ("stream-append", "live")]),
        ("GET /s", &[]),
        ("GET /s/?prefix=alice/", &[]),
        ("GET /s?live=sse&offset=-1&prefix=alice/", &[]),
        ("GET /s/?live=sse&offset=-1&stream=alice/notes", &[]),
        ("PATCH /s/?prefix=alice/", &[("stream-erase", "deleted")]),
        ("POST /s/__ds/batch", &[json]),
        ("GET /s/__ds/subscriptions", &[]),
        ("PUT /s/__ds/subscriptions/all", &[json]),
        ("POST /s/__ds/subscriptions/all/claim", &[json]),
        ("POST /s/__ds/a-future-route", &[]),
    ];
    let keeper = keeper().await;
    let config = HttpConfig::default().batch(true);
    let confined = StreamService::new(keeper.clone(), config.clone().confined(true));
    for (line, headers) in requests {
        let response = send(&confined, line, headers).await;
        assert_eq!(response.status(), 403, "{line}");
        assert!(text(response).await.contains("confined_to_path"), "{line}");
    }
    assert_eq!(keeper.list("", None, 10).await.unwrap().names.len(), 2);

    // Without the setting, the same requests reach their handlers.
    let open = StreamService::new(keeper, config);
    for (line, headers) in requests {
        assert_ne!(send(&open, line, headers).await.status(), 403, "{line}");
    }
    assert_eq!(text(send(&open, "GET /s/bob/copy", &[]).await).await, SECRET);
    assert_eq!(send(&open, "GET /s/?live=sse&offset=-1&prefix=alice/", &[]).await.status(), 200);
}

#[tokio::test]
async fn a_confined_request_does_everything_with_the_stream_in_its_path() {
    let streams = StreamService::new(keeper().await, HttpConfig::default().confined(true));
    for (line, headers, status) in [
        ("PUT /s/bob/new", &[][..], 201),
        ("HEAD /s/bob/notes", &[], 200),
        ("GET /s/bob/notes", &[], 200),
        ("GET /s/bob/notes?offset=-1&live=long-poll", &[], 200),
        ("GET /s/bob/notes?offset=-1&live=sse", &[], 200),
        ("GET /s/bob/notes?offset=-1&live=raw", &[], 200),
        ("PATCH /s/bob/notes", &[("stream-erase", "message:0")], 200),
        ("POST /s/bob/notes", &[("stream-closed", "true")], 204),
        ("DELETE /s/bob/notes", &[], 204),
    ] {
        assert_eq!(send(&streams, line, headers).await.status(), status, "{line}");
    }
}

#[tokio::test]
async fn a_confined_erasure_does_not_change_or_name_other_forks() {
    let keeper = keeper().await;
    for name in ["bob/copy", "carol/copy"] {
        keeper.create(name, CreateRequest::fork_of("alice/notes".parse().unwrap())).await.unwrap();
    }
    keeper.delete("alice/notes").await.unwrap();
    let streams = StreamService::new(keeper.clone(), HttpConfig::default().confined(true));

    let erased = send(&streams, "PATCH /s/bob/copy", &[("stream-erase", "message:0")]).await;
    assert_eq!(erased.status(), 403);
    assert_eq!(keeper.read_all("carol/copy").await.unwrap()[0].text(), SECRET);

    let kept = send(&streams, "PATCH /s/alice/notes", &[("stream-erase", "deleted")]).await;
    assert_eq!(kept.status(), 409);
    assert!(!text(kept).await.contains("carol"));
}

#[tokio::test]
async fn only_a_page_that_is_the_same_for_all_senders_is_public() {
    let keeper = keeper().await;
    keeper.append("alice/notes", AppendRequest::text("more")).await.unwrap();
    let service = |config: HttpConfig| StreamService::new(keeper.clone(), config.page_bytes(1));
    let plain = || service(HttpConfig::default());
    let of_cookie = plain()
        .name_prefix(|request| Some(format!("{}/", request.headers.get("cookie")?.to_str().ok()?)));
    for (streams, path, visibility) in [
        (plain(), "alice/notes", "public"),
        (plain().path_prefix(|_| Some("alice/".into())), "notes", "public"),
        (of_cookie, "notes", "private"),
        (service(HttpConfig::default().confined(true)), "alice/notes", "private"),
    ] {
        for query in ["offset=-1", "offset=-1&live=long-poll"] {
            let line = format!("GET /s/{path}?{query}");
            let response = send(&streams, &line, &[("cookie", "alice")]).await;
            let headers = response.headers();
            let caching = headers["cache-control"].to_str().unwrap();
            assert!(caching.starts_with(visibility), "{line}: {caching}");
            let mut vary = headers.get_all("vary").iter().map(|value| value.to_str().unwrap());
            assert_eq!(vary.any(|value| value.contains("Cookie")), visibility == "private");
            assert_eq!(text(response).await, SECRET);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_longest_durations_cause_no_panic() {
    let max = Duration::MAX;
    let config = HttpConfig::default()
        .outgoing_patience(max)
        .long_poll_timeout(max)
        .sse_lifetime(max)
        .sse_keep_alive(max)
        .body_timeout(max)
        .max_body_time(max)
        .live_append_idle(max);
    let streams = StreamService::new(keeper().await, config);
    for mode in [None, Some("live")] {
        let slow = futures::stream::once(async {
            tokio::time::sleep(Duration::from_secs(3600)).await;
            Ok::<_, std::io::Error>("late")
        });
        let mut request = Request::post("/bob/notes").header("host", "localhost");
        request = request.header("content-type", "text/plain");
        request = mode.into_iter().fold(request, |it, mode| it.header("stream-append", mode));
        let response = streams.serve(request.body(Body::from_stream(slow)).unwrap()).await;
        assert!(response.unwrap().status().is_success(), "{mode:?}");
    }
    let poll = send(&streams, "GET /s/bob/notes?offset=now&live=long-poll", &[]).await;
    assert_eq!(poll.status(), 204);
}
