//! Authentication and authorization: finds the principal of a request and checks its grants.

mod credential;
mod decide;
mod keys;
mod quota;
mod rate;
mod sender;
mod signed;
mod token_cache;
mod tokens;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use http::Method;
use http::request::Parts;
use parking_lot::RwLock;
use streamkeeper::{Clock, StreamName, Streamkeeper, SystemClock};
use streamkeeper_auth::jwt::{self, TokenFault};
use streamkeeper_auth::signed_url::SignedUrl;
use streamkeeper_auth::{Permission, Principal, Rejected};
use streamkeeper_http::{Access, Action, Authorizer, Caller, Denied, Reservation, Resource};
use streamkeeper_storage::Storage;

use self::credential::Credential;
pub(crate) use self::credential::{COOKIE_NAME, OPERATOR_COOKIE_NAME};
pub(crate) use self::keys::Keys;
use self::quota::CurrentQuotas;
use self::rate::RateLimit;
pub(crate) use self::rate::network;
use self::sender::{Proof, Sender};
use self::token_cache::TokenCache;
use self::tokens::{NoPrincipal, Tokens};
use crate::config::reload_report::ReloadReport;
use crate::config::{LimitConfig, ServerConfig, StorageKind};
use crate::error::AuthError;
use crate::peer::{ClientCertificate, Peer};

/// Prefix of API keys.
const KEY_MARK: &str = "sk_";

/// The refusal of a token that would be allowed with `--jwt-token-grants`.
const IGNORED_GRANT: &str = "the credential lacks a grant for this request: the grants inside a \
    token count only if the server has --jwt-token-grants";

/// Authenticates and authorizes the requests of a server. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Gatekeeper {
    inner: Arc<Inner>,
}

struct Inner {
    keys: Option<Keys>,
    tokens: Option<Tokens>,
    token_cache: Arc<TokenCache>,
    /// The limit for requests. It can change while the server runs.
    rate: RwLock<Option<Arc<RateLimit>>>,
    /// The limit for appended bytes. It can change while the server runs.
    byte_rate: RwLock<Option<Arc<RateLimit>>>,
    /// Whether a rate limit is set, so that client addresses are needed.
    is_limiting: Arc<AtomicBool>,
    quotas: Arc<CurrentQuotas>,
    /// Whether access depends on credentials or grants.
    restricts_access: bool,
    anonymous: Arc<Principal>,
    conceal: bool,
    /// Whether a URL that is signed for a stream or its web page is valid for both.
    links_pages: bool,
    clock: Arc<dyn Clock>,
}

impl Gatekeeper {
    /// Creates the gatekeeper for a configuration.
    pub(crate) fn open(config: &ServerConfig) -> Result<Self, AuthError> {
        let ServerConfig { auth, limits, routes, .. } = config;
        let rate = request_rate(limits);
        let byte_rate = byte_rate(limits);
        let quotas = Arc::<CurrentQuotas>::default();
        quotas.set(&limits.quota);
        let token_cache = Arc::new(TokenCache::new());
        let is_shared = config.storage.storage == StorageKind::JetStream;
        let keys = auth.keys.as_ref().map(|path| Keys::open(path, is_shared, token_cache.clone()));
        let keys = keys.transpose()?;
        let tokens = Tokens::open(&auth.jwt, token_cache.clone())?;
        let anonymous = Arc::new(Principal::anonymous(auth.anonymous_grants()));
        let conceal = auth.conceal;
        let clock = Arc::new(SystemClock);
        let is_limiting = Arc::new(AtomicBool::new(rate.is_some() || byte_rate.is_some()));
        let rate = RwLock::new(rate);
        let byte_rate = RwLock::new(byte_rate);
        Ok(Self {
            inner: Arc::new(Inner {
                keys,
                tokens,
                token_cache,
                rate,
                byte_rate,
                is_limiting,
                quotas,
                restricts_access: auth.restricts_access(),
                anonymous,
                conceal,
                links_pages: signed::has_page_paths(&routes.base_path),
                clock,
            }),
        })
    }

