//! The pages without a browser: access control and security headers.

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, LOCATION, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use streamkeeper::{CreateRequest, Streamkeeper};
use tower::ServiceExt;

use crate::{Gate, OpenGate, Pages, Wish};

struct Answer {
    response: Response,
    body: String,
}

async fn get(app: &Router, path: &str) -> Answer {
    let request = Request::get(path).header("accept", "text/html").body(Body::empty());
    let response = app.clone().oneshot(request.expect("a request")).await.expect("an answer");
    let (parts, body) = response.into_parts();
    let body = body.collect().await.expect("a body").to_bytes();
    let body = String::from_utf8(body.to_vec()).expect("text");
    Answer { response: Response::from_parts(parts, Body::empty()), body }
}

async fn keeper() -> Streamkeeper {
    let keeper = Streamkeeper::builder().memory().start().await.expect("it starts");
    for name in ["public/a", "secret/<b>"] {
        keeper.create(name, CreateRequest::text().body("hello")).await.expect("it is created");
    }
    keeper
}

/// Admits visitors with a token in the URL, as in a signed link.
struct Token;

#[async_trait]
impl Gate for Token {
    async fn admit(&self, request: &Parts, wish: Wish<'_>) -> Result<(), Response> {
        let knows = request.uri.query().is_some_and(|query| query.contains("token=let-me"));
        match wish {
            Wish::Visit => Ok(()),
            Wish::Read(name) if name.as_str().starts_with("public/") || knows => Ok(()),
            Wish::Read(_) => {
                Err((StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, "Bearer")], "for programs")
                    .into_response())
            }
            _ => Err(StatusCode::FORBIDDEN.into_response()),
        }
    }
}

#[tokio::test]
async fn a_page_shows_only_what_its_visitor_may_read() {
    let app = Pages::new(keeper().await, Token).router();
    let public = get(&app, "/streams/public/a").await;
    assert_eq!(public.response.status(), 200);
    assert!(public.body.contains("data-url=\"../../v1/stream/public/a\""), "{}", public.body);
    assert!(!public.body.contains("<form"), "it may not be appended to");

    let refused = get(&app, "/streams/secret/%3Cb%3E").await;
    assert_eq!(refused.response.status(), 401);
    assert_eq!(refused.response.headers()[WWW_AUTHENTICATE], "Bearer");
    assert!(refused.response.headers().contains_key(CONTENT_SECURITY_POLICY));
    assert!(!refused.body.contains("for programs") && refused.body.contains("signed link"));

    // The token is passed on to the stream and to links to other views.
    let signed = get(&app, "/streams/secret/%3Cb%3E?view=hex&token=let-me%26x").await;
    assert_eq!(signed.response.status(), 200);
    assert!(signed.body.contains("data-query=\"token=let-me%26x\""), "{}", signed.body);
    assert!(signed.body.contains("?token=let-me%26x&amp;view=text"), "{}", signed.body);
    assert!(signed.body.contains("<h1>secret/&lt;b&gt;</h1>"), "{}", signed.body);

    let home = get(&app, "/").await;
    assert!(!home.body.contains("public/a"), "names are not shown");
}

#[tokio::test]
async fn everything_is_protected_and_nothing_is_inline() {
    let app = Pages::new(keeper().await, OpenGate).router();
    for path in ["/", "/streams/public/a", "/streams/none", "/assets/stream.js", "/streams/a/../b"]
    {
        let answer = get(&app, path).await;
        let policy = answer.response.headers()[CONTENT_SECURITY_POLICY].to_str().expect("text");
        assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{path}: {policy}");
        assert!(!policy.contains("unsafe"), "{path}: {policy}");
        for inline in [" style=", " onclick=", "<style", "javascript:", "<script>"] {
            assert!(!answer.body.contains(inline), "{path} has {inline}");
        }
    }
    let page = get(&app, "/streams/public/a").await;
    assert_eq!(page.response.headers()[CACHE_CONTROL], "no-store");
}

#[tokio::test]
async fn pages_of_missing_streams_have_the_right_status() {
    let app = Pages::new(keeper().await, OpenGate).router();
    for (path, status) in [
        ("/streams/none", 404),
        ("/streams/a/../b", 400),
        ("/streams/%FF", 400),
        ("/streams/__ds/x", 400),
        ("/assets/none", 404),
        ("/streams?name=a/../b", 400),
    ] {
        assert_eq!(get(&app, path).await.response.status(), status, "{path}");
    }
    for (path, to) in [
        ("/streams?name=a+b/c", "streams/a%20b/c"),
        ("/streams/?name=/c", "../streams/c"),
        ("/streams", "./"),
        ("/streams/", "../"),
    ] {
        assert_eq!(get(&app, path).await.response.headers()[LOCATION], to, "{path}");
    }
}
