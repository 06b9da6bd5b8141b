//! Ranges of data that may still grow (RFC 9110 section 14, RFC 8673).

use http::StatusCode;
use http::header::CONTENT_RANGE;

use crate::Problem;
use crate::request::query::number;

/// The last position of a range without an end: the largest exact integer of JavaScript, as
/// RFC 8673 recommends.
const ENDLESS: u64 = (1 << 53) - 1;

/// Parses a `Range` without an end, as resuming clients send it. Returns its first position; `None`
/// for other ranges, which a server may ignore.
pub(super) fn first(range: &[u8]) -> Option<u64> {
    let range = std::str::from_utf8(range).ok()?.trim();
    let (unit, positions) = range.split_once('=')?;
    let (first, last) = positions.trim().split_once('-')?;
    let is_endless = last.is_empty() || number(last).is_some_and(|last| last >= ENDLESS);
    number(first).filter(|_| unit.eq_ignore_ascii_case("bytes") && is_endless)
}

/// Returns the `Content-Range` from `first` on of `available` bytes, which are all if the stream is
/// closed.
///
/// # Errors
///
/// 416: the client has more than there is, or all of a closed stream.
pub(super) fn from(first: u64, available: u64, is_closed: bool) -> Result<String, Problem> {
    if first > available || (first == available && is_closed) {
        let detail = if first == available {
            "the client has all data, and the stream is closed".to_owned()
        } else {
            format!("the range begins at byte {first}, and there are {available} bytes")
        };
        let problem =
            Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, "range_not_satisfiable", detail);
        return Err(problem.with(CONTENT_RANGE, format!("bytes */{available}")));
    }
    Ok(if is_closed {
        format!("bytes {first}-{}/{available}", available - 1)
    } else {
        format!("bytes {first}-{ENDLESS}/*")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ranges_without_an_end_are_read() {
        for (range, expected) in [
            ("bytes=0-", Some(0)),
            ("bytes=42-", Some(42)),
            ("Bytes= 42-", Some(42)),
            ("bytes=42-9007199254740991", Some(42)),
            ("bytes=99999999999999999999999-", Some(u64::MAX)),
            ("bytes=1-5", None),
            ("bytes=-5", None),
            ("bytes=1-,5-", None),
            ("bytes=+1-", None),
            ("lines=1-", None),
            ("", None),
        ] {
            assert_eq!(first(range.as_bytes()), expected, "{range:?}");
        }
    }

    #[test]
    fn a_closed_stream_has_an_exact_range_and_an_open_one_has_no_end() {
        let range = |first, closed| match from(first, 10, closed) {
            Ok(range) => range,
            Err(problem) => problem.code().to_owned(),
        };
        assert_eq!(range(3, true), "bytes 3-9/10");
        assert_eq!(range(3, false), "bytes 3-9007199254740991/*");
        assert_eq!(range(10, false), "bytes 10-9007199254740991/*");
        for (first, closed) in [(10, true), (11, true), (11, false)] {
            assert_eq!(range(first, closed), "range_not_satisfiable");
        }
    }
}