    /// Whether it restricts access, rates or usage. Otherwise requests need not pass it.
    pub(crate) fn is_needed(&self) -> bool {
        let Inner { restricts_access, is_limiting, quotas, .. } = &*self.inner;
        *restricts_access || is_limiting.load(Ordering::Relaxed) || quotas.is_limiting()
    }

    /// Whether the server accepts tokens, but has no key to verify them.
    pub(crate) fn lacks_token_keys(&self) -> bool {
        self.inner.tokens.as_ref().is_some_and(|tokens| !tokens.has_keys())
    }

    pub(crate) fn keys(&self) -> Option<&Keys> {
        self.inner.keys.as_ref()
    }

    pub(crate) fn quotas(&self) -> &Arc<CurrentQuotas> {
        &self.inner.quotas
    }

    /// Reloads its files: all of them, or only those that have changed. If a file is invalid, the
    /// previous content stays in effect.
    pub(crate) async fn refresh(&self, all: bool, report: &mut ReloadReport) {
        if let Some(keys) = &self.inner.keys {
            report.note("keys", keys.refresh(all).await);
        }
        if let Some(tokens) = &self.inner.tokens {
            report.note("jwks", tokens.refresh(all).await);
        }
        for rate in [&self.inner.rate, &self.inner.byte_rate] {
            let rate = rate.read().clone();
            if let Some(rate) = rate {
                rate.forget_idle();
            }
        }
    }

    /// Changes the rate limit for requests. Resets all counters.
    pub(crate) fn set_request_rate(&self, limits: &LimitConfig) {
        *self.inner.rate.write() = request_rate(limits);
        self.inner.note_rates();
    }

    /// Changes the rate limit for appended bytes. Resets all counters.
    pub(crate) fn set_append_rate(&self, limits: &LimitConfig) {
        *self.inner.byte_rate.write() = byte_rate(limits);
        self.inner.note_rates();
    }

    /// Whether requests currently need the client address.
    pub(crate) fn counts_peers(&self) -> Arc<AtomicBool> {
        self.inner.is_limiting.clone()
    }

    /// Sets the storage and the subscriptions that quotas count.
    pub(crate) fn count_in(&self, storage: &Arc<dyn Storage>, keeper: &Streamkeeper) {
        self.inner.quotas.get().count_in(storage.clone(), keeper.clone());
    }

    /// Admits an operator and returns its id and its caller. An operator needs the grant `admin:*`,
    /// because the admin pages show all streams. Rate limits do not apply. Denials are not
    /// concealed, because they reveal no stream.
    pub(crate) async fn admit_operator(
        &self,
        request: &Parts,
    ) -> Result<(Option<String>, Caller), Denied> {
        let sender = self.inner.sender(request, OPERATOR_COOKIE_NAME).await;
        let is_operator = |principal: &Principal| principal.may_all(Permission::Admin, "");
        let detail = match self.inner.decide(Some(&*sender), is_operator) {
            Ok(()) if sender.is_signed() && signed::depends_on_body(request) => signed::BODY,
            Ok(()) => return Ok((sender.principal().map(str::to_owned), sender.caller())),
            Err(Denied::Forbidden) if self.inner.has_ignored_grant(&sender, is_operator) => {
                IGNORED_GRANT
            }
            Err(Denied::Forbidden) => "the credential lacks the grant `admin:*`",
            Err(denied) => {
                if matches!(denied, Denied::Unauthenticated { .. }) {
                    failed("missing");
                }
                return Err(denied);
            }
        };
        failed("forbidden");
        let principal = sender.principal();
        let path = request.uri.path();
        tracing::info!(principal, path, "operator access denied");
        Err(Denied::Insufficient { detail: detail.into() })
    }

    /// Whether an operator who was admitted to a page is also admitted with the page's forms.
    pub(crate) fn admits_operator_forms(&self, page: &Parts) -> bool {
        !credential::only_reads(page, OPERATOR_COOKIE_NAME)
            || self.inner.anonymous.may_all(Permission::Admin, "")
    }

    /// Whether a visitor who has a permission on a page also has it with the page's forms.
    pub(crate) fn admits_form(&self, page: &Parts, needed: Permission, name: &StreamName) -> bool {
        !credential::only_reads(page, COOKIE_NAME)
            || self.inner.anonymous.may(needed, name.as_str())
    }

