//! Authorization: the interface between the service and a server with authentication.

use std::any::Any;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::header::HeaderValue;
use http::request::Parts;
use streamkeeper::{Producer, StreamName, Timestamp};

/// Decides whether a request is allowed. Pass it to
/// [`StreamService::authorized`](crate::StreamService::authorized), or narrow another kind of
/// access with [`StreamService::authorizer`](crate::StreamService::authorizer).
///
/// [`authenticate`](Self::authenticate) is called once for each request on every route.
/// [`authorize`](Self::authorize) is called at least once after it, before the body is read. Later
/// calls check what is only known later: the source of a fork, each name of a listing, and the
/// streams of a subscription. Neither is called for CORS preflights (`OPTIONS`), which carry no
/// credentials.
///
/// An authorizer that caches verified credentials can implement [`recognize`](Self::recognize) and
/// [`allows`](Self::allows). Most requests then avoid both async calls.
///
/// ```
/// use async_trait::async_trait;
/// use streamkeeper_http::{Access, Authorizer, Denied};
///
/// /// Lets everybody read, and writers who know a secret do the rest.
/// struct Secret(&'static str);
///
/// #[async_trait]
/// impl Authorizer for Secret {
///     async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
///         let header = access.request.headers.get("authorization");
///         match header.is_some_and(|value| value.as_bytes() == self.0.as_bytes()) {
///             _ if access.action.is_read() => Ok(()),
///             true => Ok(()),
///             false => Err(Denied::unauthenticated("Bearer")),
///         }
///     }
/// }
/// ```
#[async_trait]
pub trait Authorizer: Send + Sync + 'static {
    /// Identifies the sender of a request. For a live batch, it is called again for each line, with
    /// the head of that request. Default: an anonymous caller.
    async fn authenticate(&self, request: &Parts) -> Result<Caller, Denied> {
        let _ = request;
        Ok(Caller::default())
    }

    /// Allows an access, or returns the reason to deny it.
    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied>;

    /// Identifies the sender of a request synchronously. Must not block. If it returns `None`,
    /// which is the default, [`authenticate`](Self::authenticate) is called.
    fn recognize(&self, request: &Parts) -> Option<Caller> {
        let _ = request;
        None
    }

    /// Whether an access is certainly allowed. Must not block. If it returns `false`, which is the
    /// default, [`authorize`](Self::authorize) decides.
    fn allows(&self, access: Access<'_>) -> bool {
        let _ = access;
        false
    }

    /// Accepts or rejects the body of an allowed `PUT` or `POST` of a stream by its size. Called
    /// after the body was read. Must not block. Default: accepts every body.
    fn admit_body(&self, access: Access<'_>, bytes: usize) -> Result<(), Denied> {
        let _ = (access, bytes);
        Ok(())
    }

    /// Accepts or rejects an entry of a batch after the first, for a limit on the rate of requests.
    /// Called with the head of the batch, before the entry is authorized. Must not block. Default:
    /// accepts every entry.
    fn admit_entry(&self, caller: &Caller, request: &Parts) -> Result<(), Denied> {
        let _ = (caller, request);
        Ok(())
    }

    /// Reserves room for what an allowed request is about to store: a stream with `bytes` of
    /// messages ([`Action::Create`]), more messages ([`Action::Append`]), or a subscription
    /// ([`Action::Subscribe`]). The write may still fail. Default: there is always room.
    async fn reserve(&self, access: Access<'_>, bytes: usize) -> Result<Reservation, Denied> {
        let _ = (access, bytes);
        Ok(None)
    }

    /// Whether [`reserve`](Self::reserve) must be called. Default: `true`.
    fn reserves(&self) -> bool {
        true
    }

    /// Whether each entry of a batch needs the head of the single request that it stands for.
    /// Default: `true`.
    ///
    /// Return `false` if your decisions depend only on the caller, the action and the resource, and
    /// [`authorize`](Self::authorize) never waits. [`Access::request`] is then the head of the
    /// batch, which makes entries much cheaper.
    fn needs_entry_heads(&self) -> bool {
        true
    }

    /// Whether the credential of an open request was revoked since its caller was identified. The
    /// request then ends. Called before each piece of data, and once per
    /// [`HttpConfig::sse_lifetime`](crate::HttpConfig::sse_lifetime) while the request is idle, so
    /// it must be fast and must not block. Default: `false`.
    fn is_revoked(&self, caller: &Caller) -> bool {
        let _ = caller;
        false
    }

    /// Whether some callers have a [`Caller::name_prefix`]. A URL then names different streams for
    /// different credentials, so public pages get `Vary: Authorization, Cookie`. Default: `false`.
    fn has_name_prefixes(&self) -> bool {
        false
    }

    /// Whether everyone may read a stream. Shared caches may store its pages only if this returns
    /// `true` and [`HttpConfig::cache`](crate::HttpConfig::cache) allows it. Default: `false`.
    fn is_public(&self, stream: &StreamName) -> bool {
        let _ = stream;
        false
    }
}

/// A value of [`Authorizer::reserve`] that is dropped when the write has ended.
pub type Reservation = Option<Box<dyn Any + Send + Sync>>;

/// The sender of a request, as identified by the [`Authorizer`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Caller {
    /// Prefix for every name that the caller uses. It is empty or ends with `/`, and follows the
    /// prefix of the service ([`StreamService::per_user`](crate::StreamService::per_user)).
    pub name_prefix: String,
    /// Expiry time of the credential. Open requests end at this time.
    pub expires_at: Option<Timestamp>,
    identity: Option<Arc<dyn Any + Send + Sync>>,
    pub(crate) is_of_connection: bool,
}

