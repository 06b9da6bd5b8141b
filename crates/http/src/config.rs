//! The configuration of the HTTP service.

use std::time::Duration;

use streamkeeper::supervisor::LONGEST_WAIT;

/// Upper limit for all waits, so that adding times cannot overflow.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(24 * 60 * 60);

/// Maximum number of message bytes in a response to a live read. Readers at the tail get little
/// data, and readers that are behind request the next page.
const MAX_LIVE_PAGE_BYTES: u64 = 1 << 20;

/// The entry of [`AllowedOrigins::These`] for all loopback origins.
pub(crate) const LOOPBACK: &str = "loopback";

streamkeeper::settings! {
    /// The configuration of a [`StreamService`](crate::StreamService).
    ///
    /// Every field has a setter of the same name:
    ///
    /// ```
    /// use std::time::Duration;
    /// use streamkeeper_http::{AllowedOrigins, HttpConfig};
    ///
    /// let config = HttpConfig::default()
    ///     .page_bytes(1 << 20)
    ///     .long_poll_timeout(Duration::from_secs(20))
    ///     .allowed_origins(AllowedOrigins::these(["https://app.example"]));
    /// assert_eq!(config.page_bytes, 1 << 20);
    /// ```
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct HttpConfig {
        /// Maximum number of message bytes in a response, unless a single message is larger. Pages
        /// are read while they are sent, so large pages need no more memory than small ones.
        /// Default: 64 MiB.
        pub page_bytes: u64 = 64 << 20,
        /// Maximum number of message bytes in a compressed response. Text is compressed for clients
        /// that accept gzip. Larger pages are sent uncompressed, directly from files where
        /// possible. Zero disables compression. Default: 16 MiB.
        pub compressed_page_bytes: u64 = 16 << 20,
        /// Maximum total size of response data that waits for slow clients. Responses with up to 64
        /// KiB are not counted. Default: 256 MiB.
        pub outgoing_bytes: usize = 256 << 20,
        /// Maximum time that a response waits for its share of `outgoing_bytes`. Default: 10 s.
        pub outgoing_patience: Duration = Duration::from_secs(10),
        /// Maximum time that a long-poll waits for data. The client's `timeout` can only shorten
        /// it. Default: 30 s.
        pub long_poll_timeout: Duration = Duration::from_secs(30),
        /// Maximum lifetime of a server-sent-events connection. Reconnecting lets caches collapse
        /// readers again (PROTOCOL.md section 10.2). Each connection ends up to 10 % earlier, so
        /// that clients that connected together do not reconnect together. Default: 60 s.
        pub sse_lifetime: Duration = Duration::from_secs(60),
        /// Maximum number of live readers of all streams. Further ones are rejected with 503. Zero:
        /// unlimited. Default: 0.
        pub max_live_readers: usize = 0,
        /// Maximum number of live readers per stream. Further ones are rejected with 503. Readers
        /// that connect at the same moment can slightly exceed the limit. Zero: unlimited. Default:
        /// 0.
        pub max_stream_readers: usize = 0,
        /// Time without an event after which a server-sent-events connection gets a comment. This
        /// keeps proxies from closing the connection, and detects clients that are gone. Zero:
        /// never. Default: 15 s.
        pub sse_keep_alive: Duration = Duration::from_secs(15),
        /// Maximum size of a request body in bytes, both as sent and decompressed. Default: 16 MiB.
        pub max_body_bytes: usize = 16 << 20,
        /// Maximum time without data from a request body. Default: 30 s.
        pub body_timeout: Duration = Duration::from_secs(30),
        /// Minimum average rate of a request body in bytes per second, over each
        /// [`Self::body_timeout`]. Default: 256.
        pub min_body_rate: u64 = 256,
        /// Maximum total time for a request body. Default: 10 min.
        pub max_body_time: Duration = Duration::from_secs(600),
        /// Maximum total size of incomplete request bodies in bytes. Further ones are rejected with
        /// 503. This is a part of the limit for pending data. The rest stays free for bodies that
        /// arrive at once, however many slow clients there are. An incomplete body that alone
        /// exceeds the limit is rejected with 413. Default: 128 MiB.
        pub max_arriving_bytes: usize = 128 << 20,
        /// Maximum number of live appends: bodies whose messages are stored as they arrive. Further
        /// ones are rejected with 503. Zero: unlimited. Default: 10,000.
        pub max_live_appends: usize = 10_000,
        /// Maximum time without data from a live append. The other limits for the time of bodies do
        /// not apply to it. Zero: unlimited. Default: 1 h.
        pub live_append_idle: Duration = Duration::from_secs(3600),
        /// Caches that may store pages of history. Default: only the client's own. Pages of a
        /// [`per_user`](crate::StreamService::per_user) service are always private.
        pub cache: CacheVisibility = CacheVisibility::Private,
        /// Whether to trust `Forwarded`, `X-Forwarded-Proto` and `X-Forwarded-Host`, because a
        /// proxy sets them. Default: no.
        pub trust_forwarded: bool = false,
        /// Whether clients use `https`, because the server itself speaks TLS. Default: no.
        pub https: bool = false,
        /// The origins of web pages that may use the server, besides its own. Default: loopback
        /// origins.
        pub allowed_origins: AllowedOrigins = AllowedOrigins::Loopback,
        /// Whether clients may list streams and subscriptions. Default: yes.
        pub listing: bool = true,
        /// Whether `POST __ds/batch` appends to many streams. Default: no.
        pub batch: bool = false,
        /// Other paths below which the server has the same streams. `Stream-Forked-From` may name a
        /// stream below any of them. Default: none.
        pub base_paths: Vec<String> = Vec::new(),
    }
    without_setters {
        /// The host names under which requests may address the server. Default: loopback names for
        /// an [`open`](crate::StreamService::open) service, and any name for the other kinds.
        ///
        /// Without a login, a web page whose name resolves to this machine (DNS rebinding) could
        /// otherwise use all streams.
        pub allowed_hosts: Option<AllowedHosts> = None,
        /// The base URL of the server for its clients, without the mount path and without a
        /// trailing slash, such as `https://streams.example`. Used in `Location` and in the URLs of
        /// subscriptions. Default: derived from the `Host` header of the request.
        pub public_url: Option<String> = None,
        /// Whether to refuse requests that show a proxy. Only the server sets it: an application
        /// has its own login in front of the service.
        #[doc(hidden)]
        pub refuses_proxies: bool = false,
    }
}