    /// Whether the credential of an open request has expired or was revoked.
    pub(crate) fn has_ended(&self, caller: &Caller) -> bool {
        caller.expires_at.is_some_and(|end| end <= self.inner.clock.now())
            || self.is_revoked(caller)
    }

    /// Refreshes the keys of the issuer and counts the usage for quotas. Never returns.
    pub(crate) async fn run(&self) {
        let tokens = async {
            match &self.inner.tokens {
                Some(tokens) => tokens.run().await,
                None => std::future::pending().await,
            }
        };
        tokio::join!(tokens, self.inner.quotas.run());
    }
}

impl Inner {
    fn note_rates(&self) {
        let is_limiting = self.rate.read().is_some() || self.byte_rate.read().is_some();
        self.is_limiting.store(is_limiting, Ordering::Relaxed);
    }

    fn rate(&self) -> Option<Arc<RateLimit>> {
        self.is_limiting.load(Ordering::Relaxed).then(|| self.rate.read().clone())?
    }

    fn byte_rate(&self) -> Option<Arc<RateLimit>> {
        self.is_limiting.load(Ordering::Relaxed).then(|| self.byte_rate.read().clone())?
    }

    /// Checks the grants of the sender, or those of anonymous clients. The caller counts
    /// `Forbidden` and `Unauthenticated` results.
    fn decide(
        &self,
        sender: Option<&Sender>,
        allows: impl Fn(&Principal) -> bool,
    ) -> Result<(), Denied> {
        let principal = match sender {
            Some(Sender::Known { principal, .. }) => principal,
            Some(Sender::Rejected(fault)) => return Err(self.refusal(fault)),
            Some(Sender::Unavailable) => return Err(Denied::Unavailable),
            Some(Sender::Anonymous) | None if allows(&self.anonymous) => return Ok(()),
            Some(Sender::Anonymous) | None => return Err(Denied::unauthenticated("Bearer")),
        };
        if allows(principal) || allows(&self.anonymous) { Ok(()) } else { Err(Denied::Forbidden) }
    }

    /// Whether a denied sender would be allowed by the grants inside its token.
    fn has_ignored_grant(&self, sender: &Sender, allows: impl Fn(&Principal) -> bool) -> bool {
        let Sender::Known { proof: Proof::Token(token), .. } = sender else { return false };
        let grants = jwt::own_grants(&String::from_utf8_lossy(token));
        allows(&Principal::anonymous(grants))
    }

    /// Counts and logs an invalid credential, and returns what its sender may learn.
    fn refusal(&self, fault: &TokenFault) -> Denied {
        let reason = fault.rejected().as_str();
        failed(reason);
        tracing::debug!(reason, "credential rejected");
        if let Some(tokens) = &self.tokens {
            tokens.report(fault);
        }
        let detail = match fault {
            TokenFault::Claim(claim) => claim.to_string().into(),
            TokenFault::Rejected(Rejected::Tenant) => {
                "the key's tenant does not end with `/`, so it would include other tenants: create \
                 a new key, with a tenant such as `acme/`"
                    .into()
            }
            _ => "the credential is malformed, unknown, revoked or expired".into(),
        };
        Denied::InvalidCredential { detail }
    }

    async fn sender(&self, request: &Parts, cookie_name: &str) -> Arc<Sender> {
        // A credential is then meant for a proxy in front of the server.
        if self.keys.is_none() && self.tokens.is_none() {
            return Arc::new(Sender::Anonymous);
        }
        let proof = match Credential::of(request, cookie_name) {
            Ok(Some(Credential::Token(token))) => return self.sender_of_token(token).await,
            Ok(Some(Credential::Url(_))) => Proof::of_url(&request.method, &request.uri),
            Ok(None) => match request.extensions.get::<ClientCertificate>() {
                Some(ClientCertificate(names)) => Proof::Certificate(names.clone()),
                None => return Arc::new(Sender::Anonymous),
            },
            Err(rejected) => return Arc::new(Sender::Rejected(rejected.into())),
        };
        if self.keys.as_ref().is_some_and(Keys::lacks_revocations) {
            return Arc::new(Sender::Unavailable);
        }
        let keys_before = self.token_cache.keys();
        Arc::new(match self.verify(&proof) {
            Ok(Some(principal)) => Sender::known(principal, proof, keys_before),
            Ok(None) => Sender::Anonymous,
            Err(rejected) => Sender::Rejected(rejected.into()),
        })
    }

