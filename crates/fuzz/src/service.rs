//! The HTTP service with a known stream, for the targets that parse parts of a request. They check
//! what a parsed text does, so they need no access to the private parsers.

use axum::body::{Body, to_bytes};
use http::request::Builder;
use http::{Request, StatusCode};
use serde_json::{Value, json};
use streamkeeper::{CreateRequest, Streamkeeper};
use streamkeeper_http::{HttpConfig, StreamService};
use tower::ServiceExt;

/// Number of messages of the stream `a`. Each takes 10 bytes.
pub(crate) const MESSAGES: usize = 10;

pub(crate) fn message(number: usize) -> Value {
    json!({ "abc": number })
}

pub(crate) struct Service(StreamService);

/// The status and the body of a response.
pub(crate) type Answer = (StatusCode, String);

/// Runs a check on a new service. `a` is closed, and time passes at once, so live reads end.
pub(crate) fn with_service(check: impl AsyncFnOnce(&Service)) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(async {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        let body = Value::from_iter((0..MESSAGES).map(message)).to_string();
        keeper.create("a", CreateRequest::json().body(body).closed()).await.unwrap();
        check(&Service(StreamService::open(keeper, HttpConfig::default().batch(true)).at("/s")))
            .await;
    });
}

impl Service {
    /// Sends a request; `None` if HTTP cannot express it. Asserts that a refusal blames the client
    /// and has a code.
    pub(crate) async fn send(&self, request: Builder) -> Option<Answer> {
        self.send_with(request, b"").await
    }

    /// The data of a stream.
    pub(crate) async fn bytes(&self, name: &str) -> Vec<u8> {
        let request = Request::get(format!("/s/{name}")).header("host", "localhost");
        let response = self.0.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        to_bytes(response.into_body(), usize::MAX).await.expect("a whole body").into()
    }

    /// Like [`Self::send`], with a body.
    pub(crate) async fn send_with(&self, request: Builder, body: &[u8]) -> Option<Answer> {
        let request = request.header("host", "localhost").body(Body::from(body.to_vec())).ok()?;
        let response = self.0.clone().oneshot(request).await.unwrap();
        let status = response.status();
        let body = to_bytes(response.into_body(), usize::MAX).await.expect("a whole body");
        let body = String::from_utf8(body.into()).expect("a text");
        if !status.is_success() {
            let problem: Value = serde_json::from_str(&body).expect("a problem");
            assert!(status.is_client_error() && problem["code"].is_string(), "{body}");
        }
        Some((status, body))
    }

    pub(crate) async fn get(&self, target: &str) -> Option<Answer> {
        self.send(Request::get(format!("/s/{target}"))).await
    }
}
