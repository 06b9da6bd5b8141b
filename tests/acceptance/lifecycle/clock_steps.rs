//! The times of clients and credentials, after the machine's clock was corrected under the server.

use std::time::Duration;

use async_trait::async_trait;
use axum::body::Body;
use http::Request;
use http::request::Parts;
use http_body_util::BodyExt;
use streamkeeper::{Clock, CreateRequest, SteadyClock, Streamkeeper, Timestamp};
use streamkeeper_http::{Access, Authorizer, Caller, Denied, HttpConfig, StreamService};
use streamkeeper_testkit_embedded::TestClock;
use tokio::time::{Instant, sleep};
use tower::ServiceExt;

const MINUTE: Duration = Duration::from_secs(60);
const STEP: i64 = 5 * 3_600_000;

/// Returns a service whose stream `/s/a` has one message from five minutes ago, and the true time.
async fn after_step(millis: i64) -> (StreamService, Timestamp) {
    let wall = TestClock::following_tokio(1_800_000_000_000);
    let keeper = Streamkeeper::builder()
        .memory()
        .clock(SteadyClock::new(wall.clone()))
        .start()
        .await
        .unwrap();
    keeper.create("a", CreateRequest::text().body("x")).await.unwrap();
    wall.step(millis);
    sleep(5 * MINUTE).await;
    (StreamService::open(keeper, HttpConfig::default()).at("/s"), wall.now())
}

#[tokio::test(start_paused = true)]
async fn a_trim_up_to_the_present_is_accepted_and_one_in_the_future_is_not() {
    let (service, now) = after_step(STEP).await;
    for (time, status) in [(now.plus(2 * MINUTE), 400), (now, 200)] {
        let trim = Request::patch("/s/a").header("host", "localhost");
        let trim = trim.header("stream-earliest-offset", format!("@{}", time.to_rfc3339()));
        let Ok(response) = service.clone().oneshot(trim.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), status);
    }
}

struct ValidUntil(Timestamp);

#[async_trait]
impl Authorizer for ValidUntil {
    async fn authenticate(&self, _: &Parts) -> Result<Caller, Denied> {
        Ok(Caller::default().expires_at(Some(self.0)))
    }

    async fn authorize(&self, _: Access<'_>) -> Result<(), Denied> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_live_read_ends_when_its_credential_expires() {
    for step in [STEP, -STEP] {
        let (service, now) = after_step(step).await;
        let began = Instant::now();
        let service = service.authorizer(ValidUntil(now.plus(MINUTE)));
        let read = Request::get("/s/a?offset=-1&live=raw").header("host", "localhost");
        let Ok(response) = service.oneshot(read.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), 200);
        assert!(response.into_body().collect().await.is_err(), "the stream is still open");
        assert_eq!(began.elapsed().as_secs(), 60, "after a step of {step} ms");
    }
}
