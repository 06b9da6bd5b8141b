//! Timestamps in milliseconds. Callers pass them in; this crate never reads a clock.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, SecondsFormat, Utc};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// 0000-01-01T00:00:00Z, the earliest time in RFC 3339.
const FIRST_NAMED: i64 = -62_167_219_200_000;
/// 9999-12-31T23:59:59.999Z, the latest time in RFC 3339.
const LAST_NAMED: i64 = 253_402_300_799_999;

/// Milliseconds since the Unix epoch.
///
/// Converts from and to [`DateTime<Utc>`] and [`SystemTime`]. Fractions of a millisecond are cut
/// off. Times outside the range of the other type become the nearest valid time.
///
/// ```
/// use std::time::SystemTime;
/// use streamkeeper_protocol::Timestamp;
///
/// let time = Timestamp::parse_rfc3339("2030-01-31T12:00:00Z")?;
/// assert_eq!(Timestamp::from(SystemTime::from(time)), time);
/// # Ok::<(), streamkeeper_protocol::InvalidTimestamp>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(i64);

/// The text is not a valid timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not an RFC 3339 timestamp of the years 0000 to 9999 in UTC, such as 2030-01-31T12:00:00Z")]
pub struct InvalidTimestamp;

impl Timestamp {
    /// The earliest representable time.
    pub const MIN: Self = Self(i64::MIN);

    /// Creates a timestamp from milliseconds since the Unix epoch.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Milliseconds since the Unix epoch.
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    /// Parses an RFC 3339 timestamp with any offset from UTC. Its year in UTC must have four
    /// digits, so that it can be formatted again.
    pub fn parse_rfc3339(text: &str) -> Result<Self, InvalidTimestamp> {
        let time = DateTime::parse_from_rfc3339(text).map_err(|_| InvalidTimestamp)?;
        let millis = time.timestamp_millis();
        if (FIRST_NAMED..=LAST_NAMED).contains(&millis) {
            Ok(Self(millis))
        } else {
            Err(InvalidTimestamp)
        }
    }

    /// Formats the timestamp in RFC 3339, in UTC, with milliseconds.
    ///
    /// RFC 3339 only has four-digit years. Times outside that range become the nearest valid time.
    pub fn to_rfc3339(self) -> String {
        let named = Self(self.0.clamp(FIRST_NAMED, LAST_NAMED));
        DateTime::<Utc>::from(named).to_rfc3339_opts(SecondsFormat::Millis, true)
    }

    /// This time plus a duration; saturates instead of overflowing.
    pub fn plus(self, duration: Duration) -> Self {
        let millis = i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        Self(self.0.saturating_add(millis))
    }

    /// The time from `earlier` to this one; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        let millis = self.0.saturating_sub(earlier.0);
        Duration::from_millis(u64::try_from(millis).unwrap_or(0))
    }
}

impl From<DateTime<Utc>> for Timestamp {
    fn from(time: DateTime<Utc>) -> Self {
        Self(time.timestamp_millis())
    }
}

impl From<Timestamp> for DateTime<Utc> {
    fn from(time: Timestamp) -> Self {
        let nearest = if time.0 < 0 { Self::MIN_UTC } else { Self::MAX_UTC };
        Self::from_timestamp_millis(time.0).unwrap_or(nearest)
    }
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        Self(match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => millis(after),
            // Round towards the past, so that the order of times is preserved.
            Err(before) => -millis(before.duration() + Duration::from_nanos(999_999)),
        })
    }
}

impl From<Timestamp> for SystemTime {
    fn from(time: Timestamp) -> Self {
        let span = Duration::from_millis(time.0.unsigned_abs());
        let time = if time.0 < 0 {
            Self::UNIX_EPOCH.checked_sub(span)
        } else {
            Self::UNIX_EPOCH.checked_add(span)
        };
        // Only reached on platforms that store seconds in fewer than 64 bits. We know of none.
        time.unwrap_or(Self::UNIX_EPOCH)
    }
}

impl Serialize for Timestamp {
    /// Serializes milliseconds since the Unix epoch.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_i64(self.0)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        i64::deserialize(deserializer).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc3339_is_read_with_any_offset_and_written_in_utc() {
        let time = Timestamp::parse_rfc3339("2030-01-31T14:00:00.5+02:00").unwrap();
        assert_eq!(time.to_rfc3339(), "2030-01-31T12:00:00.500Z");
        assert_eq!(Timestamp::parse_rfc3339(&time.to_rfc3339()), Ok(time));
    }

    #[test]
    fn other_texts_are_refused() {
        for bad in ["", "tomorrow", "2030-01-31", "1893456000", "2030-02-31T00:00:00Z"] {
            assert_eq!(Timestamp::parse_rfc3339(bad), Err(InvalidTimestamp), "{bad:?}");
        }
    }

    #[test]
    fn every_time_that_is_read_can_be_written_and_read_again() {
        for text in ["9999-12-31T23:59:59-23:59", "0000-01-01T00:00:00+23:59"] {
            assert_eq!(Timestamp::parse_rfc3339(text), Err(InvalidTimestamp), "{text}");
        }
        for text in ["9999-12-31T23:59:59.999Z", "0000-01-01T00:00:00.000Z"] {
            assert_eq!(Timestamp::parse_rfc3339(text).unwrap().to_rfc3339(), text);
        }
        for millis in [i64::MIN, i64::MAX, LAST_NAMED + 1, FIRST_NAMED - 1] {
            let written = Timestamp::from_millis(millis).to_rfc3339();
            assert!(Timestamp::parse_rfc3339(&written).is_ok(), "{written}");
        }
    }

    #[test]
    fn other_types_of_time_convert() {
        for millis in [0, 1, -1, 1_900_000_000_123, -1_900_000_000_123] {
            let time = Timestamp::from_millis(millis);
            assert_eq!(Timestamp::from(DateTime::<Utc>::from(time)), time);
            assert_eq!(Timestamp::from(SystemTime::from(time)), time);
        }
        let fine = SystemTime::UNIX_EPOCH + Duration::from_micros(1_999);
        assert_eq!(Timestamp::from(fine), Timestamp::from_millis(1));
        let past = SystemTime::UNIX_EPOCH - Duration::from_micros(1_999);
        assert_eq!(Timestamp::from(past), Timestamp::from_millis(-2));
        let far = DateTime::<Utc>::from(Timestamp::from_millis(i64::MAX));
        assert_eq!(far, DateTime::<Utc>::MAX_UTC);
    }

    #[test]
    fn arithmetic_saturates() {
        let far = Timestamp::from_millis(i64::MAX);
        assert_eq!(far.plus(Duration::MAX), far);
        assert_eq!(Timestamp::from_millis(0).since(far), Duration::ZERO);
        assert!(!far.to_rfc3339().is_empty());
    }
}
