//! Errors of the administration API, with all status codes and error codes of its own.

use std::io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};

use http::StatusCode;
use streamkeeper_auth::KeyFileError;
use streamkeeper_http::Problem;
use streamkeeper_observer::ActError;

use crate::operators::revocation::RevokeError;

/// The error codes that only this API uses.
#[cfg(test)]
pub(super) const CODES: [&str; 13] = [
    "acts_off",
    "from_page",
    "invalid_request",
    "no_actor",
    "not_quarantined",
    "no_key_file",
    "key_not_found",
    "key_file_unusable",
    "nodes_missed",
    "log_level_fixed",
    "not_on_disk",
    "backup_runs",
    "backup_failed",
];

/// An error of the administration API.
#[derive(Debug)]
pub(super) enum Refusal {
    /// Changes are disabled, because `--admin-actions` is not set.
    ActsAreOff,
    /// The request was sent by a web page.
    FromPage,
    /// The route does not support this method.
    Method,
    /// The route does not exist.
    NothingHere,
    /// The request is invalid.
    Invalid(String),
    /// The server has no API key file (`--keys`).
    NoKeyFile,
    KeyNotFound(String),
    Keys(KeyFileError),
    /// The key file was changed, but is not in effect.
    NotReloaded,
    /// A key may still be valid on these nodes. Each text has a name and the reason.
    NodesMissed(Vec<String>),
    /// The embedding program controls the log level.
    LogLevelFixed,
    /// The streams are not stored on disk.
    NotOnDisk,
    BackupRuns,
    BackupFailed(String),
    Act(ActError),
    /// An error that all routes of the server can return.
    Other(Problem),
}

impl From<ActError> for Refusal {
    fn from(error: ActError) -> Self {
        Self::Act(error)
    }
}

impl From<RevokeError> for Refusal {
    fn from(error: RevokeError) -> Self {
        match error {
            RevokeError::File(error) => Self::Keys(error),
            RevokeError::NotReloaded => Self::NotReloaded,
        }
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let conflict = |code, detail: String| Self::custom(StatusCode::CONFLICT, code, detail);
        match refusal {
            Refusal::ActsAreOff => {
                let detail = "changes are disabled: the server was started without --admin-actions";
                Self::custom(StatusCode::FORBIDDEN, "acts_off", detail)
            }
            Refusal::FromPage => {
                let detail = "web pages of other origins may not make changes; omit the headers Origin and Sec-Fetch-Site";
                Self::custom(StatusCode::FORBIDDEN, "from_page", detail)
            }
            Refusal::Method => {
                let detail = "the route does not support this method; the header Allow lists the supported ones";
                Self::custom(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail)
            }
            Refusal::NothingHere => {
                let detail = "nothing is here; operators have /observer/, /metrics, and what \
                              /v1/admin/openapi.json describes";
                Self::custom(StatusCode::NOT_FOUND, "not_found", detail)
            }
            Refusal::Invalid(why) => Self::custom(StatusCode::BAD_REQUEST, "invalid_request", why),
            Refusal::NoKeyFile => {
                conflict("no_key_file", "the server was started without --keys".to_owned())
            }
            Refusal::KeyNotFound(id) => {
                let detail = format!("there is no key {}", id.escape_debug());
                Self::custom(StatusCode::NOT_FOUND, "key_not_found", detail)
            }
            Refusal::Keys(error) => {
                let status = StatusCode::INTERNAL_SERVER_ERROR;
                let mut detail = error.to_string();
                if let KeyFileError::Io { source, .. } = &error
                    && matches!(source.kind(), PermissionDenied | ReadOnlyFilesystem)
                {
                    detail += ". Run `streamkeeper key` on the server's machine instead";
                }
                Self::custom(status, "key_file_unusable", detail)
            }
            Refusal::NotReloaded => {
                let detail = RevokeError::NotReloaded.to_string();
                Self::custom(StatusCode::INTERNAL_SERVER_ERROR, "key_file_unusable", detail)
            }
            Refusal::NodesMissed(nodes) => {
                let detail = format!(
                    "the key may still be valid on {}. No other node accepts it. Repeat the \
                     request, or run `streamkeeper key revoke` on these machines. \
                     `streamkeeper cluster forget` removes a dead node",
                    nodes.join(", ")
                );
                Self::custom(StatusCode::SERVICE_UNAVAILABLE, "nodes_missed", detail)
            }
            Refusal::LogLevelFixed => {
                let detail = "the program that embeds the server configures the log";
                conflict("log_level_fixed", detail.to_owned())
            }
            Refusal::NotOnDisk => {
                let detail = "this server has no log on its disk. With --storage jetstream, use \
                              `streamkeeper backup nats://HOST DIR`; --storage memory has no backup";
                conflict("not_on_disk", detail.to_owned())
            }
            Refusal::BackupRuns => {
                conflict("backup_runs", "another backup is being made; try again later".to_owned())
            }
            Refusal::BackupFailed(why) => {
                Self::custom(StatusCode::INTERNAL_SERVER_ERROR, "backup_failed", why)
            }
            Refusal::Act(error) => match error {
                ActError::NoActor | ActError::NoNode => conflict("no_actor", error.to_string()),
                ActError::NotQuarantined => conflict("not_quarantined", error.to_string()),
                ActError::Compact(error) => error.into(),
                ActError::Delete(error) => error.into(),
                ActError::Unavailable(error) => error.into(),
                error => conflict("not_done", error.to_string()),
            },
            Refusal::Other(problem) => problem,
        }
    }
}
