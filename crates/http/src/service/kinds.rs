//! The constructors of the service: one for each kind of access, and the ways to narrow it.

use std::sync::Arc;

use http::request::Parts;
use streamkeeper::Streamkeeper;

use super::StreamService;
use super::mount::Mount;
use crate::api::AccessKind;
use crate::{Api, Authorizer, HttpConfig};

impl StreamService {
    /// Creates a service that allows every request for every stream.
    ///
    /// Because it has no login, it accepts only loopback host names and IP addresses, unless you
    /// set [`HttpConfig::allowed_hosts`].
    pub fn open(keeper: Streamkeeper, config: HttpConfig) -> Self {
        Self::of_kind(AccessKind::Open, keeper, config)
    }

    /// Creates a service in which each request reaches only the stream in its path. Use it behind
    /// a layer that checks paths.
    ///
    /// Forks, batches, lists, reads of many streams, erasures below a prefix and subscriptions get
    /// 403 with the code `confined_to_path`.
    pub fn confined(keeper: Streamkeeper, config: HttpConfig) -> Self {
        Self::of_kind(AccessKind::Confined, keeper, config)
    }

    /// Creates a service that gives each user separate streams at the same URLs. It puts the result
    /// of `prefix` before each stream name in a request.
    ///
    /// If `prefix` returns `None`, the request gets 404. A prefix that does not end with `/` gets
    /// 500 with the code `invalid_prefix`. Allow no slash in a user's id, or the user `ann` reaches
    /// the streams of `ann/a`.
    ///
    /// Subscriptions name the streams of all users, so their routes respond with 404.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use axum::Router;
    /// use streamkeeper::Streamkeeper;
    /// use streamkeeper_http::{HttpConfig, StreamService};
    ///
    /// /// The extension that your login layer inserts.
    /// #[derive(Clone)]
    /// struct UserId(u64);
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let streams = StreamService::per_user(keeper, HttpConfig::default(), |request| {
    ///     Some(format!("{}/", request.extensions.get::<UserId>()?.0))
    /// });
    /// // For user 7, PUT /my/notes creates the stream `7/notes`.
    /// let app: Router = Router::new().nest_service("/my", streams);
    /// # let _ = app;
    /// # Ok(())
    /// # }
    /// ```
    pub fn per_user(
        keeper: Streamkeeper,
        config: HttpConfig,
        prefix: impl Fn(&Parts) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        let mut service = Self::of_kind(AccessKind::PerUser, keeper, config);
        Arc::make_mut(&mut service.api).names.push(prefix);
        service
    }

    /// Creates a service in which `authorizer` alone decides about each stream that a request uses.
    ///
    /// To add a rule to a layer that checks paths, use [`confined`](Self::confined) and
    /// [`authorizer`](Self::authorizer) instead.
    pub fn authorized(
        keeper: Streamkeeper,
        config: HttpConfig,
        authorizer: impl Authorizer,
    ) -> Self {
        Self::of_kind(AccessKind::Authorized, keeper, config).authorizer(authorizer)
    }

    pub(crate) fn of_kind(kind: AccessKind, keeper: Streamkeeper, config: HttpConfig) -> Self {
        Self { api: Arc::new(Api::new(kind, keeper, config)), mount: Mount::Nested }
    }

    /// Also asks `authorizer` about each request. Everything that the service refused remains
    /// refused.
    ///
    /// # Panics
    ///
    /// The service has an authorizer already. Replacing it would drop its rules.
    #[must_use]
    pub fn authorizer(mut self, authorizer: impl Authorizer) -> Self {
        let own = &mut Arc::make_mut(&mut self.api).authorizer;
        assert!(own.is_none(), "a StreamService has one authorizer: combine the rules in it");
        *own = Some(Arc::new(authorizer));
        self
    }

    /// Puts a prefix before each stream name in a request, after any prefix that the service has
    /// already. The prefix depends only on the whole path of the request, so
    /// [`HttpConfig::cache`](HttpConfig#structfield.cache) still applies. Otherwise it follows the
    /// rules of [`per_user`](Self::per_user).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use axum::Router;
    /// use streamkeeper::Streamkeeper;
    /// use streamkeeper_http::{HttpConfig, StreamService};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let streams = StreamService::open(keeper, HttpConfig::default())
    ///     .at("/t/{tenant}/streams")
    ///     .path_prefix(|path| Some(format!("{}/", path.split('/').nth(2)?)));
    /// // PUT /t/acme/streams/chat creates the stream `acme/chat`.
    /// let app: Router = streams.routes();
    /// # let _ = app;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn path_prefix(
        mut self,
        prefix: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Arc::make_mut(&mut self.api).names.push(move |request| prefix(request.uri.path()));
        self
    }
}
