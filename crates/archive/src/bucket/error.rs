//! Errors of a store, with the next step.

use std::error::Error;
use std::{io, iter};

use object_store::client::HttpError;

use super::location::{self, Kind};
use super::refusal::Refusal;

/// A failed request to a store.
#[derive(Debug, thiserror::Error)]
#[error("{location}: {cause}{}", next_step(location, cause))]
#[non_exhaustive]
pub struct StoreError {
    /// URL of the archive or the object.
    pub location: String,
    /// The reason.
    pub cause: Cause,
}

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// The URL, or a setting in the environment, is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The store refuses such requests until a setting is changed.
    #[error(transparent)]
    Refused(Refusal),
    /// An object does not exist, although another one names it.
    #[error("the object is missing, although the archive needs it")]
    Missing,
    /// The name is taken.
    #[error("an object of this name exists already")]
    Taken,
    /// The disk of a `file://` archive failed.
    #[error("{0}")]
    Disk(io::Error),
    /// There was no response, or one that may be better later.
    #[error("the store does not respond properly: {0}")]
    Passing(String),
    /// A proxy, or another program, has responded with 404 in the store's place.
    #[error("the store does not respond properly: {NoRoute}")]
    NoRoute,
}

/// A 404 that is not the store's. It says nothing about the object.
#[derive(Debug, thiserror::Error)]
#[error(
    "404 without a store's error code. A proxy has no route to the store, or the endpoint is wrong"
)]
pub(super) struct NoRoute;

impl StoreError {
    /// Whether the same request may succeed later without any change.
    pub fn is_passing(&self) -> bool {
        matches!(self.cause, Cause::Passing(_) | Cause::NoRoute)
    }

    pub(super) fn is_taken(&self) -> bool {
        matches!(self.cause, Cause::Taken)
    }

    pub(super) fn invalid(url: &str, error: &(dyn Error + 'static)) -> Self {
        Self { location: url.to_owned(), cause: Cause::Invalid(innermost(error).to_string()) }
    }

    pub(super) fn missing(location: String) -> Self {
        Self { location, cause: Cause::Missing }
    }

    /// Finds the reason in an error. Refusals concern the whole archive, at `url`.
    pub(super) fn of(url: &str, location: String, error: object_store::Error) -> Self {
        if let Some(refusal) = causes(&error).find_map(|cause| cause.downcast_ref::<Refusal>()) {
            return Self { location: url.to_owned(), cause: Cause::Refused(refusal.clone()) };
        }
        let cause = match &error {
            _ if causes(&error).any(<dyn Error>::is::<NoRoute>) => Cause::NoRoute,
            object_store::Error::AlreadyExists { .. } => Cause::Taken,
            object_store::Error::NotFound { .. } => Cause::Missing,
            object_store::Error::Generic { .. } => {
                let is_http = causes(&error).any(<dyn Error>::is::<HttpError>);
                let system = causes(&error).find_map(|cause| cause.downcast_ref::<io::Error>());
                match system {
                    Some(system) if !is_http => {
                        Cause::Disk(io::Error::new(system.kind(), system.to_string()))
                    }
                    _ => Cause::Passing(innermost(&error).to_string()),
                }
            }
            other => Cause::Invalid(innermost(other).to_string()),
        };
        Self { location, cause }
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// The last cause: the others repeat it, or say only that something failed.
fn innermost<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    causes(error).last().unwrap_or(error)
}

/// The setting to change, if the cause does not name it.
fn next_step(location: &str, cause: &Cause) -> &'static str {
    match (cause, location::kind(location)) {
        (Cause::Refused(Refusal::NoCredentials), Some(Kind::S3)) => {
            ". Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give this machine a role. Files \
             in ~/.aws are not read"
        }
        (Cause::Refused(Refusal::NoCredentials), Some(Kind::Google)) => {
            ". Set GOOGLE_APPLICATION_CREDENTIALS to the key file of a service account, or give \
             this machine one"
        }
        (Cause::Refused(Refusal::NoCredentials), Some(Kind::Azure)) => {
            ". Set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY, or give this machine \
             a managed identity"
        }
        (Cause::Passing(reason), _) if reason.contains("UnknownIssuer") => {
            ". Set SSL_CERT_FILE to the certificate of its authority. AWS_CA_BUNDLE is not read"
        }
        // EPERM and EOPNOTSUPP, unlike the EACCES of a missing permission.
        (Cause::Disk(error), _)
            if error.kind() == io::ErrorKind::Unsupported
                || error.to_string().contains("not permitted") =>
        {
            ". The file system of an archive must support hard links"
        }
        _ => "",
    }
}