    async fn sender_of_token(&self, token: &str) -> Arc<Sender> {
        if let Some(sender) = self.token_cache.get(token.as_bytes(), &*self.clock) {
            return sender;
        }
        let now = self.clock.now();
        let keys_before = self.token_cache.keys();
        // The prefix distinguishes API keys, even malformed ones, from tokens of an issuer.
        let verified = match (token.starts_with(KEY_MARK), &self.keys, &self.tokens) {
            (true, Some(keys), _) if keys.lacks_revocations() => Err(NoPrincipal::Unavailable),
            (true, Some(keys), _) => keys.table().verify(token, now).map_err(Into::into),
            (true, None, _) => Err(Rejected::Unknown.into()),
            (false, _, Some(tokens)) => tokens.verify(token, now).await,
            (false, _, None) => Err(Rejected::Malformed.into()),
        };
        match verified {
            Ok(principal) => self.token_cache.insert(token.as_bytes(), principal, keys_before),
            Err(NoPrincipal::Unavailable) => Arc::new(Sender::Unavailable),
            Err(NoPrincipal::Rejected(fault)) => Arc::new(Sender::Rejected(fault)),
        }
    }

    /// Verifies a credential with the current keys. `None` for a certificate with unknown names.
    fn verify(&self, proof: &Proof) -> Result<Option<Arc<Principal>>, Rejected> {
        let keys = self.keys.as_ref().map(Keys::table);
        let now = self.clock.now();
        match proof {
            Proof::Certificate(names) => {
                keys.map_or(Ok(None), |keys| keys.of_certificate(names, now))
            }
            Proof::Url(method, path, query) => {
                let (url, keys) = SignedUrl::find(query)?.zip(keys).ok_or(Rejected::Unknown)?;
                let verify = |path: &str| keys.verify_url(&url, method.as_str(), path, query, now);
                let verified = match verify(path) {
                    Err(Rejected::Mismatch) if self.links_pages && method == Method::GET => {
                        verify(&signed::twin(path).ok_or(Rejected::Mismatch)?)
                    }
                    verified => verified,
                };
                verified.map(Some)
            }
            Proof::Token(token) => {
                let token = String::from_utf8_lossy(token);
                match &self.tokens {
                    Some(tokens) if !token.starts_with(KEY_MARK) => {
                        tokens.verify_now(&token, now).map(Some).map_err(|_| Rejected::Unknown)
                    }
                    _ => keys.ok_or(Rejected::Unknown)?.verify(&token, now).map(Some),
                }
            }
        }
    }
}

#[async_trait]
impl Authorizer for Gatekeeper {
    async fn authenticate(&self, request: &Parts) -> Result<Caller, Denied> {
        let caller = self.inner.sender(request, COOKIE_NAME).await.caller();
        self.admit_entry(&caller, request).map(|()| caller)
    }

    /// Recognizes senders by tokens that were verified earlier.
    fn recognize(&self, request: &Parts) -> Option<Caller> {
        let token = credential::plain_token(request)?;
        let sender = self.inner.token_cache.get(token, &*self.inner.clock)?;
        match self.inner.rate() {
            // Over the rate limit: fall back to `authenticate`, which returns the error.
            Some(rate) if rate.check(sender.principal(), None).is_err() => None,
            _ => Some(sender.caller()),
        }
    }

