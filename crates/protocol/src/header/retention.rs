//! `Stream-Retention-*`, our extension: the retention limits of a stream.

use std::fmt;
use std::num::NonZeroU64;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::decimal::{canonical_decimal, decimal};
use super::ttl::MAX_TTL_SECONDS;

/// The largest retention limit in messages or bytes: the largest position that an offset can name.
pub const MAX_RETENTION_LIMIT: u64 = 9_999_999_999_999_999;

/// The longest retention age, in milliseconds: a hundred years, as for a TTL.
const MAX_MILLIS: u64 = MAX_TTL_SECONDS * 1_000;

/// Maximum age of messages: 1 ms to a hundred years, in whole milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MaxAge(u64);

/// Error for an invalid retention limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidRetention {
    /// Not a positive whole number in plain decimal notation.
    #[error("a retention limit must be a whole number from 1 on: digits only, no leading zeros")]
    NotPositive,
    /// Not a positive number of seconds with at most three decimal places.
    #[error(
        "Stream-Retention-Max-Age must be a positive number of seconds with at most three decimal \
         places, such as 3600 or 0.25"
    )]
    NotAnAge,
    /// A number of messages or bytes beyond [`MAX_RETENTION_LIMIT`].
    #[error("a retention limit must be at most {MAX_RETENTION_LIMIT}")]
    TooLarge,
    /// An age beyond [`MAX_TTL_SECONDS`].
    #[error("Stream-Retention-Max-Age must be at most {MAX_TTL_SECONDS} seconds")]
    TooLong,
}

impl MaxAge {
    /// An age in milliseconds.
    pub fn from_millis(millis: u64) -> Result<Self, InvalidRetention> {
        match millis {
            0 => Err(InvalidRetention::NotAnAge),
            millis if millis > MAX_MILLIS => Err(InvalidRetention::TooLong),
            millis => Ok(Self(millis)),
        }
    }

    /// The nearest age that is allowed: whole milliseconds, at least one, at most a hundred years.
    pub fn saturating(age: Duration) -> Self {
        Self(u64::try_from(age.as_millis()).unwrap_or(u64::MAX).clamp(1, MAX_MILLIS))
    }

    /// The age in milliseconds.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// The age as a duration.
    pub const fn duration(self) -> Duration {
        Duration::from_millis(self.0)
    }
}

impl fmt::Display for MaxAge {
    /// Writes the header's value: seconds, with as many decimal places as necessary.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0 / 1_000;
        let millis = self.0 % 1_000;
        if millis == 0 {
            return write!(f, "{seconds}");
        }
        let decimals = format!("{millis:03}");
        write!(f, "{seconds}.{}", decimals.trim_end_matches('0'))
    }
}

impl Serialize for MaxAge {
    /// Writes milliseconds.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.0)
    }
}

impl<'de> Deserialize<'de> for MaxAge {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_millis(u64::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// Parses `Stream-Retention-Max-Messages` or `Stream-Retention-Max-Bytes`.
pub fn retention_limit(value: &[u8]) -> Result<NonZeroU64, InvalidRetention> {
    let number = canonical_decimal(value).and_then(NonZeroU64::new);
    let number = number.ok_or(InvalidRetention::NotPositive)?;
    if number.get() <= MAX_RETENTION_LIMIT { Ok(number) } else { Err(InvalidRetention::TooLarge) }
}

/// Parses `Stream-Retention-Max-Age`: seconds, with up to three decimal places.
pub fn retention_age(value: &[u8]) -> Result<MaxAge, InvalidRetention> {
    let (seconds, decimals) = match value.iter().position(|byte| *byte == b'.') {
        None => (value, None),
        Some(point) => (&value[..point], Some(&value[point + 1..])),
    };
    let seconds = canonical_decimal(seconds).ok_or(InvalidRetention::NotAnAge)?;
    let millis = decimals.map_or(Some(0), millis).ok_or(InvalidRetention::NotAnAge)?;
    MaxAge::from_millis(seconds.saturating_mul(1_000).saturating_add(millis))
}

/// One to three decimal places of a second, in milliseconds.
fn millis(decimals: &[u8]) -> Option<u64> {
    let scale = match decimals.len() {
        1 => 100,
        2 => 10,
        3 => 1,
        _ => return None,
    };
    Some(decimal(decimals)? * scale)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn positive_numbers_are_limits() {
        assert_eq!(retention_limit(b"1").map(NonZeroU64::get), Ok(1));
        let most = MAX_RETENTION_LIMIT.to_string();
        assert_eq!(retention_limit(most.as_bytes()).map(NonZeroU64::get), Ok(MAX_RETENTION_LIMIT));
        for large in ["10000000000000000", "18446744073709551615", "18446744073709551616"] {
            assert_eq!(retention_limit(large.as_bytes()), Err(InvalidRetention::TooLarge));
        }
        for bad in ["", "0", "-1", "+1", "01", "1.5", "1e3", " 1", "x"] {
            let expected = Err(InvalidRetention::NotPositive);
            assert_eq!(retention_limit(bad.as_bytes()), expected, "{bad}");
        }
    }

    #[test]
    fn ages_are_seconds_and_milliseconds() {
        let age = |text: &str| retention_age(text.as_bytes()).map(MaxAge::as_millis);
        assert_eq!(age("3155760000"), Ok(MAX_TTL_SECONDS * 1_000));
        for (text, millis, expected) in [
            ("1", 1_000, "1"),
            ("0.5", 500, "0.5"),
            ("0.250", 250, "0.25"),
            ("0.001", 1, "0.001"),
            ("60.07", 60_070, "60.07"),
        ] {
            assert_eq!(age(text), Ok(millis), "{text}");
            assert_eq!(retention_age(text.as_bytes()).unwrap().to_string(), expected);
        }
        for long in ["3155760001", "3155760000.001", "99999999999999999999999"] {
            assert_eq!(age(long), Err(InvalidRetention::TooLong), "{long}");
        }
        for bad in ["", "0", "0.000", "-1", "+1", "01", "1.", ".5", "0.0001", "1e3", " 1", "x"] {
            assert_eq!(age(bad), Err(InvalidRetention::NotAnAge), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn every_age_is_read_back(millis in 1..=MAX_MILLIS) {
            let age = MaxAge::from_millis(millis).unwrap();
            prop_assert_eq!(retention_age(age.to_string().as_bytes()), Ok(age));
        }

        #[test]
        fn parsing_never_panics(value: Vec<u8>, digits in "[0-9.]*") {
            let _ = (retention_age(&value), retention_age(digits.as_bytes()));
            let _ = retention_limit(&value);
        }
    }
}
