//! The errors of the operations on subscriptions.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{
    AckRejection, Backlog, ClaimRejection, InvalidAck, InvalidRequest, MAX_LINKED_STREAMS,
    MAX_NAMED_STREAMS, SeekRejection, WorkRejection,
};

#[cfg(doc)]
use super::Subscriptions;
use crate::Unavailable;
use crate::error::tells_of_retries;
use crate::subscription::message::{Denial, Refusal, TooManyStreams};

/// Error of [`Subscriptions::create`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CreateSubscriptionError {
    /// A subscription with this id and a different configuration exists.
    #[error("the subscription exists with a different configuration")]
    Conflict,
    /// It would skip the data of more than [`MAX_LINKED_STREAMS`].
    #[error(
        "a new subscription skips the data of at most {MAX_LINKED_STREAMS} streams; split the \
         pattern, or begin with that data by setting `from` to \"-1\""
    )]
    TooManyStreams,
    /// It was requested only for empty streams, but its streams have data.
    #[error(
        "the subscription was not created, because its streams already contain data; set `from` \
         to \"-1\" to process that data, or to \"now\" to skip it"
    )]
    HasData,
    /// Webhooks are not enabled in this system.
    #[error("webhook subscriptions are not enabled on this server")]
    WebhooksDisabled,
    /// The webhook's URL is not allowed; the text gives the reason.
    #[error("the webhook URL is rejected: {0}")]
    UrlRejected(String),
    /// The subscription is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Error of reading, changing or deleting a subscription.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// The subscription does not exist.
    #[error("the subscription does not exist")]
    NotFound,
    /// The subscription is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Error of [`Subscriptions::add_streams`]. No stream was linked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddStreamsError {
    /// The subscription does not exist.
    #[error("the subscription does not exist")]
    NotFound,
    /// The subscription would name more than [`MAX_NAMED_STREAMS`].
    #[error("a subscription names at most {MAX_NAMED_STREAMS} streams; a pattern links more")]
    TooManyStreams,
    /// The subscription is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Error of [`Subscriptions::claim`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClaimError {
    /// The subscription does not exist.
    #[error("the subscription does not exist")]
    NotFound,
    /// The protocol does not allow the claim.
    #[error(transparent)]
    Rejected(#[from] ClaimRejection),
    /// The subscription is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Error of [`Subscriptions::work`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WorkError {
    /// The subscription does not exist.
    #[error("the subscription does not exist")]
    NotFound,
    /// A member of the request exceeds its limits.
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    /// The subscription rejects the request.
    #[error(transparent)]
    Rejected(#[from] WorkRejection),
    /// The subscription is unavailable. The request can be repeated safely.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Error of [`Subscriptions::seek`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SeekError {
    /// The subscription does not exist.
    #[error("the subscription does not exist")]
    NotFound,
    /// The subscription rejects the request.
    #[error(transparent)]
    Rejected(#[from] SeekRejection),
    /// The subscription is unavailable. Repeating the same request never skips further data.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Error of [`Subscriptions::delete_if_idle`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeleteSubscriptionError {
    /// The subscription has this pending work, and remains.
    #[error(
        "the subscription was not deleted, because it has pending work (streams: {}, bytes: {})",
        .0.streams,
        .0.bytes
    )]
    Pending(Backlog),
    /// The subscription has this number of living workers, and remains.
    #[error(
        "the subscription was not deleted, because it has living workers ({0}); stop them first, \
         because a worker that is restarted would create it again, and could repeat all its work"
    )]
    Workers(usize),
    /// The subscription is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Error of an ack, a callback or a release. No cursor has moved.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AckError {
    /// The subscription does not exist.
    #[error("the subscription does not exist")]
    NotFound,
    /// A callback for a pull-wake subscription, or an ack or release for a webhook subscription.
    #[error("the subscription uses another type of delivery")]
    WrongDelivery,
    /// The token was not issued for this subscription and purpose.
    #[error("the token is not valid for this subscription")]
    TokenInvalid,
    /// The token has expired.
    #[error("the token has expired")]
    TokenExpired,
    /// The wake has ended.
    #[error("the wake has ended, and its token is fenced")]
    Fenced,
    /// The cursor cannot move to this offset.
    #[error("`{stream}`: {reason}")]
    InvalidOffset {
        /// The stream.
        stream: StreamName,
        /// The reason.
        reason: InvalidAck,
    },
    /// The subscription is unavailable. If the outcome is unknown, the request may have taken
    /// effect. A retry shows this: the wake is then fenced, or the cursor has moved.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

tells_of_retries! {
    CreateSubscriptionError: true,
    SubscriptionError: true,
    AddStreamsError: true,
    ClaimError: true,
    WorkError: true,
    SeekError: true,
    DeleteSubscriptionError: true,
    AckError: true,
}

impl From<Refusal<std::convert::Infallible>> for SubscriptionError {
    fn from(refusal: Refusal<std::convert::Infallible>) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound,
            Refusal::Unavailable(why) => Self::Unavailable(why),
            Refusal::Rejected(never) => match never {},
        }
    }
}

impl From<Refusal<TooManyStreams>> for AddStreamsError {
    fn from(refusal: Refusal<TooManyStreams>) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound,
            Refusal::Unavailable(why) => Self::Unavailable(why),
            Refusal::Rejected(TooManyStreams) => Self::TooManyStreams,
        }
    }
}

impl From<Refusal<ClaimRejection>> for ClaimError {
    fn from(refusal: Refusal<ClaimRejection>) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound,
            Refusal::Unavailable(why) => Self::Unavailable(why),
            Refusal::Rejected(rejection) => Self::Rejected(rejection),
        }
    }
}

impl From<Refusal<WorkRejection>> for WorkError {
    fn from(refusal: Refusal<WorkRejection>) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound,
            Refusal::Unavailable(why) => Self::Unavailable(why),
            Refusal::Rejected(rejection) => Self::Rejected(rejection),
        }
    }
}

impl From<Refusal<SeekRejection>> for SeekError {
    fn from(refusal: Refusal<SeekRejection>) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound,
            Refusal::Unavailable(why) => Self::Unavailable(why),
            Refusal::Rejected(rejection) => Self::Rejected(rejection),
        }
    }
}

impl From<SubscriptionError> for WorkError {
    fn from(error: SubscriptionError) -> Self {
        match error {
            SubscriptionError::NotFound => Self::NotFound,
            SubscriptionError::Unavailable(why) => Self::Unavailable(why),
        }
    }
}

impl From<Refusal<Denial>> for AckError {
    fn from(refusal: Refusal<Denial>) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound,
            Refusal::Unavailable(why) => Self::Unavailable(why),
            Refusal::Rejected(Denial::WrongDelivery) => Self::WrongDelivery,
            Refusal::Rejected(Denial::TokenInvalid) => Self::TokenInvalid,
            Refusal::Rejected(Denial::Rejected(AckRejection::Fenced)) => Self::Fenced,
            Refusal::Rejected(Denial::Rejected(AckRejection::InvalidOffset { stream, reason })) => {
                Self::InvalidOffset { stream, reason }
            }
        }
    }
}
