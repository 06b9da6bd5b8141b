//! Live appends and raw reads that always have more data.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use http::request::Parts;
use http::{HeaderValue, Request};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use streamkeeper::{AppendRequest, CreateRequest, Streamkeeper, Timestamp};

use crate::{Access, Authorizer, Caller, Denied, HttpConfig, StreamService};

/// Starts a system with the stream `a`.
async fn keeper() -> Streamkeeper {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("a", CreateRequest::text()).await.unwrap();
    keeper
}

/// A live append of 200 chunks, each of which is ready at once. Calls `each` for every chunk.
fn append(chunk_bytes: usize, each: fn()) -> Request<Body> {
    let chunks = stream::iter(0..200).map(move |_| {
        each();
        Ok::<_, Infallible>("x".repeat(chunk_bytes))
    });
    let request = Request::post("/s/a").header("host", "localhost").header("stream-append", "live");
    request.body(Body::from_stream(chunks)).unwrap()
}

/// Gives every caller a credential that expires at this time.
struct Expiring(Timestamp);

#[async_trait]
impl Authorizer for Expiring {
    async fn authenticate(&self, _: &Parts) -> Result<Caller, Denied> {
        Ok(Caller::default().expires_at(Some(self.0)))
    }

    async fn authorize(&self, _: Access<'_>) -> Result<(), Denied> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_live_append_that_never_pauses_ends_with_its_credential() {
    let keeper = keeper().await;
    let authorizer = Expiring(keeper.now().plus(Duration::from_secs(60)));
    let service =
        StreamService::open(keeper, HttpConfig::default()).at("/s").authorizer(authorizer);
    let a_second_passes = || _ = tokio::time::advance(Duration::from_secs(1)).now_or_never();
    let Ok(response) = service.serve(append(64 << 10, a_second_passes)).await;
    assert_eq!(response.status(), 401);
    let problem = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    assert!(String::from_utf8_lossy(&problem).contains("expired during the request"));
}

#[tokio::test(start_paused = true)]
async fn a_raw_read_that_is_behind_ends_with_its_credential() {
    let keeper = keeper().await;
    for _ in 0..3 {
        keeper.append("a", AppendRequest::text("x".repeat(1 << 20))).await.unwrap();
    }
    let authorizer = Expiring(keeper.now().plus(Duration::from_secs(60)));
    let service =
        StreamService::open(keeper, HttpConfig::default()).at("/s").authorizer(authorizer);
    let read = Request::get("/s/a?offset=-1&live=raw").header("host", "localhost");
    let Ok(response) = service.serve(read.body(Body::empty()).unwrap()).await;
    let mut body = response.into_body();
    assert!(body.frame().await.unwrap().is_ok());
    tokio::time::advance(Duration::from_secs(61)).await;
    let mut received = 0;
    while let Some(Ok(frame)) = body.frame().await {
        received += frame.into_data().unwrap().len();
    }
    assert!(received < 1 << 20, "{received} bytes after the end of the credential");
}

/// Lets every piece wait for its rate, and records the sizes of the pieces.
struct Throttling(Arc<Mutex<Vec<usize>>>);

#[async_trait]
impl Authorizer for Throttling {
    async fn authorize(&self, _: Access<'_>) -> Result<(), Denied> {
        Ok(())
    }

    fn admit_body(&self, _: Access<'_>, bytes: usize) -> Result<(), Denied> {
        self.0.lock().push(bytes);
        let policy = HeaderValue::from_static("none");
        Err(Denied::TooMany { retry_after: Duration::from_secs(30), policy })
    }
}

#[tokio::test(start_paused = true)]
async fn few_of_the_writers_that_wait_for_their_rate_hold_a_large_piece() {
    let sizes = Arc::new(Mutex::new(Vec::new()));
    // An eighth of it is two large pieces.
    let options = HttpConfig::default().max_arriving_bytes(8 << 20);
    let service = StreamService::open(keeper().await, options).at("/s");
    let service = service.authorizer(Throttling(sizes.clone()));
    let writers = join_all((0..10).map(|_| service.serve(append(8 << 10, || ()))));
    assert!(tokio::time::timeout(Duration::from_secs(10), writers).await.is_err(), "all wait");
    let mut sizes = sizes.lock().clone();
    sizes.sort_unstable();
    assert_eq!(sizes, [vec![16 << 10; 8], vec![512 << 10; 2]].concat());
}
