//! The identity of a request's sender, with methods to authorize its actions.

use std::borrow::Cow;
use std::sync::Arc;

use http::StatusCode;
use http::request::Parts;
use streamkeeper::protocol::subscription::{Description, SubscriptionConfig};
use streamkeeper::server::ServerExt;
use streamkeeper::{AppendRequest, StreamName, Timestamp};

use crate::access::{Access, Action, Authorizer, Caller, Denied, Reservation, Resource};
use crate::{Api, CacheVisibility, HttpConfig, Problem};

/// The sender of a request and the authorizer that decides about it. Without an authorizer
/// everything is allowed.
#[derive(Clone, Default)]
pub(crate) struct Authorization {
    authorizer: Option<Arc<dyn Authorizer>>,
    caller: Caller,
    /// Whether its questions only select the entries of a listing, or the parts of a web page.
    pub(crate) is_filter: bool,
    /// Whether the request only shows subscriptions.
    is_inspection: bool,
    /// Whether the request may use only the stream in its path.
    pub(crate) is_confined: bool,
}

impl std::fmt::Debug for Authorization {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authorization").field("caller", &self.caller).finish_non_exhaustive()
    }
}

impl Authorization {
    /// Identifies the sender of a request synchronously, if possible.
    ///
    /// # Errors
    ///
    /// The authorizer must be called asynchronously with [`Self::authenticate`].
    pub(crate) fn try_authenticate(
        authorizer: Option<&Arc<dyn Authorizer>>,
        request: &Parts,
    ) -> Result<Self, Arc<dyn Authorizer>> {
        let Some(authorizer) = authorizer else { return Ok(Self::default()) };
        match authorizer.recognize(request) {
            Some(caller) => Ok(Self::new(authorizer.clone(), caller)),
            None => Err(authorizer.clone()),
        }
    }

    /// Identifies the sender of a request.
    pub(crate) async fn authenticate(
        authorizer: Arc<dyn Authorizer>,
        request: &Parts,
    ) -> Result<Self, Problem> {
        let caller = authorizer.authenticate(request).await?;
        Ok(Self::new(authorizer, caller))
    }

    /// Whether the service has received its first authorizer since the request began, as after a
    /// reload that adds a quota.
    pub(crate) fn is_outdated(&self, api: &Api) -> bool {
        self.authorizer.is_none() && api.authorizer().is_some()
    }

