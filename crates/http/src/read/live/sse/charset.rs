//! Encodes text for server-sent events, which are always UTF-8 and have only one line ending:
//! converts it, or uses base64.

use bytes::Bytes;
use http::header::{ACCEPT, HeaderMap};
use mime::MimeIter;
use streamkeeper::ContentType;
use streamkeeper_protocol::Charset;
use streamkeeper_protocol::sse::{SseEncoding, data_event};

/// The encoding of stream data in events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::read) enum DataEncoding {
    /// The encoding that the protocol defines for the content type.
    Protocol(SseEncoding),
    /// Text in ISO 8859-1 or windows-1252, converted to UTF-8.
    Latin1,
}

/// Whether a request prefers `text/event-stream; encoding=base64` (RFC 9110, section 12.5.1). A
/// query parameter would invalidate a signed URL, and a header of our own would cost a CORS
/// preflight.
pub(super) fn accepts_base64(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    // HTTP allows white space in more places than the parser does.
    let list = values.collect::<Vec<_>>().join(",").replace([' ', '\t'], "");
    let mut base64 = 0.0_f32;
    let mut plain = 0.0_f32;
    let ranges = MimeIter::new(&list).flatten();
    for range in ranges.filter(|range| range.essence_str() == "text/event-stream") {
        let weight = range.get_param("q").map_or(1.0, |q| q.as_str().parse().unwrap_or(0.0));
        match range.get_param("encoding") {
            Some(name) if name.as_str().eq_ignore_ascii_case("base64") => base64 = weight,
            Some(_) => {}
            None => plain = weight,
        }
    }
    base64 > 0.0 && base64 >= plain
}

impl DataEncoding {
    /// The encoding for a content type.
    pub(in crate::read) fn of(content_type: &ContentType) -> Self {
        let encoding = content_type.sse_encoding();
        if encoding != SseEncoding::Text || content_type.as_static().is_some() {
            return Self::Protocol(encoding);
        }
        match content_type.charset() {
            None | Some(Charset::Utf8 | Charset::Ascii) => Self::Protocol(SseEncoding::Text),
            Some(Charset::Latin1) => Self::Latin1,
            // The server does not know this charset, but the reader may. So send the raw bytes in
            // base64.
            Some(Charset::Other(_)) => Self::Protocol(SseEncoding::Base64),
        }
    }

    /// The encoding that preserves every byte. JSON needs no other than its own.
    pub(super) fn exact(self) -> Self {
        match self {
            Self::Protocol(SseEncoding::Json) => self,
            _ => Self::Protocol(SseEncoding::Base64),
        }
    }

    /// Encodes the chunks as one data event.
    pub(super) fn event(self, chunks: &[Bytes]) -> Bytes {
        match self {
            Self::Protocol(encoding) => data_event(encoding, chunks),
            Self::Latin1 => data_event(SseEncoding::Text, &[latin1_text(chunks).into()]),
        }
    }
}

/// Decodes [`DataEncoding::Latin1`]. On the web, `charset=iso-8859-1` means windows-1252 (WHATWG
/// Encoding).
pub(in crate::read) fn latin1_text(chunks: &[Bytes]) -> String {
    encoding_rs::WINDOWS_1252.decode_without_bom_handling(&chunks.concat()).0.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_charset_decides_how_text_is_carried() {
        let text = DataEncoding::Protocol(SseEncoding::Text);
        let base64 = DataEncoding::Protocol(SseEncoding::Base64);
        for (content_type, expected) in [
            ("text/plain", text),
            ("text/plain; charset=UTF-8", text),
            ("text/html;charset=\"utf-8\"", text),
            ("text/plain; format=flowed", text),
            ("text/plain; charset=ISO-8859-1", DataEncoding::Latin1),
            ("text/plain; Charset=\"latin1\"; x=y", DataEncoding::Latin1),
            ("text/plain; charset=windows-1252", DataEncoding::Latin1),
            ("text/plain; charset=shift_jis", base64),
            ("text/plain; charset=utf-16", base64),
            ("application/octet-stream; charset=utf-8", base64),
            ("application/json; charset=iso-8859-1", DataEncoding::Protocol(SseEncoding::Json)),
        ] {
            let parsed = ContentType::parse(content_type).unwrap();
            assert_eq!(DataEncoding::of(&parsed), expected, "{content_type}");
        }
    }

    #[test]
    fn base64_is_sent_if_the_reader_prefers_it() {
        for (accept, expected) in [
            ("text/event-stream; encoding=base64", true),
            ("*/*, Text/Event-Stream ;Encoding=\"Base64\", text/plain", true),
            ("text/event-stream;q=0.5, text/event-stream;encoding=base64;q=0.6", true),
            ("text/event-stream, text/event-stream; encoding=base64", true),
            ("text/event-stream, text/event-stream; encoding=base64; q=0.5", false),
            ("text/event-stream; encoding=base64; q=0", false),
            ("text/event-stream; x=\"a,text/event-stream;encoding=base64\"", false),
            ("text/plain; encoding=base64", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
            assert_eq!(accepts_base64(&headers), expected, "{accept}");
        }
    }

    #[test]
    fn latin_text_is_converted() {
        let event = DataEncoding::Latin1
            .event(&[Bytes::from_static(b"caf\xe9 \x80"), Bytes::from_static(b"\xff")]);
        assert_eq!(event, "event: data\ndata:caf\u{e9} \u{20ac}\u{ff}\n\n");
    }
}
