//! The service in an application: its kinds of access, and their defaults.

use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::BodyExt;
use streamkeeper::{AppendRequest, CreateRequest, StreamName, Streamkeeper};
use tower::ServiceExt;

use crate::{
    Access, AllowedHosts, AllowedOrigins, Authorizer, CacheVisibility, Caller, Denied, HttpConfig,
    StreamService,
};

const SECRET: &str = "of alice";

async fn keeper() -> Streamkeeper {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    for (name, text) in [("alice/notes", SECRET), ("bob/notes", "of bob")] {
        keeper.create(name, CreateRequest::text().body(text)).await.unwrap();
    }
    keeper
}

/// An authorizer that restricts nothing.
struct AllowsAll;

#[async_trait]
impl Authorizer for AllowsAll {
    async fn authorize(&self, _: Access<'_>) -> Result<(), Denied> {
        Ok(())
    }

    fn is_public(&self, _: &StreamName) -> bool {
        true
    }
}

/// The prefix of the user whose name is the cookie.
fn of_cookie(request: &Parts) -> Option<String> {
    Some(format!("{}/", request.headers.get("cookie")?.to_str().ok()?))
}

/// A service of each kind of access, each with its own streams.
async fn all_kinds(config: &HttpConfig) -> [StreamService; 4] {
    [
        StreamService::open(keeper().await, config.clone()),
        StreamService::confined(keeper().await, config.clone()),
        StreamService::per_user(keeper().await, config.clone(), of_cookie),
        StreamService::authorized(keeper().await, config.clone(), AllowsAll),
    ]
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
    let requests: [(&str, &[_]); 15] = [
        ("PUT /s/bob/copy", &[fork]),
        ("PUT /s/bob/live-copy", &[fork, ("stream-append", "live")]),
        ("GET /s", &[]),
        ("GET /s/?prefix=alice/", &[]),
        ("GET /s?live=sse&offset=-1&prefix=alice/", &[]),
        ("GET /s/?live=sse&offset=-1&stream=alice/notes", &[]),
        ("PATCH /s/?prefix=alice/", &[("stream-erase", "deleted")]),
        ("GET /s/bob/?list=true", &[]),
        ("GET /s/bob/?list=true&live=sse&offset=-1", &[]),
        ("PATCH /s/bob/", &[("stream-erase", "deleted-below")]),
        ("POST /s/__ds/batch", &[json]),
        ("GET /s/__ds/subscriptions", &[]),
        ("PUT /s/__ds/subscriptions/all", &[json]),
        ("POST /s/__ds/subscriptions/all/claim", &[json]),
        ("POST /s/__ds/a-future-route", &[]),
    ];
    let keeper = keeper().await;
    let config = HttpConfig::default().batch(true);
    let confined = StreamService::confined(keeper.clone(), config.clone());
    for streams in [confined.clone(), confined.authorizer(AllowsAll)] {
        for (line, headers) in requests {
            let response = send(&streams, line, headers).await;
            assert_eq!(response.status(), 403, "{line}");
            let text = text(response).await;
            assert!(text.contains("confined_to_path"), "{line}");
            assert!(text.contains("StreamService::confined"), "{line}");
        }
    }
    assert_eq!(keeper.list("", None, 10).await.unwrap().names.len(), 2);

    // In an open service, the same requests reach their handlers.
    let open = StreamService::open(keeper, config);
    for (line, headers) in requests {
        assert_ne!(send(&open, line, headers).await.status(), 403, "{line}");
    }
    assert_eq!(text(send(&open, "GET /s/bob/copy", &[]).await).await, SECRET);
    assert_eq!(send(&open, "GET /s/?live=sse&offset=-1&prefix=alice/", &[]).await.status(), 200);
}

#[tokio::test]
async fn a_confined_request_does_everything_with_the_stream_in_its_path() {
    let streams = StreamService::confined(keeper().await, HttpConfig::default());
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
    let streams = StreamService::confined(keeper.clone(), HttpConfig::default());

    let erased = send(&streams, "PATCH /s/bob/copy", &[("stream-erase", "message:0")]).await;
    assert_eq!(erased.status(), 403);
    assert_eq!(keeper.read_all("carol/copy").await.unwrap()[0].text(), SECRET);

    let kept = send(&streams, "PATCH /s/alice/notes", &[("stream-erase", "deleted")]).await;
    assert_eq!(kept.status(), 409);
    assert!(!text(kept).await.contains("carol"));
}

