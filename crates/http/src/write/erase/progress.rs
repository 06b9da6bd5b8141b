//! Responses to `progress=true`: a line each second, so that clients and proxies keep waiting.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use http_body_util::BodyExt;
use serde_json::json;
use streamkeeper::storage::EraseProgress;
use tokio::time::timeout;

/// Maximum time between two lines.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(1);

pub(super) enum Event {
    Progress(EraseProgress),
    /// The response that a request without `progress` gets.
    Ended(Response),
}

/// Answers the erasure in one stream, whose size is unknown. A quick outcome keeps its own status.
pub(crate) async fn with_heartbeat(mut work: BoxFuture<'static, Response>) -> Response {
    if let Ok(response) = timeout(HEARTBEAT / 2, &mut work).await {
        return response;
    }
    let events = stream::unfold(work, async |mut work| {
        let outcome = timeout(HEARTBEAT, &mut work).await;
        Some((outcome.map_or(Event::Progress(EraseProgress::default()), Event::Ended), work))
    });
    lines(EraseProgress::default(), events.boxed())
}

/// A response with a line for each event. The last line is the body of the outcome.
pub(super) fn lines(first: EraseProgress, events: BoxStream<'static, Event>) -> Response {
    let rest = stream::unfold(Some(events), async |events| {
        let mut events = events?;
        Some(match events.next().await? {
            Event::Progress(progress) => (Ok(line(progress)), Some(events)),
            Event::Ended(response) => (last_line(response).await, None),
        })
    });
    let lines = stream::iter([Ok(line(first))]).chain(rest);
    let mut response = Response::new(Body::from_stream(lines));
    // A 200 would claim that the data is erased.
    *response.status_mut() = StatusCode::ACCEPTED;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-transform"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

fn line(EraseProgress { done, total, .. }: EraseProgress) -> Bytes {
    format!("{}\n", json!({ "done": done, "total": total })).into()
}

async fn last_line(response: Response) -> Result<Bytes, axum::Error> {
    let body = response.into_body().collect().await?.to_bytes();
    Ok([&body[..], b"\n"].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_erasure_has_lines_of_progress() {
        let progress = "{\"done\":0,\"total\":0}\n";
        let slow = format!("{}outcome\n", progress.repeat(40));
        for (seconds, status, expected) in [(0, 200, "outcome"), (40, 202, slow.as_str())] {
            let work = async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Response::new(Body::from("outcome"))
            };
            let response = with_heartbeat(Box::pin(work)).await;
            assert_eq!(response.status(), status);
            assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), expected);
        }
    }
}
