//! Stream names: the path of a stream relative to the root that serves them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::text::is_invisible;

/// The first segment that belongs to the protocol's own control routes (PROTOCOL.md section 6).
pub const RESERVED_SEGMENT: &str = "__ds";

/// What an import adds to the name of a stream for its trial copy, which so has the same grants and
/// quotas.
#[doc(hidden)]
pub const TRIAL_SUFFIX: &str = "/streamkeeper-import.tmp";

/// Maximum length of a name in bytes.
pub const MAX_NAME_BYTES: usize = 1024;

/// The name of a stream: 1 to 1024 bytes of UTF-8, slashes allowed. Cheap to clone.
///
/// ```
/// use streamkeeper_protocol::StreamName;
///
/// let name: StreamName = "chat/1".parse()?;
/// assert_eq!(name, StreamName::try_from("chat/1")?);
/// assert_eq!(name.as_ref(), "chat/1");
/// assert!(StreamName::try_from("chat/../1").is_err());
/// # Ok::<(), streamkeeper_protocol::InvalidName>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamName(Arc<str>);

/// Reason why a text is not a valid stream name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidName {
    /// The path has no name after the root.
    #[error("the stream name is empty")]
    Empty,
    /// The name is longer than [`MAX_NAME_BYTES`].
    #[error("the stream name is longer than {MAX_NAME_BYTES} bytes")]
    TooLong,
    /// The percent-decoded name is not UTF-8.
    #[error("the stream name is not UTF-8")]
    NotUtf8,
    /// The name contains a control character.
    #[error("the stream name holds a control character")]
    ControlCharacter,
    /// The name contains an invisible character that changes how text is displayed, such as U+202E
    /// (right-to-left override) or U+200B (zero width space). Two different names would look the
    /// same. Only new streams are rejected for it.
    #[error("the stream name holds an invisible format character, which a new stream may not have")]
    FormatCharacter,
    /// The name has a `.` or `..` segment. Clients and proxies rewrite these, so such a stream
    /// could not be addressed reliably.
    #[error("the stream name holds a `.` or `..` segment")]
    DotSegment,
    /// The first segment is [`RESERVED_SEGMENT`].
    #[error("names below `{RESERVED_SEGMENT}` are reserved by the protocol")]
    Reserved,
}

/// Zero width non-joiner and joiner, which Persian, Indic scripts and emoji need.
const JOINERS: [char; 2] = ['\u{200c}', '\u{200d}'];

impl StreamName {
    /// Checks the decoded name of a stream that may exist. The rules for new streams are stricter:
    /// see [`check_new`](Self::check_new).
    pub fn new(name: &str) -> Result<Self, InvalidName> {
        let name = Self::stored(name)?;
        if name.is_reserved() { Err(InvalidName::Reserved) } else { Ok(name) }
    }

    /// Checks a name from storage: like [`new`](Self::new), but reserved names are allowed.
    ///
    /// For storage backends, which treat the server's own streams like any others. Clients cannot
    /// reach these streams, because requests must not use this function.
    pub fn stored(name: &str) -> Result<Self, InvalidName> {
        if name.is_empty() {
            return Err(InvalidName::Empty);
        }
        if name.len() > MAX_NAME_BYTES {
            return Err(InvalidName::TooLong);
        }
        if !is_plain(name) {
            if name.chars().any(char::is_control) {
                return Err(InvalidName::ControlCharacter);
            }
            if name.split('/').any(|segment| matches!(segment, "." | "..")) {
                return Err(InvalidName::DotSegment);
            }
        }
        Ok(Self(name.into()))
    }

    /// Checks whether a new stream may have this name. Rejects invisible format characters, except
    /// the zero width joiner and non-joiner. Earlier versions allowed all of them, so existing
    /// streams may have such names.
    ///
    /// ```
    /// use streamkeeper_protocol::{InvalidName, StreamName};
    ///
    /// let name = StreamName::new("invoice\u{202e}fdp.exe")?;
    /// assert_eq!(name.check_new(), Err(InvalidName::FormatCharacter));
    /// assert_eq!(StreamName::new("می\u{200c}روم")?.check_new(), Ok(()));
    /// # Ok::<(), InvalidName>(())
    /// ```
    pub fn check_new(&self) -> Result<(), InvalidName> {
        let is_refused = |c: char| is_invisible(c) && !JOINERS.contains(&c);
        if !self.0.is_ascii() && self.0.chars().any(is_refused) {
            Err(InvalidName::FormatCharacter)
        } else {
            Ok(())
        }
    }

