//! Gets the server's certificate from an authority by ACME (RFC 8555), and renews it.
//!
//! The certificate is written to the data directory. The server reloads it from there like any
//! certificate file.

mod challenges;
mod dates;
mod files;
mod schedule;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Request;
use http_body_util::{BodyExt, Limited};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use streamkeeper::{Clock, SystemClock};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::challenges::{Challenges, Resolver};
use self::files::Files;
use self::schedule::RETRIES;
use crate::config::AcmeConfig;
use crate::error::TlsError;
use crate::http_client::{self, NoClient};

/// Time limit for one response of the authority.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of one response in bytes; a certificate chain takes a few thousand.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Time limit for the authority to check the challenges, and then to issue the certificate.
const ORDER_TIMEOUT: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

/// The longest time between two checks of the certificate.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// Gets and renews the certificate of one server.
#[derive(Debug)]
pub(crate) struct Acme {
    config: AcmeConfig,
    files: Files,
    challenges: Challenges,
    /// Ends the delay after a failure.
    at_once: Notify,
}

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
enum AcmeError {
    #[error(transparent)]
    Client(#[from] NoClient),
    #[error("the authority: {0}")]
    Authority(#[from] instant_acme::Error),
    #[error("the certificate authority does not support validation over TLS (tls-alpn-01) for {0}")]
    NoChallenge(String),
    #[error("the authority did not find this server at port 443 of its name: {0}")]
    Refused(String),
    #[error(
        "the certificate that was issued is for other names, or has ended by the clock of this machine"
    )]
    Useless,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the data directory: {0}")]
    Files(#[from] io::Error),
}

impl Acme {
    pub(crate) fn new(config: &AcmeConfig, data_dir: &Path) -> Self {
        let files = Files::new(data_dir, &config.acme_directory);
        let config = config.clone();
        Self { config, files, challenges: Challenges::default(), at_once: Notify::new() }
    }

    /// Retries a failed order at once: an operator may have fixed the cause.
    pub(crate) fn try_again(&self) {
        self.at_once.notify_waiters();
    }

    /// The file that has the certificate once it was issued.
    pub(crate) fn certificate(&self) -> PathBuf {
        self.files.certificate()
    }

    /// The resolver that presents the current certificate to clients, and the challenge certificate
    /// to the authority.
    pub(crate) fn resolver(&self) -> Resolver {
        let certificate = self.files.read().unwrap_or_else(|error| {
            let path = self.files.certificate();
            tracing::warn!(path = %path.display(), %error, "cannot read the certificate; requesting a new one");
            None
        });
        Resolver { challenges: self.challenges.clone(), certificate }
    }

    /// Renews the certificate when it is due. Never returns.
    pub(crate) async fn run(&self) {
        let mut failures = 0;
        loop {
            if let Some(left) = self.time_left() {
                failures = 0;
                sleep(left.min(CHECK_INTERVAL)).await;
                continue;
            }
            // A certificate that is due immediately would be ordered repeatedly.
            let renewed = self.renew().await;
            match renewed.and_then(|()| self.time_left().ok_or(AcmeError::Useless)) {
                Ok(_) => {
                    let names = self.config.acme_domain.join(", ");
                    tracing::info!(names, "new certificate issued (--acme-domain)");
                }
                Err(error) => {
                    let directory = &self.config.acme_directory;
                    let delay = RETRIES.full(failures);
                    failures += 1;
                    tracing::error!(%error, directory, again_in = ?delay, "cannot get a certificate by ACME (--acme-domain)");
                    metrics::counter!("streamkeeper_acme_failures_total").increment(1);
                    // A timeout is the usual case.
                    _ = timeout(delay, self.at_once.notified()).await;
                }
            }
        }
    }

    /// Time until the certificate is renewed. `None` if it is due, or is for other names.
    fn time_left(&self) -> Option<Duration> {
        let validity = self.files.validity()?;
        let is_covered = |name: &String| validity.names.contains(name);
        if !self.config.acme_domain.iter().all(is_covered) {
            return None;
        }
        let due = schedule::renewal(validity.begins, validity.ends);
        let now = SystemClock.now().as_millis() / 1000;
        let left = u64::try_from(due - now).ok().filter(|left| *left > 0)?;
        Some(Duration::from_secs(left))
    }

    async fn renew(&self) -> Result<(), AcmeError> {
        let account = self.account().await?;
        let names = self.config.acme_domain.iter().cloned().map(Identifier::Dns);
        let names: Vec<Identifier> = names.collect();
        let mut order = account.new_order(&NewOrder::new(&names)).await?;
        let proven = self.prove(&mut order).await;
        self.challenges.clear();
        proven?;
        let key = order.finalize().await?;
        let chain = order.poll_certificate(&ORDER_TIMEOUT).await?;
        Ok(self.files.write_certificate(&chain, &key)?)
    }

    /// The account with the authority; a new one the first time.
    async fn account(&self) -> Result<Account, AcmeError> {
        let AcmeConfig { acme_contact, acme_directory, .. } = &self.config;
        let builder =
            Account::builder_with_http(Box::new(Client(http_client::client(RESPONSE_TIMEOUT)?)));
        if let Some(known) = self.files.account()? {
            return Ok(builder.from_credentials(known).await?);
        }
        let contact: Vec<String> = acme_contact.iter().map(|to| format!("mailto:{to}")).collect();
        let contact: Vec<&str> = contact.iter().map(String::as_str).collect();
        let account = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (account, credentials) = builder.create(&account, acme_directory.clone(), None).await?;
        self.files.write_account(&credentials)?;
        Ok(account)
    }

    /// Proves that the names of an order lead to this server.
    async fn prove(&self, order: &mut Order) -> Result<(), AcmeError> {
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            let name = authorization.identifier().to_string();
            if authorization.status == AuthorizationStatus::Valid {
                continue;
            }
            let Some(mut challenge) = authorization.challenge(ChallengeType::TlsAlpn01) else {
                return Err(AcmeError::NoChallenge(name));
            };
            self.challenges.answer(&name, challenge.key_authorization().digest().as_ref())?;
            challenge.set_ready().await?;
        }
        match order.poll_ready(&ORDER_TIMEOUT).await? {
            OrderStatus::Ready => Ok(()),
            _ => Err(AcmeError::Refused(refusals(order).await)),
        }
    }
}

/// The authority's errors for the names that it has refused.
async fn refusals(order: &mut Order) -> String {
    let mut refusals = Vec::new();
    let mut authorizations = order.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        let Ok(state) = authorization.refresh().await else { continue };
        let refused = state.challenges.iter().filter_map(|challenge| challenge.error.as_ref());
        refusals.extend(refused.map(ToString::to_string));
    }
    refusals.join("; ")
}

/// The HTTP client for the authority.
struct Client(reqwest::Client);

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<bytes::Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let client = self.0.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let body = body.collect().await.unwrap_or_else(|error| match error {}).to_bytes();
            let failed = |error: reqwest::Error| {
                instant_acme::Error::Other(http_client::chain(&error).into())
            };
            let request = Request::from_parts(parts, body).try_into().map_err(failed)?;
            let answer = client.execute(request).await.map_err(failed)?;
            let answer = http::Response::<reqwest::Body>::from(answer);
            Ok(BytesResponse::from(answer.map(|body| Limited::new(body, MAX_RESPONSE_BYTES))))
        })
    }
}