#[tokio::test]
async fn a_page_is_public_only_on_request_and_if_it_is_the_same_for_all_senders() {
    let keeper = keeper().await;
    keeper.append("alice/notes", AppendRequest::text("more")).await.unwrap();
    let private = HttpConfig::default().page_bytes(1);
    let public = private.clone().cache(CacheVisibility::Public);
    let open = |config: &HttpConfig| StreamService::open(keeper.clone(), config.clone());
    let of_path = |config| open(config).path_prefix(|_| Some("alice/".into()));
    for (streams, path, visibility) in [
        (open(&private), "alice/notes", "private"),
        (open(&private).authorizer(AllowsAll), "alice/notes", "private"),
        (of_path(&private), "notes", "private"),
        (StreamService::confined(keeper.clone(), private.clone()), "alice/notes", "private"),
        (StreamService::per_user(keeper.clone(), public.clone(), of_cookie), "notes", "private"),
        (open(&public), "alice/notes", "public"),
        (of_path(&public), "notes", "public"),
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

#[tokio::test]
async fn by_default_no_kind_of_access_serves_the_pages_of_other_sites() {
    let foreign = [("origin", "https://other.example"), ("cookie", "alice")];
    let local = [("origin", "http://localhost:3000"), ("cookie", "alice")];
    for streams in all_kinds(&HttpConfig::default()).await {
        let read = send(&streams, "GET /s/a", &foreign).await;
        assert_eq!(read.headers().get("access-control-allow-origin"), None);
        let refused = send(&streams, "PUT /s/a", &foreign).await;
        assert_eq!(refused.status(), 403);
        let detail = text(refused).await;
        assert!(detail.contains("HttpConfig::allowed_origins") && !detail.contains("--"));
        assert_eq!(send(&streams, "PUT /s/a", &local).await.status(), 201);
    }
}

#[tokio::test]
async fn only_an_open_service_restricts_host_names_by_default() {
    let create = async |streams: &StreamService| {
        let request = Request::put("/a").header("host", "app.example").header("cookie", "alice");
        streams.serve(request.body(Body::empty()).unwrap()).await.unwrap()
    };
    let [open, others @ ..] = all_kinds(&HttpConfig::default()).await;
    for streams in [open.clone(), open.authorizer(AllowsAll)] {
        let refused = create(&streams).await;
        assert_eq!(refused.status(), 421);
        let detail = text(refused).await;
        assert!(detail.contains("HttpConfig::allowed_hosts") && !detail.contains("--"));
    }
    let named = HttpConfig::default().allowed_hosts(AllowedHosts::loopback_and(["app.example"]));
    for streams in others.into_iter().chain([StreamService::open(keeper().await, named)]) {
        assert_eq!(create(&streams).await.status(), 201);
    }
}

#[tokio::test]
async fn an_added_authorizer_lets_no_more_pages_send_cookies() {
    let origin = "https://app.example";
    let config = HttpConfig::default().allowed_origins(AllowedOrigins::these([origin]));
    let takes_cookies = async |streams| {
        let response = send(&streams, "GET /s/a", &[("origin", origin)]).await;
        response.headers().contains_key("access-control-allow-credentials")
    };
    let [others @ .., authorized] = all_kinds(&config).await;
    assert!(takes_cookies(authorized).await);
    for streams in others {
        assert!(!takes_cookies(streams.authorizer(AllowsAll)).await);
    }
}

#[tokio::test]
#[should_panic(expected = "one authorizer")]
async fn a_second_authorizer_does_not_replace_the_first() {
    let streams = StreamService::authorized(keeper().await, HttpConfig::default(), AllowsAll);
    let _ = streams.authorizer(AllowsAll);
}

#[tokio::test]
async fn a_prefix_without_a_last_slash_reaches_no_stream() {
    struct Prefixed(&'static str);

    #[async_trait]
    impl Authorizer for Prefixed {
        async fn authenticate(&self, _: &Parts) -> Result<Caller, Denied> {
            Ok(Caller::default().name_prefix(self.0.into()))
        }

        async fn authorize(&self, _: Access<'_>) -> Result<(), Denied> {
            Ok(())
        }
    }

    let keeper = keeper().await;
    let open = || StreamService::open(keeper.clone(), HttpConfig::default());
    let per_user = |prefix: &'static str| {
        StreamService::per_user(keeper.clone(), HttpConfig::default(), move |_| Some(prefix.into()))
    };
    for (streams, line) in [
        (per_user("ali"), "GET /s/ce/notes"),
        (per_user("ali*"), "GET /s/ce/notes"),
        (per_user(""), "GET /s/alice/notes"),
        (open().path_prefix(|_| Some("ali".into())), "GET /s/ce/notes"),
        (open().authorizer(Prefixed("ali")), "GET /s/ce/notes"),
    ] {
        let refused = send(&streams, line, &[]).await;
        assert_eq!(refused.status(), 500);
        assert!(text(refused).await.contains("invalid_prefix"));
    }
    assert_eq!(text(send(&per_user("alice/"), "GET /s/notes", &[]).await).await, SECRET);
}

#[tokio::test]
async fn the_prefix_of_a_path_follows_that_of_the_user() {
    let keeper = keeper().await;
    let streams = StreamService::per_user(keeper.clone(), HttpConfig::default(), of_cookie)
        .path_prefix(|_| Some("alice/".into()));
    assert_eq!(send(&streams, "PUT /s/notes", &[("cookie", "bob")]).await.status(), 201);
    assert!(keeper.exists("bob/alice/notes").await.unwrap());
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
    let streams = StreamService::open(keeper().await, config);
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
