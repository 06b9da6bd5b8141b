//! The connection to a collector. Logs only changes of its availability, not every failure.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use opentelemetry_http::{HttpClient, HttpError};
use tokio::runtime::Handle;

use crate::http_client::{self, NoClient};

/// Time limit for one export request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Sends one kind of data.
#[derive(Debug)]
pub(super) struct Collector {
    what: &'static str,
    client: reqwest::Client,
    runtime: Handle,
    is_down: AtomicBool,
}

impl Collector {
    pub(super) fn new(what: &'static str) -> Result<Self, NoClient> {
        let client = http_client::client(TIMEOUT)?;
        Ok(Self { what, client, runtime: Handle::current(), is_down: AtomicBool::new(false) })
    }

    fn note(&self, failure: Option<String>) {
        let was_down = self.is_down.swap(failure.is_some(), Ordering::Relaxed);
        let what = self.what;
        match failure {
            Some(error) if !was_down => {
                tracing::warn!(what, error, "cannot send data to the collector (OTLP)");
            }
            None if was_down => tracing::info!(what, "the collector (OTLP) accepts data again"),
            _ => {}
        }
    }
}

#[async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let client = self.client.clone();
        // The threads of the SDK wait here, and have no runtime.
        let sent = self.runtime.spawn(async move {
            let answer = client.execute(request.try_into()?).await?;
            let mut response = Response::new(Bytes::new());
            *response.status_mut() = answer.status();
            *response.headers_mut() = answer.headers().clone();
            *response.body_mut() = answer.bytes().await?;
            Ok::<_, reqwest::Error>(response)
        });
        let answer = match sent.await {
            Ok(answer) => answer.map_err(HttpError::from),
            Err(error) => Err(error.into()),
        };
        self.note(match &answer {
            Ok(answer) if answer.status().is_success() => None,
            // The SDK retries according to the status and `Retry-After`.
            Ok(answer) => Some(format!("it answers {}", answer.status())),
            Err(error) => Some(http_client::chain(&**error)),
        });
        answer
    }
}
