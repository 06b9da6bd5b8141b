//! Reasons why the archive does not follow the log.

use std::io;
use std::path::Path;

use super::start::ArchiveRefusal;
use crate::ArchiveError;
use crate::bucket::{Bucket, Cause, StoreError};

/// The reason why a request of the archiver failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiverError {
    /// The archive or the disk failed.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The server may not write to the archive.
    #[error("{url}: {reason}")]
    Refused {
        /// The URL of the archive.
        url: String,
        /// The reason.
        reason: ArchiveRefusal,
    },
}

impl From<StoreError> for ArchiverError {
    fn from(error: StoreError) -> Self {
        Self::Archive(error.into())
    }
}

impl ArchiverError {
    /// Whether only an operator can correct it.
    fn is_lasting(&self) -> bool {
        match self {
            Self::Archive(ArchiveError::Store(error)) => {
                matches!(error.cause, Cause::Refused(_) | Cause::Invalid(_) | Cause::Missing)
            }
            Self::Archive(ArchiveError::Disk { .. }) => false,
            Self::Archive(_) | Self::Refused { .. } => true,
        }
    }

    /// Whether the settings are the likely cause, if they have never worked.
    pub(super) fn suggests_wrong_settings(&self) -> bool {
        self.is_lasting()
            || matches!(self, Self::Archive(ArchiveError::Store(error)) if matches!(error.cause, Cause::NoRoute))
    }

    pub(super) fn refused(bucket: &Bucket) -> impl Fn(ArchiveRefusal) -> Self + '_ {
        move |reason| Self::Refused { url: bucket.url().to_owned(), reason }
    }

    pub(super) fn disk(path: impl AsRef<Path>) -> impl Fn(io::Error) -> Self {
        let path = path.as_ref().to_owned();
        move |source| Self::Archive(ArchiveError::Disk { path: path.clone(), source })
    }
}