    /// Checks only the sender's own grants. Everything else is decided by `authorize`, which also
    /// considers anonymous grants.
    fn allows(&self, access: Access<'_>) -> bool {
        let Some(sender @ Sender::Known { principal, .. }) = access.caller.identity() else {
            return false;
        };
        !sender.is_signed() && decide::allows(principal, &access)
    }

    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
        // The public keys of webhooks need no permission. The subscription verifies the token of a
        // worker.
        if matches!(access.action, Action::ReadKeys | Action::Acknowledge) {
            return Ok(());
        }
        let sender = access.caller.identity::<Sender>();
        let uncovered =
            sender.filter(|one| one.is_signed()).and_then(|_| signed::uncovered(&access));
        let allows = |principal: &Principal| decide::allows(principal, &access);
        let decided = match uncovered {
            Some(_) => Err(Denied::Forbidden),
            None => self.inner.decide(sender, allows),
        };
        // A listing omits hidden entries, which is not a failed request.
        if matches!(decided, Err(Denied::Unauthenticated { .. })) && !access.is_filter {
            failed("missing");
        }
        if decided != Err(Denied::Forbidden) {
            return decided;
        }
        if !access.is_filter {
            failed("forbidden");
            let principal = sender.and_then(Sender::principal);
            let action = access.action;
            let path = access.request.uri.path();
            // The path of an entry is that of its batch.
            let stream = match access.resource {
                Resource::Stream(name) => Some(name.as_str()),
                _ => None,
            };
            tracing::info!(principal, ?action, path, stream, "access denied");
        }
        let detail = match sender {
            _ if self.inner.conceal => return Err(Denied::Hidden),
            Some(sender) if !access.is_filter && self.inner.has_ignored_grant(sender, allows) => {
                Some(IGNORED_GRANT.to_owned())
            }
            Some(Sender::Known { principal, .. }) if !access.is_filter => {
                uncovered.or_else(|| decide::lack(principal, &access))
            }
            _ => None,
        };
        Err(detail.map_or(Denied::Forbidden, |text| Denied::Insufficient { detail: text.into() }))
    }

    fn is_revoked(&self, caller: &Caller) -> bool {
        let Inner { token_cache, .. } = &*self.inner;
        let sender = caller.identity::<Sender>();
        sender
            .is_some_and(|one| one.is_revoked(token_cache.keys(), |proof| self.inner.verify(proof)))
    }

    fn has_name_prefixes(&self) -> bool {
        self.inner.keys.as_ref().is_some_and(|keys| keys.table().has_tenants())
    }

    fn admit_body(&self, access: Access<'_>, bytes: usize) -> Result<(), Denied> {
        if let Some(rate) = self.inner.byte_rate() {
            let principal = access.caller.identity::<Sender>().and_then(Sender::principal);
            let peer = access.request.extensions.get::<Peer>().map(|peer| peer.0);
            rate.check_bytes(principal, peer, bytes)?;
        }
        Ok(())
    }

    fn admit_entry(&self, caller: &Caller, request: &Parts) -> Result<(), Denied> {
        let Some(rate) = self.inner.rate() else { return Ok(()) };
        let principal = caller.identity::<Sender>().and_then(Sender::principal);
        rate.check(principal, request.extensions.get::<Peer>().map(|peer| peer.0))
    }

    async fn reserve(&self, access: Access<'_>, bytes: usize) -> Result<Reservation, Denied> {
        if !self.reserves() {
            return Ok(None);
        }
        self.inner.quotas.get().reserve(access, bytes).await
    }

    fn reserves(&self) -> bool {
        self.inner.quotas.is_limiting()
    }

    /// Only signed URLs are checked against the head, and they cannot send a batch.
    fn needs_entry_heads(&self) -> bool {
        false
    }

    fn is_public(&self, stream: &StreamName) -> bool {
        self.inner.anonymous.may(Permission::Read, stream.as_str())
    }
}

fn request_rate(limits: &LimitConfig) -> Option<Arc<RateLimit>> {
    limits.max_request_rate.and_then(RateLimit::requests).map(Arc::new)
}

fn byte_rate(limits: &LimitConfig) -> Option<Arc<RateLimit>> {
    let rate = limits.max_append_rate;
    rate.and_then(|rate| RateLimit::bytes(rate, limits.max_body)).map(Arc::new)
}

fn failed(reason: &'static str) {
    metrics::counter!("streamkeeper_auth_failures_total", "reason" => reason).increment(1);
}
