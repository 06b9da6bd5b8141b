//! Errors of starting a child or a supervisor.

use std::any::Any;
use std::error::Error;
use std::sync::Arc;

use ractor::SpawnErr;

use crate::panics::panic_message;

/// The reason why a child or a supervisor was not started.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ChildStartError {
    /// The key is in use: its child is running, starting, waiting for a restart or quarantined.
    #[error("already started")]
    AlreadyStarted,
    /// The supervisor is shutting down or has ended.
    #[error("the supervisor is shutting down")]
    ShuttingDown,
    /// The start function found nothing to run: OTP's `ignore`. This is not a failure. The child is
    /// removed, as after an exit without a restart.
    #[error("there is nothing to start")]
    Ignored,
    /// The child refused to start. An error returned by its `pre_start` can be downcast here.
    #[error("{0}")]
    Failed(Arc<dyn Error + Send + Sync>),
    /// The start function panicked. (ractor catches a panic in `pre_start`, which becomes
    /// `Failed`.)
    #[error("the start panicked: {0}")]
    Panicked(String),
}

impl ChildStartError {
    /// Creates a failure from its cause.
    pub fn failed(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Failed(Arc::from(cause.into()))
    }

    /// Returns the cause, if it is an `E`.
    pub fn downcast_ref<E: Error + 'static>(&self) -> Option<&E> {
        match self {
            Self::Failed(cause) => cause.downcast_ref(),
            _ => None,
        }
    }

    pub(crate) fn panicked(payload: &(dyn Any + Send)) -> Self {
        Self::Panicked(panic_message(payload))
    }
}

impl From<SpawnErr> for ChildStartError {
    fn from(error: SpawnErr) -> Self {
        match error {
            // A `ChildStartError` of a nested supervisor is passed on unchanged.
            SpawnErr::StartupFailed(cause) => match cause.downcast::<ChildStartError>() {
                Ok(error) => *error,
                Err(cause) => Self::Failed(Arc::from(cause)),
            },
            other => Self::failed(other),
        }
    }
}
