//! The exact reasons to refuse a token.

use crate::Rejected;

/// The reason why a token is refused. Only [`Self::Claim`] may be shown to the sender, because only
/// then has the sender proved that the issuer made the token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenFault {
    /// The token is malformed, or its signature is wrong.
    Rejected(Rejected),
    /// The header names this algorithm, which is not supported.
    Algorithm(String),
    /// The key set does not have the key that signed the token. A newer set may have it.
    UnknownKey,
    /// The signature is valid, but a claim is wrong.
    Claim(ClaimFault),
}

/// A wrong claim, with the values that the token has. The messages are for its sender.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClaimFault {
    /// A claim is missing, or has the wrong type.
    #[error("the token's claim `{0}` is missing or malformed")]
    Malformed(&'static str),
    /// `iss` is another issuer.
    #[error("the token's claim `iss` names another issuer than this server accepts")]
    Issuer(String),
    /// `aud` names only other recipients.
    #[error("the token's claim `aud` does not name this server's audience")]
    Audience(Vec<String>),
    /// `aud` is missing, and these values of `azp` and `client_id` do not count.
    #[error("the token has no claim `aud`")]
    NoAudience(Vec<String>),
    /// `aud` is missing, and `azp` and `client_id` name only other recipients.
    #[error(
        "the token has no claim `aud`, and neither `azp` nor `client_id` names this server's audience"
    )]
    Client(Vec<String>),
    /// `exp` has passed.
    #[error("the token has expired, according to its claim `exp`")]
    Expired,
    /// `nbf` is in the future.
    #[error("the token is not valid yet, according to its claim `nbf`")]
    NotYet,
}

impl TokenFault {
    /// The class of the fault, for metrics.
    pub fn rejected(&self) -> Rejected {
        match self {
            Self::Rejected(rejected) => *rejected,
            Self::Algorithm(_) => Rejected::Malformed,
            Self::UnknownKey => Rejected::Unknown,
            Self::Claim(ClaimFault::Malformed(_) | ClaimFault::NoAudience(_)) => {
                Rejected::Malformed
            }
            Self::Claim(
                ClaimFault::Issuer(_) | ClaimFault::Audience(_) | ClaimFault::Client(_),
            ) => Rejected::NotForUs,
            Self::Claim(ClaimFault::Expired) => Rejected::Expired,
            Self::Claim(ClaimFault::NotYet) => Rejected::NotYet,
        }
    }
}

impl From<Rejected> for TokenFault {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}