/// Size of the cache of bytes that responses share, such as compressed blocks and folded tables.
pub fn cache_bytes(outgoing_bytes: usize) -> u64 {
    outgoing_bytes as u64 / 4
}

/// The caches that may store pages of history (section 10.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CacheVisibility {
    /// All caches, including shared ones such as a CDN. They serve a page without asking your login.
    Public,
    /// Only the client's own cache. Pages get `Vary: Authorization, Cookie`. If your credential is
    /// in another header, add its name to `Vary` in a layer.
    #[default]
    Private,
}

impl HttpConfig {
    /// Lowers each duration so far that it can be added to a time.
    pub(crate) fn with_bounded_waits(mut self) -> Self {
        for duration in [
            &mut self.outgoing_patience,
            &mut self.long_poll_timeout,
            &mut self.sse_lifetime,
            &mut self.sse_keep_alive,
            &mut self.body_timeout,
            &mut self.max_body_time,
            &mut self.live_append_idle,
        ] {
            *duration = LONGEST_WAIT.min(*duration);
        }
        self
    }

    /// Maximum number of message bytes in a response to a live read.
    pub(crate) fn live_page_bytes(&self) -> u64 {
        self.page_bytes.min(MAX_LIVE_PAGE_BYTES)
    }

    /// Sets [`allowed_hosts`](Self#structfield.allowed_hosts).
    #[must_use]
    pub fn allowed_hosts(mut self, hosts: AllowedHosts) -> Self {
        self.allowed_hosts = Some(hosts);
        self
    }

    /// Sets [`public_url`](Self#structfield.public_url).
    #[must_use]
    pub fn public_url(mut self, url: impl Into<String>) -> Self {
        self.public_url = Some(url.into());
        self
    }
}

/// The host names under which requests may address the server.
///
/// IP addresses are always allowed: no name was resolved, so none can have been rebound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedHosts {
    /// Any name. For servers that authenticate their clients, or behind a proxy that checks names.
    Any,
    /// The names of the loopback interface (`localhost` and names below it), and the listed names
    /// without a port. `*.example` allows every name below `example`.
    Loopback(Vec<String>),
}

impl Default for AllowedHosts {
    /// Only the names of the loopback interface.
    fn default() -> Self {
        Self::Loopback(Vec::new())
    }
}

impl AllowedHosts {
    /// Allows the names of the loopback interface and `names`.
    pub fn loopback_and(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::Loopback(names.into_iter().map(Into::into).collect())
    }
}

/// The origins whose web pages may use the server.
///
/// An allowed origin may use any method and header. Only pages of listed origins may send the
/// browser's own credentials (cookies), and only to an
/// [`authorized`](crate::StreamService::authorized) service. Pages of the server's own origin are
/// always allowed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum AllowedOrigins {
    /// Any origin.
    Any,
    /// Loopback origins, on any port.
    #[default]
    Loopback,
    /// The listed origins, such as `https://app.example`. The entry `loopback` allows loopback
    /// origins on any port.
    These(Vec<String>),
}

impl AllowedOrigins {
    /// Allows the given origins, such as `https://app.example`.
    pub fn these(origins: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::These(origins.into_iter().map(Into::into).collect())
    }

    /// Allows loopback origins on any port, and the given origins. Their pages may not send
    /// cookies.
    pub fn loopback_and(origins: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let origins = origins.into_iter().map(Into::into);
        Self::These(std::iter::once(LOOPBACK.to_owned()).chain(origins).collect())
    }
}
