//! Requests over TCP, with a connection pool, HTTP/1.1 and HTTP/2.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::distance::Distance;
use super::{Kind, Transport, TransportBody, TransportError, chain};
use crate::InvalidOption;

/// Idle time after which a connection is closed. Servers and proxies wait longer (ours 75 s, others
/// often 60 s), so no request is sent on a connection that the server is closing.
const IDLE: Duration = Duration::from_secs(50);

/// The connection options of the builder.
#[derive(Debug, Clone, Default)]
pub(crate) struct HttpOptions {
    pub(crate) connect_timeout: Duration,
    pub(crate) user_agent: String,
    /// Whether the URL of the server names this machine.
    pub(crate) is_local: bool,
    pub(crate) proxy: Option<String>,
    pub(crate) no_proxy: bool,
    pub(crate) http2_only: bool,
    pub(crate) no_compression: bool,
    pub(crate) root_certificates: Vec<Vec<u8>>,
    pub(crate) accept_any_certificate: bool,
    pub(crate) client_certificate: Option<(Vec<u8>, Vec<u8>)>,
}

/// A pool of connections.
pub(crate) struct HttpTransport {
    settings: Settings,
    pool: Mutex<Pool>,
    distance: Arc<Distance>,
}

struct Pool {
    client: reqwest::Client,
    created: Instant,
}

/// The options, and the certificates that were loaded for them.
struct Settings {
    options: HttpOptions,
    #[cfg(feature = "tls-rustls")]
    tls: rustls::ClientConfig,
}

impl HttpTransport {
    pub(crate) fn new(options: &HttpOptions) -> Result<Self, InvalidOption> {
        let settings = Settings {
            options: options.clone(),
            #[cfg(feature = "tls-rustls")]
            tls: super::tls::config(options)?,
        };
        let distance = Arc::new(Distance::new(options.is_local));
        Ok(Self { pool: Mutex::new(settings.new_pool()?), settings, distance })
    }

    /// Lets later requests use new connections, because one that was sent at `sent` has met
    /// silence. What has broken its connection has probably broken the idle ones too, and HTTP/2
    /// would use the same one again. Running requests keep their connections.
    pub(crate) fn renew_connections(&self, sent: Instant) {
        let mut pool = self.pool.lock();
        // Many requests meet the same silence. The settings have built a pool before.
        if pool.created <= sent
            && let Ok(new) = self.settings.new_pool()
        {
            *pool = new;
        }
    }
}

impl Settings {
    fn new_pool(&self) -> Result<Pool, InvalidOption> {
        let options = &self.options;
        let mut builder = reqwest::Client::builder()
            .connect_timeout(options.connect_timeout)
            .pool_idle_timeout(IDLE)
            .user_agent(&options.user_agent)
            .redirect(reqwest::redirect::Policy::none())
            .tcp_nodelay(true);
        // A proxy elsewhere could not reach this machine, and would see the credentials.
        if options.no_proxy || options.is_local {
            builder = builder.no_proxy();
        }
        if let Some(proxy) = &options.proxy {
            let parsed = reqwest::Proxy::all(proxy);
            builder = builder.proxy(parsed.map_err(|e| InvalidOption::new("proxy", chain(&e)))?);
        }
        if options.http2_only {
            builder = builder.http2_prior_knowledge();
        }
        if options.no_compression {
            builder = builder.no_gzip();
        }
        #[cfg(feature = "tls-rustls")]
        {
            builder = builder.tls_backend_preconfigured(self.tls.clone());
        }
        #[cfg(not(feature = "tls-rustls"))]
        if options.accept_any_certificate
            || !options.root_certificates.is_empty()
            || options.client_certificate.is_some()
        {
            return Err(InvalidOption::new("root_certificate", "needs the feature tls-rustls"));
        }
        let client = builder.build().map_err(|e| InvalidOption::new("connections", chain(&e)))?;
        Ok(Pool { client, created: Instant::now() })
    }
}

impl Transport for HttpTransport {
    fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        self.execute(request)
    }

    fn send_live(
        &self,
        request: http::Request<TransportBody>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        self.execute(request.map(reqwest::Body::wrap_stream))
    }
}

impl HttpTransport {
    fn execute(
        &self,
        request: http::Request<impl Into<reqwest::Body>>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        let client = self.pool.lock().client.clone();
        let distance = self.distance.clone();
        let mut request = request.map(Into::<reqwest::Body>::into);
        distance.choose_encoding(request.headers_mut());
        async move {
            let request = reqwest::Request::try_from(request)
                .map_err(|error| TransportError::not_sent(chain(&error)))?;
            let sent_at = Instant::now();
            let response = client.execute(request).await.map_err(|error| {
                let sent = !error.is_connect();
                let error = error.without_url();
                match misunderstanding(&error) {
                    Some((kind, reason)) => {
                        TransportError { kind, ..TransportError::new(reason, sent) }
                    }
                    None => TransportError::new(cause(&error), sent),
                }
            })?;
            distance.observe(sent_at.elapsed());
            let response = http::Response::<reqwest::Body>::from(response);
            let (head, body) = response.into_parts();
            let body = http_body_util::BodyDataStream::new(body);
            let body = body.map(|chunk| {
                chunk.map_err(|error| TransportError::interrupted(cause(&error.without_url())))
            });
            Ok(http::Response::from_parts(head, body.boxed()))
        }
        .boxed()
    }
}

/// The root cause of a failed request, without the generic errors that the HTTP library wraps
/// around it.
fn cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        let says_nothing =
            cause.is::<reqwest::Error>() || cause.to_string().starts_with("client error (");
        if !says_nothing {
            break;
        }
        cause = source;
    }
    chain(cause)
}

/// The explanation for a peer that speaks another protocol or fails the TLS handshake, for the
/// user.
fn misunderstanding(error: &reqwest::Error) -> Option<(Kind, String)> {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(error);
    while let Some(error) = cause {
        if error.downcast_ref().is_some_and(hyper::Error::is_parse) {
            let hint = "if it speaks TLS, its URL begins with https://";
            return Some((Kind::Protocol, format!("the response is not HTTP; {hint}")));
        }
        #[cfg(feature = "tls-rustls")]
        if let Some(error) = tls_error(error) {
            let is_certificate = matches!(error, rustls::Error::InvalidCertificate(_));
            let kind = if is_certificate { Kind::Certificate } else { Kind::Protocol };
            return Some((kind, super::tls::explain(error)));
        }
        cause = error.source();
    }
    None
}

/// The TLS error within an I/O error, which may be nested. `source()` skips it.
#[cfg(feature = "tls-rustls")]
fn tls_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    let inner = error.downcast_ref::<std::io::Error>()?.get_ref()?;
    inner.downcast_ref().or_else(|| tls_error(inner))
}
