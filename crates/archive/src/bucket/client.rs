//! HTTP client of the stores. It has the TLS configuration of the other clients, and recognizes
//! refusals, whose reason is in the body of the response.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderMap, StatusCode, Uri};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use tokio::time::{Instant, sleep};

use super::error::NoRoute;
use super::refusal::Refusal;

/// Time to connect.
const CONNECTING: Duration = Duration::from_secs(5);
/// Time until a response begins, beside that for sending the body.
const ANSWERING: Duration = Duration::from_secs(30);
/// Time to connect to the service for credentials of the own machine. It is on the same host.
const ASKING: Duration = Duration::from_secs(2);
/// Pause after which a response counts as broken off.
const STALLING: Duration = Duration::from_secs(120);
/// The slowest link that is waited for, in bytes per second.
const SLOWEST: u32 = 128 << 10;
/// Number of uploads that can share the link: parts of a file, and parts of the journal.
const SHARES: u32 = 2 * super::SENDING as u32;
/// Number of times that a part of a file is sent again. Each pause is a second longer.
const PART_RETRIES: u64 = 9;
/// Time after which a part is not sent again. Stores accept a signature for 15 minutes.
const SIGNED: Duration = Duration::from_secs(600);

/// The path at which Azure serves the credentials of a managed identity.
const AZURE_IDENTITY: &str = "/metadata/identity/oauth2/token";

/// The clients of a store.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    downloads: reqwest::Client,
    /// Has no read timeout, because that would also run while the body is sent.
    uploads: reqwest::Client,
    credentials: reqwest::Client,
    /// Whether the service for credentials has ever answered with success.
    has_service: Arc<AtomicBool>,
}

impl Connector {
    pub(super) fn new() -> Result<Self, Box<dyn Error + Send + Sync>> {
        let tls = streamkeeper_tls::client_config(streamkeeper_tls::system_roots())?;
        // A compressed response has neither the length nor the ranges of the object.
        let client = |connecting| {
            let client = reqwest::Client::builder().tls_backend_preconfigured(tls.clone());
            client.connect_timeout(connecting).no_gzip().no_brotli().no_zstd().no_deflate()
        };
        Ok(Self {
            downloads: client(CONNECTING).read_timeout(STALLING).build()?,
            uploads: client(CONNECTING).build()?,
            credentials: client(ASKING).timeout(ANSWERING).build()?,
            has_service: Arc::default(),
        })
    }

    /// Sends a request to the store, once.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let size = u32::try_from(request.body().content_length()).unwrap_or(u32::MAX);
        let client = if size == 0 { &self.downloads } else { &self.uploads };
        let answer = async {
            let answer = client.call(request).await?;
            if size == 0 && !may_have_reason(answer.status()) {
                return Ok(answer);
            }
            let (mut parts, body) = answer.into_parts();
            let body = body.bytes().await?;
            let text = String::from_utf8_lossy(&body);
            if parts.status == StatusCode::NOT_FOUND && !is_of_store(&parts.headers, &text) {
                return Err(HttpError::new(HttpErrorKind::Unknown, NoRoute));
            }
            // S3 sends this with 400, after 20 s without data. The library repeats only a 408.
            if text.contains("<Code>RequestTimeout</Code>") {
                parts.status = StatusCode::REQUEST_TIMEOUT;
            }
            match Refusal::of(&parts, &text) {
                Some(refusal) if may_have_reason(parts.status) => Err(refused(refusal)),
                _ => Ok(HttpResponse::from_parts(parts, body.into())),
            }
        };
        let allowed = ANSWERING + Duration::from_secs(1) * size * SHARES / SLOWEST;
        let answer = tokio::time::timeout(allowed, answer).await;
        answer.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?
    }

    /// Asks the own machine for credentials. Stores do so only if no others are configured.
    async fn ask(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_azure = request.uri().path() == AZURE_IDENTITY;
        let mut answer = match self.credentials.call(request).await {
            Ok(answer) => answer,
            Err(error) => {
                let cause = error.source().and_then(|cause| cause.downcast_ref());
                let has_none = cause.is_some_and(reqwest::Error::is_connect)
                    && !self.has_service.load(Ordering::Relaxed);
                return Err(if has_none { refused(Refusal::NoCredentials) } else { error });
            }
        };
        // A service that is busy or restarts is asked again, like a store.
        match answer.status().as_u16() {
            200..300 => self.has_service.store(true, Ordering::Relaxed),
            // Azure sends these while it updates the service.
            404 | 410 if is_azure => *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE,
            429 => {}
            400..500 => return Err(refused(Refusal::NoCredentials)),
            _ => {}
        }
        Ok(answer)
    }
}

fn refused(refusal: Refusal) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, refusal)
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if asks_for_credentials(request.uri()) {
            return self.ask(request).await;
        }
        // The library repeats a request only briefly, and after that it cannot send a single part
        // again, so all finished parts of the file would be lost.
        let begun = Instant::now();
        let retries = if is_part(request.uri()) { PART_RETRIES } else { 0 };
        for pause in 1..=retries {
            let answer = self.send(request.clone()).await;
            let may_pass = match &answer {
                Ok(answer) => matches!(answer.status().as_u16(), 408 | 429 | 500..),
                Err(error) => !error.source().is_some_and(<dyn Error>::is::<Refusal>),
            };
            if !may_pass || begun.elapsed() > SIGNED {
                return answer;
            }
            sleep(Duration::from_secs(pause)).await;
        }
        self.send(request).await
    }
}

/// Whether a request uploads a part of a file: to S3 or Google, or to Azure.
fn is_part(uri: &Uri) -> bool {
    let mut parameters = uri.query().unwrap_or_default().split('&');
    parameters.any(|parameter| parameter.starts_with("partNumber=") || parameter == "comp=block")
}

/// Whether a request is for credentials that the own machine has: by an instance role, or a managed
/// identity.
fn asks_for_credentials(uri: &Uri) -> bool {
    let path = uri.path();
    path == "/latest/api/token"
        || path.starts_with("/latest/meta-data/iam/")
        || path.starts_with("/computeMetadata/")
        || path == AZURE_IDENTITY
}

/// Whether an error has the code of a store, or one of its headers: a response to HEAD has no body.
fn is_of_store(headers: &HeaderMap, body: &str) -> bool {
    let is_own = |name: &str| {
        ["x-amz-", "x-goog-", "x-guploader-", "x-ms-"].iter().any(|start| name.starts_with(start))
    };
    body.contains("<Code>") || headers.keys().any(|name| is_own(name.as_str()))
}

fn may_have_reason(status: StatusCode) -> bool {
    status.is_redirection() || matches!(status.as_u16(), 400 | 401 | 403 | 404 | 501)
}