    /// Returns the authorization with which an open request is admitted now.
    pub(crate) async fn current(&self, api: &Api, head: &Parts) -> Result<Cow<'_, Self>, Problem> {
        match api.authorizer().filter(|_| self.authorizer.is_none()) {
            Some(late) => Box::pin(Self::authenticate(late.clone(), head)).await.map(Cow::Owned),
            None => Ok(Cow::Borrowed(self)),
        }
    }

    fn new(authorizer: Arc<dyn Authorizer>, caller: Caller) -> Self {
        Self { authorizer: Some(authorizer), caller, ..Self::default() }
    }

    /// Returns the authorization for the further questions of a request with this action.
    pub(crate) fn after(&self, action: Action) -> Cow<'_, Self> {
        if action == Action::InspectSubscription {
            Cow::Owned(Self { is_inspection: true, ..self.clone() })
        } else {
            Cow::Borrowed(self)
        }
    }

    /// Describes an access by the caller.
    fn access<'a>(
        &'a self,
        action: Action,
        resource: Resource<'a>,
        request: &'a Parts,
    ) -> Access<'a> {
        let Self { ref caller, is_filter, is_inspection, .. } = *self;
        Access { action, resource, request, caller, is_filter, is_inspection, producer: None }
    }

    /// The prefix for the names that the caller uses.
    pub(crate) fn name_prefix(&self) -> &str {
        &self.caller.name_prefix
    }

    /// Expiry time of the caller's credential.
    pub(crate) fn expires_at(&self) -> Option<Timestamp> {
        self.caller.expires_at
    }

    /// Whether the caller's credential was revoked during the request.
    pub(crate) fn is_revoked(&self) -> bool {
        self.authorizer.as_ref().is_some_and(|authorizer| authorizer.is_revoked(&self.caller))
    }

    /// Checks that the credential is still valid, for a request that has waited.
    pub(crate) fn check_valid(&self, api: &Api) -> Result<(), Problem> {
        if self.expires_at().is_some_and(|end| end <= api.keeper.machine_time())
            || self.is_revoked()
        {
            Err(lapsed())
        } else {
            Ok(())
        }
    }

    /// The caches that may store pages of a stream.
    pub(crate) fn cache(&self, stream: &StreamName, options: &HttpConfig) -> CacheVisibility {
        match &self.authorizer {
            Some(authorizer) if !authorizer.is_public(stream) => CacheVisibility::Private,
            // The URL names another stream for other callers.
            _ if !self.name_prefix().is_empty() => CacheVisibility::Private,
            _ => options.cache,
        }
    }

    /// Whether another credential may receive another response for a page of this stream: a
    /// refusal, or the page of another stream.
    pub(crate) fn affects_pages(&self, stream: &StreamName) -> bool {
        let Some(authorizer) = &self.authorizer else { return false };
        !authorizer.is_public(stream)
            || authorizer.has_name_prefixes()
            || !self.name_prefix().is_empty()
    }

    /// Whether the caller was identified by its connection, and not by the request.
    pub(crate) fn is_of_connection(&self) -> bool {
        self.caller.is_of_connection
    }

    /// Whether an action is certainly allowed. If not, [`Self::authorize`] decides.
    pub(crate) fn allows(&self, action: Action, resource: Resource<'_>, request: &Parts) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        authorizer.allows(self.access(action, resource, request))
    }

    /// Whether an action is allowed, for a request that does not fail without it.
    pub(crate) async fn may(&self, action: Action, stream: &StreamName, request: &Parts) -> bool {
        let filter = Self { is_filter: true, ..self.clone() };
        filter.authorize(action, Resource::Stream(stream), request).await.is_ok()
    }

    /// Authorizes an action.
    pub(crate) async fn authorize(
        &self,
        action: Action,
        resource: Resource<'_>,
        request: &Parts,
    ) -> Result<(), Denied> {
        match &self.authorizer {
            // The only use of another stream that the head of a request does not show.
            _ if self.is_confined && action == Action::EraseInherited => Err(Denied::Forbidden),
            None => Ok(()),
            Some(authorizer) => authorizer.authorize(self.access(action, resource, request)).await,
        }
    }

    /// Checks the body size of an allowed request.
    pub(crate) fn admit_body(
        &self,
        action: Action,
        stream: &StreamName,
        request: &Parts,
        bytes: usize,
    ) -> Result<(), Denied> {
        let Some(authorizer) = &self.authorizer else { return Ok(()) };
        authorizer.admit_body(self.access(action, Resource::Stream(stream), request), bytes)
    }

    /// Counts an entry of a batch as a request.
    pub(crate) fn admit_entry(&self, request: &Parts) -> Result<(), Denied> {
        self.authorizer.as_ref().map_or(Ok(()), |one| one.admit_entry(&self.caller, request))
    }

    /// Reserves room for a write. Keep the result until the write has ended.
    pub(crate) async fn reserve(
        &self,
        action: Action,
        resource: Resource<'_>,
        request: &Parts,
        bytes: usize,
    ) -> Result<Reservation, Denied> {
        let Some(authorizer) = &self.authorizer else { return Ok(None) };
        authorizer.reserve(self.access(action, resource, request), bytes).await
    }

    /// Reserves room for an append. Keep the result until its outcome is known.
    pub(crate) async fn reserve_append(
        &self,
        stream: &StreamName,
        head: &Parts,
        append: &AppendRequest,
    ) -> Result<Reservation, Denied> {
        let Some(authorizer) = &self.authorizer else { return Ok(None) };
        let mut access = self.access(Action::Append, Resource::Stream(stream), head);
        access.producer = append.producer.as_ref();
        authorizer.reserve(access, append.body.len()).await
    }

    /// Whether writes have to reserve room.
    pub(crate) fn reserves(&self) -> bool {
        self.authorizer.as_ref().is_some_and(|authorizer| authorizer.reserves())
    }

    /// Whether the authorizer needs a request head for each entry of a batch.
    pub(crate) fn needs_entry_heads(&self) -> bool {
        self.authorizer.as_ref().is_some_and(|authorizer| authorizer.needs_entry_heads())
    }

    /// Filters the names that the caller may see.
    pub(crate) async fn visible(
        &self,
        names: Vec<StreamName>,
        request: &Parts,
    ) -> Result<Vec<StreamName>, Problem> {
        if self.authorizer.is_none() {
            return Ok(names);
        }
        let filter = Self { is_filter: true, ..self.clone() };
        let mut visible = Vec::with_capacity(names.len());
        for name in names {
            match filter.authorize(Action::List, Resource::Stream(&name), request).await {
                Ok(()) => visible.push(name),
                Err(error @ (Denied::Unavailable | Denied::TooMany { .. })) => {
                    return Err(error.into());
                }
                Err(_) => {}
            }
        }
        Ok(visible)
    }

    /// Authorizes all streams that a subscription with this configuration reads or writes.
    pub(crate) async fn check_config(
        &self,
        config: &SubscriptionConfig,
        request: &Parts,
    ) -> Result<(), Problem> {
        if self.authorizer.is_none() {
            return Ok(());
        }
        if let Some(pattern) = &config.pattern {
            let literal = pattern.literal_prefix();
            if pattern.matches(&literal)
                && let Ok(name) = StreamName::new(&literal)
            {
                self.authorize(Action::Subscribe, Resource::Stream(&name), request).await?;
            }
            // A wildcard always replaces a whole segment.
            if literal != pattern.as_str() {
                let slash = if literal.is_empty() { "" } else { "/" };
                let prefix = format!("{literal}{slash}");
                let resource = Resource::Streams { prefix: &prefix };
                self.authorize(Action::Subscribe, resource, request).await?;
            }
        }
        self.check_links(config.streams.iter().collect(), request).await?;
        if let Some(wake_stream) = config.wake_stream() {
            self.authorize(Action::Append, Resource::Stream(wake_stream), request).await?;
        }
        Ok(())
    }

    /// Authorizes streams that are linked to a subscription.
    pub(crate) async fn check_links(
        &self,
        streams: Vec<&StreamName>,
        request: &Parts,
    ) -> Result<(), Problem> {
        if self.authorizer.is_some() {
            for stream in streams {
                self.authorize(Action::Subscribe, Resource::Stream(stream), request).await?;
            }
        }
        Ok(())
    }

    /// Authorizes an existing subscription.
    pub(crate) async fn check_subscription(
        &self,
        subscription: &Description,
        request: &Parts,
    ) -> Result<(), Problem> {
        let links = subscription.links.iter().map(|link| &link.path).collect();
        self.check_existing(Some(&subscription.config), links, request).await
    }

    /// Authorizes parts of an existing subscription.
    pub(crate) async fn check_existing(
        &self,
        config: Option<&SubscriptionConfig>,
        links: Vec<&StreamName>,
        request: &Parts,
    ) -> Result<(), Problem> {
        let checked = async {
            if let Some(config) = config {
                self.check_config(config, request).await?;
            }
            self.check_links(links, request).await
        };
        checked.await.map_err(|problem| match problem.status() {
            // The reason would reveal a stream of the subscription.
            StatusCode::FORBIDDEN => Denied::Forbidden.into(),
            _ => problem,
        })
    }

    /// Whether the caller may read an existing subscription, so that a listing has it.
    pub(crate) async fn sees(
        &self,
        subscription: &Description,
        request: &Parts,
    ) -> Result<bool, Problem> {
        let filter = Self { is_filter: true, ..self.clone() };
        match filter.check_subscription(subscription, request).await {
            Ok(()) => Ok(true),
            Err(problem) => match problem.status() {
                StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => Err(problem),
                _ => Ok(false),
            },
        }
    }

    /// Whether there is an authorizer.
    pub(crate) fn is_checked(&self) -> bool {
        self.authorizer.is_some()
    }
}

/// 401 for a request that has outlasted its credential.
pub(crate) fn lapsed() -> Problem {
    let detail = "the credential has expired or was revoked during the request; nothing was done";
    Denied::InvalidCredential { detail: detail.into() }.into()
}
