//! Content types of streams (PROTOCOL.md sections 5.1 and 9).

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Charset;
use crate::sse::SseEncoding;

/// Maximum length of a content type in bytes.
pub const MAX_CONTENT_TYPE_BYTES: usize = 256;

/// The media type of streams in JSON mode (section 9.1).
const JSON: &str = "application/json";
const PLAIN_TEXT: &str = "text/plain";
const EVENTS: &str = "text/event-stream";
const OCTETS: &str = "application/octet-stream";

/// The content type of a stream, exactly as its creator sent it. Cheap to clone.
///
/// Equality compares the text. Use [`ContentType::takes`] to check appends.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ContentType(Text);

/// The text of a content type. Every append carries one, so the common ones need neither an
/// allocation nor parsing.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Text {
    Json,
    Plain,
    Events,
    Octets,
    Other(Arc<str>),
}

/// Reason why a text is not a valid content type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidContentType {
    /// The content type is longer than [`MAX_CONTENT_TYPE_BYTES`].
    #[error("the content type is longer than {MAX_CONTENT_TYPE_BYTES} bytes")]
    TooLong,
    /// The content type contains a character that is neither visible ASCII nor a space.
    #[error("the content type holds a character that is not visible ASCII")]
    NotVisible,
    /// The content type does not start with a type, a slash and a subtype.
    #[error("the content type is not of the form type/subtype, such as application/json")]
    NotMediaType,
}

impl ContentType {
    /// Parses the value of a `Content-Type` header.
    ///
    /// Parameters may contain any visible characters. They are stored and returned, but not
    /// interpreted.
    pub fn parse(text: &str) -> Result<Self, InvalidContentType> {
        match text {
            JSON => return Ok(Self(Text::Json)),
            PLAIN_TEXT => return Ok(Self(Text::Plain)),
            EVENTS => return Ok(Self(Text::Events)),
            OCTETS => return Ok(Self(Text::Octets)),
            _ => {}
        }
        if text.len() > MAX_CONTENT_TYPE_BYTES {
            return Err(InvalidContentType::TooLong);
        }
        if !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return Err(InvalidContentType::NotVisible);
        }
        match essence_of(text).split_once('/') {
            Some((kind, subtype)) if is_token(kind) && is_token(subtype) => {
                Ok(Self(Text::Other(text.into())))
            }
            _ => Err(InvalidContentType::NotMediaType),
        }
    }

    /// `application/json`: streams of JSON values.
    pub const fn json() -> Self {
        Self(Text::Json)
    }

    /// `text/plain`.
    pub const fn text() -> Self {
        Self(Text::Plain)
    }

    /// The content type exactly as it was sent.
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Text::Other(text) => text,
            common => common.as_static().unwrap_or_default(),
        }
    }

    /// The text of the content type if it is one of the common ones.
    pub fn as_static(&self) -> Option<&'static str> {
        self.0.as_static()
    }

    /// The type and subtype in lower case, without parameters.
    pub fn essence(&self) -> String {
        essence_of(self.as_str()).to_ascii_lowercase()
    }

    /// Whether data with the content type `given` may be appended to a stream of this type. The
    /// media types must match. For text, the charset must match too, if one is given. Other
    /// parameters are ignored.
    pub fn takes(&self, given: &Self) -> bool {
        self == given
            || (essence_of(self.as_str()).eq_ignore_ascii_case(essence_of(given.as_str()))
                && (!self.is_text() || self.takes_charset(given)))
    }

    fn takes_charset(&self, given: &Self) -> bool {
        let own = self.charset().unwrap_or(Charset::Utf8);
        given.charset().is_none_or(|given| own.takes(given))
    }

    /// The charset in the parameters; `None` if there is none.
    pub fn charset(&self) -> Option<Charset<'_>> {
        self.as_static().is_none().then(|| Charset::of(self.as_str()))?
    }

    /// Whether streams of this type are in JSON mode.
    pub fn is_json(&self) -> bool {
        match &self.0 {
            Text::Json => true,
            Text::Plain | Text::Events | Text::Octets => false,
            Text::Other(text) => essence_of(text).eq_ignore_ascii_case(JSON),
        }
    }

    /// Whether data of this type has a JSON value in each line.
    pub fn is_json_lines(&self) -> bool {
        const TYPES: [&str; 3] =
            ["application/x-ndjson", "application/ndjson", "application/jsonl"];
        TYPES.iter().any(|lines| essence_of(self.as_str()).eq_ignore_ascii_case(lines))
    }

    /// Whether data of this type consists of lines, each of which ends with the byte `\n`.
    pub fn has_lines(&self) -> bool {
        // A line end has two or four bytes there.
        let is_wide = |name: &str| {
            let name = name.to_ascii_lowercase();
            ["utf-16", "utf-32", "ucs-"].iter().any(|wide| name.contains(wide))
        };
        (self.is_text() || self.is_json_lines())
            && !matches!(self.charset(), Some(Charset::Other(name)) if is_wide(name))
    }

    /// The encoding of data of this type in server-sent events (section 5.8).
    pub fn sse_encoding(&self) -> SseEncoding {
        if self.is_json() {
            SseEncoding::Json
        } else if self.is_text() {
            SseEncoding::Text
        } else {
            SseEncoding::Base64
        }
    }

    fn is_text(&self) -> bool {
        self.as_str().split('/').next().is_some_and(|kind| kind.eq_ignore_ascii_case("text"))
    }
}

