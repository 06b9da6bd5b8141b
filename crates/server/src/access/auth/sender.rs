//! The sender of a request, and what is needed to verify its credential again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use http::{Method, Uri};
use streamkeeper_auth::jwt::TokenFault;
use streamkeeper_auth::{Principal, Rejected};
use streamkeeper_http::Caller;

use super::token_cache::KeySet;

/// The result of authenticating a request. Does not implement `Debug`, because it may contain a
/// secret.
pub(super) enum Sender {
    /// The credential is valid.
    Known {
        principal: Arc<Principal>,
        proof: Proof,
        /// The newest [`KeySet`] with which the credential is known to be valid.
        verified: AtomicU64,
    },
    /// The request has no credential.
    Anonymous,
    /// The credential cannot be verified now: the issuer of a token with an unknown key cannot be
    /// asked, or the revocations of the cluster are unknown.
    Unavailable,
    /// The credential is invalid. It may be the token of a subscription worker, which is verified
    /// elsewhere.
    Rejected(TokenFault),
}

/// A credential that outlives the head of its request.
pub(super) enum Proof {
    Token(Box<[u8]>),
    /// A signed URL, as its path and query.
    Url(Method, Box<str>, Box<str>),
    /// The names in a client certificate.
    Certificate(Arc<[String]>),
}

impl Proof {
    pub(super) fn of_url(method: &Method, uri: &Uri) -> Self {
        // A signature for GET is also valid for HEAD.
        let method = if method == Method::HEAD { Method::GET } else { method.clone() };
        Self::Url(method, uri.path().into(), uri.query().unwrap_or_default().into())
    }
}

impl Sender {
    pub(super) fn known(principal: Arc<Principal>, proof: Proof, keys: KeySet) -> Self {
        Self::Known { principal, proof, verified: AtomicU64::new(keys.0) }
    }

    /// The id of the principal, for logs and rate limits.
    pub(super) fn principal(&self) -> Option<&str> {
        match self {
            Self::Known { principal, .. } => Some(&principal.id),
            _ => None,
        }
    }

    /// Whether the credential is a signed URL.
    pub(super) fn is_signed(&self) -> bool {
        matches!(self, Self::Known { proof: Proof::Url(..), .. })
    }

    /// The caller as the stream service sees it.
    pub(super) fn caller(self: Arc<Self>) -> Caller {
        let Self::Known { principal, proof, .. } = &*self else { return Caller::known(self) };
        let tenant = principal.tenant.clone();
        let expires_at = principal.expires_at;
        let is_certificate = matches!(proof, Proof::Certificate(_));
        Caller::known(self).name_prefix(tenant).expires_at(expires_at).of_connection(is_certificate)
    }

    /// Whether a change of the keys has made the credential invalid, or has taken a grant from it.
    /// Calls `verify` once for each change.
    pub(super) fn is_revoked(
        &self,
        keys: KeySet,
        verify: impl FnOnce(&Proof) -> Result<Option<Arc<Principal>>, Rejected>,
    ) -> bool {
        let Self::Known { principal: old, proof, verified } = self else { return false };
        if verified.load(Ordering::Relaxed) == keys.0 {
            return false;
        }
        let Ok(Some(new)) = verify(proof) else { return true };
        let keeps_grants = old.grants.iter().all(|grant| new.grants.iter().any(|one| one == grant));
        let is_valid = keeps_grants && new.tenant == old.tenant;
        // Open requests do not know a changed expiry, so it is verified each time.
        if is_valid && new.expires_at == old.expires_at {
            verified.store(keys.0, Ordering::Relaxed);
        }
        !is_valid
    }
}
