//! The immutable configuration of a stream.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

use super::{Expiry, Retention};
use crate::ContentType;

/// The id of an incarnation of a stream. A stream that is deleted and recreated under the same name
/// gets a new id, so that caches and readers can distinguish the two.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(Uuid);

impl StreamId {
    /// Wraps a unique id, which the caller generates.
    pub const fn new(id: Uuid) -> Self {
        Self(id)
    }

    /// The id as a UUID.
    pub const fn as_uuid(self) -> Uuid {
        self.0
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0.simple(), f)
    }
}

impl Serialize for StreamId {
    /// Serializes the id in its `Display` form.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for StreamId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

impl FromStr for StreamId {
    type Err = uuid::Error;

    /// Parses the `Display` form: 32 hexadecimal digits.
    fn from_str(text: &str) -> Result<Self, uuid::Error> {
        Uuid::try_parse(text).map(Self)
    }
}

impl fmt::Debug for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The configuration of a stream. It never changes (section 5.1).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
// During a rolling upgrade of a cluster, nodes of two versions exchange configurations.
#[serde(default)]
pub struct StreamConfig {
    /// The content type, returned by every read exactly as it was sent.
    pub content_type: ContentType,
    /// The expiry of the stream.
    pub expiry: Expiry,
    /// The limits above which retention removes old messages.
    pub retention: Retention,
    /// Maximum size of the messages in bytes, in stored form. Larger appends are rejected. `None`:
    /// unlimited.
    pub size_limit: Option<NonZeroU64>,
    /// Whether the stream is a table whose storage may [leave out](crate::blank) the changes that
    /// later ones replace.
    pub folded: bool,
}
