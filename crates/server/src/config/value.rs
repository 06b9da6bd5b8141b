//! Parses durations and sizes within bounds: `30s`, `500ms`, `1MiB`, `64KiB`.
//!
//! Each function returns a parser for its bounds, whose error messages name them.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use bytesize::ByteSize;
use http::Uri;
use streamkeeper::protocol::subscription::SubscriptionId;

use super::path::{bare, written};

/// Maximum duration of a flag. Adding a longer one to a clock could overflow.
pub const LONGEST: Duration = Duration::from_secs(3650 * 24 * 3600);

/// Paths of the server's own routes, below which no streams can live.
const RESERVED: [&str; 2] = ["/healthz", "/readyz"];

/// Maximum size of a flag in bytes.
pub const LARGEST: u64 = 1 << 60;

/// A parser of durations from `least` to [`LONGEST`].
pub fn duration(
    least: Duration,
) -> impl Fn(&str) -> Result<Duration, String> + Clone + Send + Sync + 'static {
    move |text| {
        let accepted = || format!("a time from {least:?} to 3650d, such as 5s, 90s or 2m");
        let time = written_duration(text);
        let time = time.map_err(|error| format!("{error}; expected {}", accepted()))?;
        if (least..=LONGEST).contains(&time) {
            Ok(time)
        } else {
            Err(format!("expected {}", accepted()))
        }
    }
}

/// Parses a duration without bounds.
///
/// # Errors
///
/// The text is not a number with a unit.
pub fn written_duration(text: &str) -> Result<Duration, humantime::DurationError> {
    humantime::parse_duration(bare(text))
}

/// A parser of numbers of bytes from `least` to `most`.
pub fn bytes(
    least: u64,
    most: u64,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    move |text| {
        let refused = || {
            let example = (64 << 10).clamp(least, most);
            let least = ByteSize(least);
            let most = ByteSize(most);
            let kib = example >> 10;
            format!("expected a size from {least} to {most}, such as {kib}KiB or {example}")
        };
        let size = written_size(text).ok_or_else(refused)?;
        if (least..=most).contains(&size) { Ok(size) } else { Err(refused()) }
    }
}

/// Parses a number of bytes without bounds.
pub fn written_size(text: &str) -> Option<u64> {
    let text = bare(text);
    let size = ByteSize::from_str(text).ok()?.as_u64();
    // The parser silently truncates fractions of a byte and numbers beyond 64 bits.
    (!text.starts_with('-') && size < u64::MAX).then_some(size)
}

/// A parser of byte limits for one request, or for many requests together.
pub fn request_bytes(
    least: u64,
) -> impl Fn(&str) -> Result<usize, String> + Clone + Send + Sync + 'static {
    let parse = bytes(least, u32::MAX.into());
    move |text| usize::try_from(parse(text)?).map_err(|error| error.to_string())
}

/// A parser of counts from `least` to `most`.
pub fn count(
    least: usize,
    most: usize,
) -> impl Fn(&str) -> Result<usize, String> + Clone + Send + Sync + 'static {
    move |text| {
        let number = bare(text).parse().ok().filter(|number| (least..=most).contains(number));
        number.ok_or_else(|| format!("expected a number from {least} to {most}"))
    }
}

/// Parses the beginning of URLs, and drops slashes at its end.
pub fn public_url(text: &str) -> Result<String, String> {
    let text = bare(text);
    let refused = "expected a URL without a query, such as https://streams.example";
    let url: Uri = text.parse().map_err(|error| format!("{error}; {refused}"))?;
    let scheme = url.scheme_str().is_some_and(|scheme| ["http", "https"].contains(&scheme));
    if scheme && url.query().is_none() {
        Ok(text.trim_end_matches('/').to_owned())
    } else {
        Err(refused.to_owned())
    }
}

/// Parses the id of a subscription, which need not exist yet.
pub fn subscription_id(text: &str) -> Result<SubscriptionId, String> {
    SubscriptionId::stored(bare(text))
        .map_err(|error| format!("{error}; expected the id of a subscription, such as mail"))
}

/// Parses a URL path below which streams live, and drops slashes at its end. `/` is the empty path.
pub fn base_path(text: &str) -> Result<String, String> {
    let path = bare(text).trim_end_matches('/');
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~".contains(&byte);
    let is_path = bare(text).starts_with('/') && path.bytes().all(is_plain);
    if !is_path || path.split('/').skip(1).any(|segment| ["", ".", ".."].contains(&segment)) {
        let expected =
            "expected a URL path of ASCII letters, digits and `-._~`, such as /v1/stream";
        return Err(expected.to_owned());
    }
    if RESERVED.contains(&path) {
        Err(format!("{path} is reserved; expected another path, such as /v1/stream"))
    } else {
        Ok(path.to_owned())
    }
}

