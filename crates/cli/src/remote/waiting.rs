//! Reports a server that does not answer, so that a command does not wait in silence.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, Response, Uri};
use streamkeeper_client::Transport;
use streamkeeper_client::transport::{TransportBody, TransportError};
use tokio::time::{Instant, sleep, timeout};

use super::explain::cause;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Time without an answer after which a message is printed.
const SILENCE: Duration = Duration::from_secs(1);

/// Timeout of a request that is sent and not answered.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Size of a request that may take longer to send.
const LARGE: usize = 64 << 10;

/// The timeout of a request that only the server's silence ends.
pub(super) const UNLIMITED: Duration = Duration::from_secs(365 * 24 * 3600);

/// Time between two checks that a busy server still answers.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// Waits for a request whose duration grows with the data. Gives up if `probe` fails, which sends
/// a quick request to the same server.
pub(crate) async fn while_answering<T>(
    request: impl Future<Output = Result<T, Failure>>,
    probe: impl AsyncFn() -> Result<(), Failure>,
) -> Result<T, Failure> {
    let silence = async {
        loop {
            sleep(PROBE_INTERVAL).await;
            if let Err(failure) = probe().await {
                return failure;
            }
        }
    };
    tokio::select! {
        biased;
        result = request => result,
        failure = silence => Err(failure),
    }
}

/// The state of the connection to a server.
#[derive(Debug, Clone, Default)]
pub(crate) struct OutageReporter(Arc<Mutex<Outage>>);

#[derive(Debug, Default)]
struct Outage {
    /// Time for which requests are retried; `None` if the command never gives up.
    limit: Option<Duration>,
    since: Option<Instant>,
    is_reported: bool,
}

impl OutageReporter {
    /// Sets the time for which requests are retried; `None` if the command never gives up.
    pub(crate) fn set_limit(&self, limit: Option<Duration>) {
        self.with(|outage| outage.limit = limit);
    }

    /// Wraps the transport of a client.
    pub(crate) fn layer(&self, inner: Arc<dyn Transport>) -> impl Transport + use<> {
        ReportingTransport { inner, outage_reporter: self.clone() }
    }

    fn with<T>(&self, work: impl FnOnce(&mut Outage) -> T) -> T {
        work(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Prints once a second after the first request without an answer, unless no retry follows.
    fn report(&self, server: &str, failed: Option<&str>) {
        self.with(|outage| {
            let elapsed = outage.since.get_or_insert_with(Instant::now).elapsed();
            let limit =
                outage.limit.map(|limit| if failed.is_some() { limit } else { REQUEST_TIMEOUT });
            let is_over = limit.is_some_and(|limit| elapsed >= limit);
            if elapsed < SILENCE || outage.is_reported || is_over {
                return;
            }
            outage.is_reported = true;
            let left = limit.map(|limit| Duration::from_secs((limit - elapsed).as_secs().max(1)));
            match (failed, left.map(humantime::format_duration)) {
                (Some(cause), Some(left)) => note(format_args!(
                    "waiting for {server} ({cause}); giving up in {left}; --retry-for changes that"
                )),
                (Some(cause), None) => note(format_args!("waiting for {server} ({cause})")),
                (None, Some(left)) => {
                    note(format_args!("waiting for {server} to answer, for up to {left}"));
                }
                (None, None) => note(format_args!("waiting for {server} to answer")),
            }
        });
    }

    /// Takes the result of a request.
    fn note(&self, server: &str, response: &Result<Response<TransportBody>, TransportError>) {
        match response {
            Ok(response) if response.status().is_server_error() => {
                self.report(server, Some(response.status().as_str()));
            }
            Ok(_) => self.answered(server),
            Err(error) => self.report(server, Some(&cause(error))),
        }
    }

    fn answered(&self, server: &str) {
        self.with(|outage| {
            outage.since = None;
            if std::mem::take(&mut outage.is_reported) {
                note(format_args!("{server} answers"));
            }
        });
    }
}

struct ReportingTransport {
    inner: Arc<dyn Transport>,
    outage_reporter: OutageReporter,
}

impl Transport for ReportingTransport {
    fn send(
        &self,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, Result<Response<TransportBody>, TransportError>> {
        let uri = request.uri();
        let server = server(uri);
        let is_work = uri.path().contains("/__ds/subscriptions/") && uri.path().ends_with("/work");
        // A live read and a worker wait for data, and a large body takes its time.
        let may_take_long = uri.query().is_some_and(|query| query.contains("live="))
            || is_work
            || request.body().len() > LARGE;
        let sent = self.inner.send(request);
        let outage_reporter = self.outage_reporter.clone();
        async move {
            let mut sent = pin!(sent);
            let response = if may_take_long {
                sent.await
            } else {
                match timeout(SILENCE, &mut sent).await {
                    Ok(response) => response,
                    Err(_) => {
                        outage_reporter.with(|outage| {
                            let begun = Instant::now().checked_sub(SILENCE);
                            outage.since = outage.since.or(begun);
                        });
                        outage_reporter.report(&server, None);
                        sent.await
                    }
                }
            };
            outage_reporter.note(&server, &response);
            response
        }
        .boxed()
    }

    fn send_live(
        &self,
        request: Request<TransportBody>,
    ) -> BoxFuture<'static, Result<Response<TransportBody>, TransportError>> {
        let server = server(request.uri());
        let sent = self.inner.send_live(request);
        let outage_reporter = self.outage_reporter.clone();
        async move {
            let response = sent.await;
            outage_reporter.note(&server, &response);
            response
        }
        .boxed()
    }
}

/// The server of a request, for messages.
fn server(uri: &Uri) -> String {
    let scheme = uri.scheme_str().unwrap_or("http");
    format!("{scheme}://{}", uri.authority().map_or("", |name| name.as_str()))
}
