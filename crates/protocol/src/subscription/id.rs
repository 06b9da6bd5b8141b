//! Ids of subscriptions (PROTOCOL.md section 6.1), and the names of the streams that store their
//! events.

use std::fmt;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::text::is_invisible;
use crate::{RESERVED_SEGMENT, StreamName};

/// Maximum length of an id in bytes.
pub const MAX_ID_BYTES: usize = 256;

/// The client's name for a subscription: 1 to 256 bytes of UTF-8 in one path segment. Cheap to
/// clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionId(Arc<str>);

/// Reason why a text is not a valid id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidId {
    /// The id is empty.
    #[error("the subscription id is empty")]
    Empty,
    /// The id is longer than [`MAX_ID_BYTES`].
    #[error("the subscription id is longer than {MAX_ID_BYTES} bytes")]
    TooLong,
    /// The percent-decoded id is not UTF-8.
    #[error("the subscription id is not UTF-8")]
    NotUtf8,
    /// The id is not a path segment that all HTTP software forwards unchanged.
    #[error("the subscription id holds a slash or a control character, or is `.` or `..`")]
    NotASegment,
    /// The id contains an invisible character that changes how text is displayed, such as U+202E.
    #[error("the subscription id holds an invisible format character")]
    FormatCharacter,
}

impl SubscriptionId {
    /// Checks a decoded id for a new subscription.
    pub fn new(id: &str) -> Result<Self, InvalidId> {
        let id = Self::stored(id)?;
        id.check_new().map(|()| id)
    }

    /// Checks whether a new subscription may have the id. Earlier versions allowed format
    /// characters, and their subscriptions are still served.
    pub fn check_new(&self) -> Result<(), InvalidId> {
        if self.0.chars().any(is_invisible) { Err(InvalidId::FormatCharacter) } else { Ok(()) }
    }

    /// Checks the id of an existing subscription. Earlier versions allowed format characters.
    pub fn stored(id: &str) -> Result<Self, InvalidId> {
        if id.is_empty() {
            return Err(InvalidId::Empty);
        }
        if id.len() > MAX_ID_BYTES {
            return Err(InvalidId::TooLong);
        }
        if matches!(id, "." | "..") || id.chars().any(|c| c == '/' || c.is_control()) {
            return Err(InvalidId::NotASegment);
        }
        Ok(Self(id.into()))
    }

    /// Decodes and checks a segment of a URL path. A new subscription also needs
    /// [`check_new`](Self::check_new).
    pub fn from_path(segment: &str) -> Result<Self, InvalidId> {
        let decoded = percent_decode_str(segment).decode_utf8();
        Self::stored(&decoded.map_err(|_| InvalidId::NotUtf8)?)
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The prefix of the names of all streams that store subscriptions.
    pub fn stream_prefix() -> String {
        format!("{RESERVED_SEGMENT}/subscriptions/")
    }

    /// The name of the stream that stores the subscription's events.
    pub fn stream_name(&self) -> StreamName {
        let name = StreamName::stored(&format!("{}{}", Self::stream_prefix(), self.0));
        // Cannot fail: a short segment without control characters is a valid name.
        name.unwrap_or_else(|_| unreachable!("an id is a segment of a name"))
    }

    /// The subscription whose events are stored in this stream.
    pub fn of_stream(name: &StreamName) -> Option<Self> {
        Self::stored(name.as_str().strip_prefix(&Self::stream_prefix())?).ok()
    }
}

impl Serialize for SubscriptionId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for SubscriptionId {
    /// Accepts ids that were valid in earlier versions, see [`of_stream`](Self::of_stream).
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::stored(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl fmt::Display for SubscriptionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for SubscriptionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_id_is_one_segment() {
        assert_eq!(SubscriptionId::from_path("a%20b").unwrap().as_str(), "a b");
        let long = "x".repeat(MAX_ID_BYTES + 1);
        for (path, error) in [
            ("", InvalidId::Empty),
            (long.as_str(), InvalidId::TooLong),
            ("%ff", InvalidId::NotUtf8),
            ("a%2Fb", InvalidId::NotASegment),
            ("%2e%2E", InvalidId::NotASegment),
            ("a%00", InvalidId::NotASegment),
        ] {
            assert_eq!(SubscriptionId::from_path(path), Err(error), "{path}");
        }
        let earlier = SubscriptionId::from_path("a%E2%80%AEb").unwrap();
        assert_eq!(earlier.check_new(), Err(InvalidId::FormatCharacter));
    }

    proptest! {
        #[test]
        fn every_id_has_a_stream_of_its_own(id in ".{1,64}") {
            if let Ok(id) = SubscriptionId::new(&id) {
                prop_assert!(id.stream_name().is_reserved());
                prop_assert_eq!(SubscriptionId::of_stream(&id.stream_name()), Some(id));
            }
        }
    }
}
