//! The principal of a request, and the reasons to reject a credential.

use streamkeeper_protocol::Timestamp;

use crate::{Grants, Permission};

/// The identity that sends a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// Identifier for logs and rate limits. Not secret.
    pub id: String,
    /// The grants of the principal. Names in them do not include the tenant prefix.
    pub grants: Grants,
    /// Tenant prefix, which the server adds to every name that the principal uses.
    pub tenant: String,
    /// Expiry time of the credential.
    pub expires_at: Option<Timestamp>,
}

impl Principal {
    /// A principal without a credential.
    pub fn anonymous(grants: Grants) -> Self {
        Self { id: "anonymous".to_owned(), grants, tenant: String::new(), expires_at: None }
    }

    /// Whether an action is allowed on a stream. `name` is the full name, including the tenant.
    pub fn may(&self, action: Permission, name: &str) -> bool {
        name.strip_prefix(self.tenant.as_str()).is_some_and(|name| self.grants.allow(action, name))
    }

    /// Whether an action is allowed on every stream whose full name starts with `prefix`.
    pub fn may_all(&self, action: Permission, prefix: &str) -> bool {
        let prefix = prefix.strip_prefix(self.tenant.as_str());
        prefix.is_some_and(|prefix| self.grants.cover(action, prefix))
    }

    /// Whether an action is allowed on at least one stream whose full name starts with `prefix`.
    pub fn may_some(&self, action: Permission, prefix: &str) -> bool {
        match prefix.strip_prefix(self.tenant.as_str()) {
            Some(prefix) => self.grants.meet(action, prefix),
            None => self.tenant.starts_with(prefix) && self.grants.have(action),
        }
    }
}

/// Reason why a credential is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Rejected {
    /// The text does not have the form of a credential.
    #[error("malformed")]
    Malformed,
    /// No key has this credential.
    #[error("unknown")]
    Unknown,
    /// The secret or the signature is wrong.
    #[error("mismatch")]
    Mismatch,
    /// The credential has expired.
    #[error("expired")]
    Expired,
    /// The credential is not valid yet.
    #[error("not_yet")]
    NotYet,
    /// The credential was revoked.
    #[error("revoked")]
    Revoked,
    /// The credential has another issuer or audience.
    #[error("not_for_us")]
    NotForUs,
    /// The credential must not be used for this request.
    #[error("misused")]
    Misused,
    /// The key's tenant does not end with a slash, so it would include other tenants.
    #[error("tenant")]
    Tenant,
}

impl Rejected {
    /// The reason as a label for metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::Unknown => "unknown",
            Self::Mismatch => "mismatch",
            Self::Expired => "expired",
            Self::NotYet => "not_yet",
            Self::Revoked => "revoked",
            Self::NotForUs => "not_for_us",
            Self::Misused => "misused",
            Self::Tenant => "tenant",
        }
    }
}
