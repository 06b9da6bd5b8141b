//! Reads `/varz` from the monitoring ports of NATS servers.

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Uri;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use streamkeeper_tls::{client_config, roots_in, system_roots};
use tokio::time::timeout;

use super::survey::ServerReport;
use crate::nats::options::ConnectError;

type Failure = Box<dyn Error + Send + Sync>;

/// Time limit for a report.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a report. It usually has a few kilobytes.
const MAX_BYTES: usize = 1 << 20;

/// The monitoring URLs, and a client for them.
pub(super) struct Monitors {
    pub(super) urls: Vec<String>,
    client: Client<HttpsConnector<HttpConnector>, Empty<Bytes>>,
}

impl Monitors {
    /// Checks the form of the URLs. `ca` verifies those with `https`, as it does for NATS itself.
    pub(super) async fn new(urls: &[String], ca: Option<PathBuf>) -> Result<Self, ConnectError> {
        if urls.is_empty() {
            return Err(ConnectError::Option(
                "NATS loses acknowledged writes in a power failure unless it syncs each of them: \
                 set `JetStreamOptions::sync_check` to the monitoring URLs of its servers, or to \
                 `SyncCheck::Waived`"
                    .to_owned(),
            ));
        }
        if !urls.iter().all(|url| is_monitoring_url(url)) {
            // The URL is not shown, because it may contain a password.
            let form = "a monitoring URL of NATS has the form http://HOST:8222, without a password";
            return Err(ConnectError::Option(form.to_owned()));
        }
        let read_roots = move || -> Result<_, Failure> {
            let roots = match ca {
                Some(path) => roots_in(&path)?,
                None => system_roots(),
            };
            Ok(client_config(roots)?)
        };
        let tls = tokio::task::spawn_blocking(read_roots).await;
        let tls = tls.unwrap_or_else(|error| Err(error.into()));
        let tls = tls.map_err(|error| ConnectError::Option(error.to_string()))?;
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls);
        let connector = connector.https_or_http().enable_http1().build();
        let client =
            Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
        Ok(Self { urls: urls.to_vec(), client })
    }

    /// The report at a monitoring URL, or the reason why there is none.
    pub(super) async fn read(&self, url: &str) -> Result<ServerReport, String> {
        match timeout(TIMEOUT, self.get(url)).await {
            Ok(report) => report.map_err(|error| innermost(&*error).to_string()),
            Err(_) => Err(format!("no answer within {TIMEOUT:?}")),
        }
    }

    async fn get(&self, url: &str) -> Result<ServerReport, Failure> {
        let varz = format!("{}/varz", url.trim_end_matches('/'));
        let (head, body) = self.client.get(varz.parse()?).await?.into_parts();
        if !head.status.is_success() {
            return Err(format!("/varz returns {}", head.status).into());
        }
        let body = Limited::new(body, MAX_BYTES).collect().await?.to_bytes();
        let varz = serde_json::from_slice(&body).unwrap_or_default();
        ServerReport::of(&varz).ok_or_else(|| "this is no NATS server with JetStream".into())
    }
}

fn is_monitoring_url(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    matches!(uri.scheme_str(), Some("http" | "https"))
        && uri.query().is_none()
        && !url.contains('@')
}

/// The most specific cause of an error.
fn innermost<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, innermost)
}