impl Text {
    fn as_static(&self) -> Option<&'static str> {
        match self {
            Self::Json => Some(JSON),
            Self::Plain => Some(PLAIN_TEXT),
            Self::Events => Some(EVENTS),
            Self::Octets => Some(OCTETS),
            Self::Other(_) => None,
        }
    }
}

impl Default for ContentType {
    fn default() -> Self {
        Self(Text::Octets)
    }
}

impl FromStr for ContentType {
    type Err = InvalidContentType;

    fn from_str(text: &str) -> Result<Self, InvalidContentType> {
        Self::parse(text)
    }
}

impl Serialize for ContentType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for ContentType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl fmt::Display for ContentType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for ContentType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

/// The media type without parameters and trailing spaces.
fn essence_of(text: &str) -> &str {
    text.split(';').next().unwrap_or_default().trim_end_matches(' ')
}

/// Whether a text is a token by RFC 9110, section 5.6.2.
fn is_token(text: &str) -> bool {
    const SYMBOLS: &[u8] = b"!#$%&'*+-.^_`|~";
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || SYMBOLS.contains(&b))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn content_type(text: &str) -> ContentType {
        ContentType::parse(text).unwrap()
    }

    #[test]
    fn the_text_is_kept_and_the_essence_is_lowered() {
        let json = content_type("Application/JSON ; charset=UTF-8");
        assert_eq!(json.as_str(), "Application/JSON ; charset=UTF-8");
        assert_eq!(json.essence(), "application/json");
        assert!(json.is_json() && json.takes(&content_type("application/json")));
        assert!(!json.takes(&content_type("application/jsonl")));
        assert_eq!(ContentType::default(), content_type("application/octet-stream"));
    }

    #[test]
    fn text_in_another_charset_is_of_another_type() {
        for (own, given, takes) in [
            ("text/plain", "text/plain; charset=utf-8", true),
            ("text/plain", "TEXT/plain; format=flowed; Charset=\"UTF8\"", true),
            ("text/plain; charset=utf-8", "text/plain", true),
            ("text/plain; charset=latin1", "text/plain", true),
            ("text/plain; charset=latin1", "text/plain; charset=ISO-8859-1", true),
            ("text/plain; charset=utf-16", "text/plain; charset=us-ascii", true),
            ("text/plain; charset=koi8-r", "text/plain; charset=KOI8-R", true),
            ("text/plain", "text/plain; charset=iso-8859-1", false),
            ("text/plain; charset=utf-8", "text/plain; charset=utf-16", false),
            ("text/html; charset=koi8-r", "text/html; charset=utf-8", false),
            ("application/octet-stream", "application/octet-stream; charset=binary", true),
            ("application/json", "application/json; charset=latin1", true),
        ] {
            assert_eq!(content_type(own).takes(&content_type(given)), takes, "{own} {given}");
        }
    }

    #[test]
    fn text_and_json_travel_as_text() {
        for (text, encoding) in [
            ("text/plain", SseEncoding::Text),
            ("TEXT/html;charset=utf-8", SseEncoding::Text),
            ("application/json; charset=utf-8", SseEncoding::Json),
            ("application/ndjson", SseEncoding::Base64),
            ("application/vnd.api+json", SseEncoding::Base64),
            ("application/octet-stream", SseEncoding::Base64),
            ("textual/plain", SseEncoding::Base64),
        ] {
            assert_eq!(content_type(text).sse_encoding(), encoding, "{text:?}");
        }
    }

    #[test]
    fn implausible_content_types_are_refused() {
        for (bad, error) in [
            ("", InvalidContentType::NotMediaType),
            ("text", InvalidContentType::NotMediaType),
            ("text/", InvalidContentType::NotMediaType),
            ("/plain", InvalidContentType::NotMediaType),
            ("text/plain/x", InvalidContentType::NotMediaType),
            ("text/plain, text/html", InvalidContentType::NotMediaType),
            (";charset=utf-8", InvalidContentType::NotMediaType),
            ("text/plain;\r\nX: y", InvalidContentType::NotVisible),
            ("text/plaïn", InvalidContentType::NotVisible),
        ] {
            assert_eq!(ContentType::parse(bad), Err(error), "{bad:?}");
        }
        let long = format!("text/{}", "x".repeat(MAX_CONTENT_TYPE_BYTES));
        assert_eq!(ContentType::parse(&long), Err(InvalidContentType::TooLong));
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in ".*", typed in "[a-z/; \"=*]*") {
            for text in [text, typed] {
                if let Ok(parsed) = ContentType::parse(&text) {
                    prop_assert_eq!(parsed.as_str(), text);
                    prop_assert!(parsed.takes(&content_type(&parsed.essence())));
                }
            }
        }
    }
}