/// Parses the path of a directory, see [`written`].
pub fn path(text: &str) -> Result<PathBuf, String> {
    written(text.as_ref()).map_err(|error| error.to_string())
}

/// Parses the path of a file, see [`written`].
pub fn file(text: &str) -> Result<PathBuf, String> {
    path(text)
}

/// Parses a URL or the path of a file, see [`written`].
pub fn url_or_file(text: &str) -> Result<String, String> {
    if text.contains("://") {
        self::text(text)
    } else {
        Ok(path(text)?.to_string_lossy().into_owned())
    }
}

/// A parser of names of at most `most` bytes that are also valid in NATS.
pub fn name(
    most: usize,
) -> impl Fn(&str) -> Result<String, String> + Clone + Send + Sync + 'static {
    move |text| {
        let text = bare(text);
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if (1..=most).contains(&text.len()) && text.bytes().all(is_plain) {
            Ok(text.to_owned())
        } else {
            Err(format!("expected 1 to {most} ASCII letters, digits, `-` and `_`"))
        }
    }
}

/// Parses a text, which must not be empty. Removes surrounding quotes, which env files keep.
pub fn text(text: &str) -> Result<String, String> {
    match bare(text) {
        "" => Err("expected a text".to_owned()),
        text => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn people_write_units() {
        let parse = duration(Duration::ZERO);
        assert_eq!(parse("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("2m"), Ok(120 * SECOND));
        assert_eq!(parse("3650d"), Ok(LONGEST));
        let size = bytes(0, LARGEST);
        assert_eq!(size("4KiB"), Ok(4096));
        assert_eq!(size("1000"), Ok(1000));
        for bad in ["", "x", "-1", "-1s", "10 parsecs", "1e400"] {
            assert!(parse(bad).is_err() && size(bad).is_err(), "{bad:?}");
        }
        assert_eq!(parse(" 2m\r"), Ok(120 * SECOND));
    }

    #[test]
    fn bounds_are_enforced_and_reported() {
        let message = duration(SECOND)("999ms").expect_err("too short");
        assert!(message.contains("1s") && message.contains("3650d"), "{message}");
        assert_eq!(duration(SECOND)("1s"), Ok(SECOND));
        assert!(duration(SECOND)("3651d").is_err());
        let message = bytes(1024, 4096)("5000").expect_err("too large");
        assert!(message.contains("1.0 KiB") && message.contains("4.0 KiB"), "{message}");
        assert_eq!(bytes(1024, 4096)("1KiB"), Ok(1024));
        for parse in [bytes(1024, 4096), bytes(1024, LARGEST), bytes(128 << 20, LARGEST)] {
            let message = parse("1000").expect_err("too small");
            let (_, examples) = message.split_once("such as ").expect("examples");
            assert!(examples.split(" or ").all(|example| parse(example).is_ok()), "{message}");
        }
        assert!(bytes(0, LARGEST)("18446744073709551615").is_err());
        assert!(bytes(0, LARGEST)("99999999999999999999999999").is_err());
        assert!(request_bytes(1)("4GiB").is_err());
        assert_eq!(count(1, 9)("9"), Ok(9));
        for bad in ["", "0", "10", "-1", "many"] {
            assert!(count(1, 9)(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn names_are_those_of_nats() {
        assert_eq!(name(4)("n-1_").as_deref(), Ok("n-1_"));
        for bad in ["", "n1234", "n.1", "a b", "é"] {
            assert!(name(4)(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_base_path_has_plain_segments() {
        for (text, path) in [("/v1/stream", "/v1/stream"), ("/streams/", "/streams"), ("/", "")] {
            assert_eq!(base_path(text).as_deref(), Ok(path));
        }
        for bad in ["", "streams", "//a", "/a//b", "/../a", "/a?b", "/{a}", "/a%20", "/readyz/"] {
            assert!(base_path(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_public_url_is_absolute() {
        let url = public_url("https://streams.example/deep/");
        assert_eq!(url.as_deref(), Ok("https://streams.example/deep"));
        for bad in
            ["", "streams.example", "/deep", "ftp://a", "https://", "https://a?b", "https://a b"]
        {
            assert!(public_url(bad).is_err(), "{bad:?}");
        }
    }
}
