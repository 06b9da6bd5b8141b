//! Errors of requests to a dynamic supervisor, except starts.

use crate::ChildStartError;

/// Error of `terminate_child`, of a [dynamic](crate::DynamicSupervisor::terminate_child) or a
/// [static](crate::Supervisor::terminate_child) supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TerminateError {
    /// There is no such child.
    #[error("no such child")]
    NotFound,
    /// The supervisor is shutting down or has ended, and its children end with it.
    #[error("the supervisor is shutting down")]
    ShuttingDown,
}

/// Error of [`lift_quarantine`](crate::DynamicSupervisor::lift_quarantine).
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum LiftError {
    /// There is no such child.
    #[error("no such child")]
    NotFound,
    /// The child is not in quarantine.
    #[error("not in quarantine")]
    NotQuarantined,
    /// The child could not be started.
    #[error(transparent)]
    Start(#[from] ChildStartError),
}

/// Error of [`forget`](crate::DynamicSupervisor::forget).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForgetError {
    /// There is no such child.
    #[error("no such child")]
    NotFound,
    /// The child is not in quarantine; terminate it instead.
    #[error("not in quarantine")]
    NotQuarantined,
}