impl Caller {
    /// Creates a caller with data of the authorizer, which [`Self::identity`] returns.
    pub fn known(identity: Arc<dyn Any + Send + Sync>) -> Self {
        Self { identity: Some(identity), ..Self::default() }
    }

    /// Sets [`Self::name_prefix`].
    #[must_use]
    pub fn name_prefix(self, name_prefix: String) -> Self {
        Self { name_prefix, ..self }
    }

    /// Sets [`Self::expires_at`].
    #[must_use]
    pub fn expires_at(self, expires_at: Option<Timestamp>) -> Self {
        Self { expires_at, ..self }
    }

    /// Declares whether the credential belongs to the connection, as a client certificate does.
    /// Caches cannot tell such callers apart, so they must revalidate private pages.
    #[doc(hidden)]
    #[must_use]
    pub fn of_connection(self, is_of_connection: bool) -> Self {
        Self { is_of_connection, ..self }
    }

    /// The data of the authorizer, if it has this type.
    pub fn identity<T: Any>(&self) -> Option<&T> {
        self.identity.as_ref()?.downcast_ref()
    }
}

/// An access that needs authorization.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Access<'a> {
    /// The action.
    pub action: Action,
    /// The target of the action.
    pub resource: Resource<'a>,
    /// The request without its body.
    pub request: &'a Parts,
    /// The sender of the request.
    pub caller: &'a Caller,
    /// Whether a denial fails no request, as when it only omits an entry from a listing.
    pub is_filter: bool,
    /// Whether the access follows [`Action::InspectSubscription`]. The request then only shows that
    /// a subscription uses the resource, and neither links it nor appends to it.
    pub is_inspection: bool,
    /// The producer of an append, or the one that stands for its idempotency key. Set only for
    /// [`Authorizer::reserve`].
    pub producer: Option<&'a Producer>,
}

/// An action that needs authorization.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Action {
    /// `GET` of a stream.
    Read,
    /// `HEAD` of a stream.
    Inspect,
    /// `PUT` of a stream.
    Create,
    /// Reading the source stream of a fork.
    Fork,
    /// `POST` to a stream that appends.
    Append,
    /// `POST` to a stream that only closes it.
    Close,
    /// `POST` to a stream that appends and closes it.
    AppendAndClose,
    /// `DELETE` of a stream, a trim, or an erasure. With [`Resource::Streams`]: erasing all that is
    /// deleted below a prefix.
    Delete,
    /// Erasing messages of the source of a fork, by a request for the fork.
    EraseInherited,
    /// `GET` of a folder, which lists streams. Checked for the prefix, and then for each
    /// name on the page. Denied names are omitted.
    List,
    /// Listing all streams with a prefix. Checked by HTML pages, which do not omit names.
    ListAll,
    /// `GET` of the public keys for webhook signatures.
    ReadKeys,
    /// `GET` of a subscription, of its backlog, or of the list of subscriptions. The list then has
    /// those whose streams the caller may use as for `GET` of the subscription.
    InspectSubscription,
    /// `PUT` or `DELETE` of a subscription, a change of its links, or a `seek`.
    ManageSubscription,
    /// Linking a stream, or all streams with a prefix, to a subscription.
    Subscribe,
    /// Claiming the work of a pull-wake subscription.
    Claim,
    /// The callback, ack or release of a worker. The protocol issues its bearer token and verifies
    /// it afterwards, so an authorizer that does not know such tokens should allow this action.
    Acknowledge,
    /// A request that the protocol does not define. It is rejected after this check.
    Unknown,
    /// A batch request, before its body is read. Each entry is then checked as the single request
    /// that it stands for, with the URL and the headers of that request.
    Batch,
}

impl Action {
    /// Whether the action changes nothing.
    pub fn is_read(self) -> bool {
        use Action::{InspectSubscription, List, ReadKeys};
        matches!(self, Self::Read | Self::Inspect | List | ReadKeys | InspectSubscription)
    }
}

/// The target of an action.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Resource<'a> {
    /// A stream.
    Stream(&'a StreamName),
    /// All streams whose names start with a prefix.
    Streams {
        /// The prefix; empty for all streams.
        prefix: &'a str,
    },
    /// A subscription, by its undecoded id from the path. Empty if the route has no subscription.
    Subscription(&'a str),
}

/// Reason why a request is denied.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Denied {
    /// 401: the request has no credential.
    Unauthenticated {
        /// The value of `WWW-Authenticate`, such as `Bearer`.
        challenge: HeaderValue,
    },
    /// 401: the credential is invalid, for example because it has expired.
    InvalidCredential {
        /// The explanation for the client. It must not help to guess credentials.
        detail: Cow<'static, str>,
    },
    /// 403: the client lacks the permission.
    Forbidden,
    /// 403 like [`Self::Forbidden`], with the reason.
    Insufficient {
        /// The explanation for the client, such as the permission that it lacks.
        detail: Cow<'static, str>,
    },
    /// 404: the client may not know whether the stream exists.
    Hidden,
    /// 429: the client has sent too many requests or too many bytes.
    TooMany {
        /// Time after which the client may retry.
        retry_after: Duration,
        /// The value of `RateLimit-Policy`, such as `"requests";q=100;w=1`.
        policy: HeaderValue,
    },
    /// 507: the request would exceed a quota.
    OverQuota {
        /// The explanation for the client.
        detail: Cow<'static, str>,
    },
    /// 503: authorization is temporarily unavailable.
    Unavailable,
}

impl Denied {
    /// 401 with a challenge, such as `Bearer`.
    pub fn unauthenticated(challenge: &'static str) -> Self {
        Self::Unauthenticated { challenge: HeaderValue::from_static(challenge) }
    }
}