    /// Whether the name is reserved for the server: its first segment is [`RESERVED_SEGMENT`].
    pub fn is_reserved(&self) -> bool {
        self.0
            .strip_prefix(RESERVED_SEGMENT)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Percent-decodes and checks a URL path without its leading slash.
    ///
    /// `%2F` is a slash: `a%2Fb` and `a/b` name the same stream.
    pub fn from_path(path: &str) -> Result<Self, InvalidName> {
        if !path.as_bytes().contains(&b'%') {
            return Self::new(path);
        }
        let decoded = percent_decode_str(path).decode_utf8().map_err(|_| InvalidName::NotUtf8)?;
        Self::new(&decoded)
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Whether a name is visible ASCII without dots, which needs fewer checks. Nearly all names are.
/// Checks every byte without a branch, because this runs for each request.
fn is_plain(name: &str) -> bool {
    name.bytes().fold(true, |plain, byte| plain & matches!(byte, b' '..=b'~') & (byte != b'.'))
}

impl FromStr for StreamName {
    type Err = InvalidName;

    fn from_str(name: &str) -> Result<Self, InvalidName> {
        Self::new(name)
    }
}

impl TryFrom<&str> for StreamName {
    type Error = InvalidName;

    fn try_from(name: &str) -> Result<Self, InvalidName> {
        Self::new(name)
    }
}

impl TryFrom<String> for StreamName {
    type Error = InvalidName;

    fn try_from(name: String) -> Result<Self, InvalidName> {
        Self::new(&name)
    }
}

impl TryFrom<&String> for StreamName {
    type Error = InvalidName;

    fn try_from(name: &String) -> Result<Self, InvalidName> {
        Self::new(name)
    }
}

impl From<&StreamName> for StreamName {
    fn from(name: &StreamName) -> Self {
        name.clone()
    }
}

impl AsRef<str> for StreamName {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Serialize for StreamName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for StreamName {
    /// Checks the name like [`new`](Self::new).
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn names_are_decoded_paths() {
        assert_eq!(StreamName::from_path("a%2Fb").unwrap(), StreamName::new("a/b").unwrap());
        assert_eq!(StreamName::from_path("chat/%C3%A9t%C3%A9").unwrap().as_str(), "chat/été");
        assert_eq!(StreamName::from_path("a//b/").unwrap().as_str(), "a//b/");
        assert!(StreamName::new("x__ds").is_ok() && StreamName::new("a/__ds").is_ok());
    }

    #[test]
    fn unaddressable_names_are_refused() {
        let long = "x".repeat(MAX_NAME_BYTES + 1);
        let cases = [
            ("", InvalidName::Empty),
            (long.as_str(), InvalidName::TooLong),
            ("%ff", InvalidName::NotUtf8),
            ("a%00b", InvalidName::ControlCharacter),
            ("a%0D%0Ab", InvalidName::ControlCharacter),
            ("a/../b", InvalidName::DotSegment),
            ("%2e%2e/b", InvalidName::DotSegment),
            (".", InvalidName::DotSegment),
            ("__ds", InvalidName::Reserved),
            ("__ds/x", InvalidName::Reserved),
            ("%5F_ds/x", InvalidName::Reserved),
        ];
        for (path, error) in cases {
            assert_eq!(StreamName::from_path(path), Err(error), "{path:?}");
        }
        assert!(StreamName::new(&"x".repeat(MAX_NAME_BYTES)).is_ok());
    }

    #[test]
    fn invisible_characters_are_for_existing_streams_only() {
        for path in [
            "invoice%E2%80%AEfdp.exe",
            "a\u{200b}b",
            "a\u{feff}",
            "a\u{2028}b",
            "a\u{e0041}b",
            "a\u{ad}b",
        ] {
            let name = StreamName::from_path(path).unwrap();
            assert_eq!(name.check_new(), Err(InvalidName::FormatCharacter), "{path:?}");
        }
        for path in
            ["%D9%85%DB%8C%E2%80%8C%D8%B1%D9%88%D9%85", "क्\u{200d}ष", "👩\u{200d}👩\u{200d}👧", "a"]
        {
            assert_eq!(StreamName::from_path(path).unwrap().check_new(), Ok(()), "{path:?}");
        }
    }

    #[test]
    fn stored_names_may_be_unaddressable() {
        let stored = StreamName::stored("__ds/subscriptions/a").unwrap();
        assert!(stored.is_reserved() && !StreamName::new("__dsx/a").unwrap().is_reserved());
        assert_eq!(StreamName::stored("__ds/../a"), Err(InvalidName::DotSegment));
        let old = StreamName::stored("a\u{202e}b").unwrap();
        let json = serde_json::to_string(&old).unwrap();
        assert_eq!(serde_json::from_str::<StreamName>(&json).unwrap(), old);
        assert!(serde_json::from_str::<StreamName>(r#""__ds/a""#).is_err());
    }

    proptest! {
        #[test]
        fn parsing_never_panics(path in ".*") {
            let _ = StreamName::from_path(&path);
        }
    }
}
