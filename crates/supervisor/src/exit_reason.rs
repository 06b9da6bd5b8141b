//! Exit reasons, and their conversion from ractor's supervision events.

use std::fmt;

use ractor::{ActorProcessingErr, SupervisionEvent};
use serde::Serialize;

/// The reason why a child ended or could not be started again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", content = "message", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ExitReason {
    /// It ended by itself (OTP's `normal`).
    Normal,
    /// It was asked to stop or drain (OTP's `shutdown` and `{shutdown, Reason}`).
    Shutdown,
    /// A kill signal ended it, without `post_stop`.
    Killed,
    /// It panicked, or an actor returned a bare text as its error: ractor reports both alike.
    Panicked(String),
    /// It returned an error.
    Failed(String),
    /// Its task was aborted from outside.
    Cancelled,
    /// It could not be started again.
    StartFailed(String),
}

impl ExitReason {
    /// Whether a transient child is restarted: after every exit but `Normal` and `Shutdown`.
    pub fn is_abnormal(&self) -> bool {
        !matches!(self, Self::Normal | Self::Shutdown)
    }

    /// Returns the variant as a stable lowercase word, for logs and metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::Shutdown => "shutdown",
            Self::Killed => "killed",
            Self::Panicked(_) => "panicked",
            Self::Failed(_) => "failed",
            Self::Cancelled => "cancelled",
            Self::StartFailed(_) => "start_failed",
        }
    }

    /// Returns the exit that `event` reports, or `None` for other events.
    pub fn from_event(event: &SupervisionEvent) -> Option<Self> {
        match event {
            SupervisionEvent::ActorTerminated(_, _, reason) => Some(match reason.as_deref() {
                None => Self::Normal,
                Some("killed") => Self::Killed,
                Some("actor_task_cancelled") => Self::Cancelled,
                // "Drained", or the reason that was passed to the stop request.
                Some(_) => Self::Shutdown,
            }),
            SupervisionEvent::ActorFailed(_, error) => Some(Self::from_error(error)),
            _ => None,
        }
    }

    /// ractor reports a panic as an error made from its message. That type is private to the
    /// standard library, and only its `Debug` form, a quoted text, tells it from other errors.
    fn from_error(error: &ActorProcessingErr) -> Self {
        let message = error.to_string();
        if format!("{error:?}") == format!("{message:?}") {
            Self::Panicked(message)
        } else {
            Self::Failed(message)
        }
    }
}

impl fmt::Display for ExitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Panicked(message) => write!(f, "panicked: {message}"),
            Self::Failed(message) => write!(f, "failed: {message}"),
            Self::StartFailed(message) => write!(f, "start failed: {message}"),
            other => f.write_str(other.kind()),
        }
    }
}

/// The kind of an exit, by which a policy can [count](crate::Incident::restarts_of_kind) restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ExitKind {
    /// The child ended by itself, or was asked to end. This is not a crash.
    Normal,
    /// It was killed, or its task was aborted.
    Killed,
    /// It panicked.
    Panicked,
    /// It returned an error, or could not be started again. For a stream, its storage has failed.
    Failed,
}

impl ExitKind {
    pub(crate) fn of(exit: &ExitReason) -> Self {
        match exit {
            ExitReason::Normal | ExitReason::Shutdown => Self::Normal,
            ExitReason::Killed | ExitReason::Cancelled => Self::Killed,
            ExitReason::Panicked(_) => Self::Panicked,
            ExitReason::Failed(_) | ExitReason::StartFailed(_) => Self::Failed,
        }
    }
}

/// An error with which a child fails deliberately.
///
/// It becomes [`ExitReason::Failed`]. In an actor, use it instead of a bare text such as
/// `Err("no".into())`, which ractor reports like a panic.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ChildFailure(String);

impl ChildFailure {
    /// Creates a failure. The cause is logged and passed to the restart policy.
    pub fn new(cause: impl fmt::Display) -> Self {
        Self(cause.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_any_type_is_a_failure_and_not_a_panic() {
        let reason = |error: ActorProcessingErr| ExitReason::from_error(&error).to_string();
        let invalid = "x".parse::<u8>().unwrap_err();
        assert_eq!(reason(invalid.into()), "failed: invalid digit found in string");
        assert_eq!(reason(ChildFailure::new("no").into()), "failed: no");
        assert_eq!(reason("a \"bug\"\n".into()), "panicked: a \"bug\"\n");
    }
}
