//! What subscriptions learn of an erasure.
//!
//! A handler has its batch in memory, and could store it again. So a hold ends once its stream is
//! both deleted and erased, in either order: a cluster can only erase first. One of the two is not
//! enough, because a handler may delete its own input, or erase a message of it.

use serde::{Deserialize, Serialize};

use crate::StreamName;

/// The data that an erasure has covered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Erasure {
    /// Messages of a stream that exists.
    Messages(StreamName),
    /// The deleted streams of a name.
    Deleted(StreamName),
    /// The deleted streams of all names that begin with a text.
    DeletedBelow(String),
}

impl Erasure {
    /// Whether it concerns streams of this name.
    pub fn covers(&self, stream: &StreamName) -> bool {
        match self {
            Self::Messages(name) | Self::Deleted(name) => name == stream,
            Self::DeletedBelow(prefix) => stream.as_str().starts_with(prefix),
        }
    }

    /// Whether it concerns only streams that were deleted before it.
    pub fn is_of_deleted(&self) -> bool {
        !matches!(self, Self::Messages(_))
    }
}
