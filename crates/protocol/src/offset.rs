//! Offsets: tokens for positions in a stream (PROTOCOL.md section 8).

use core::fmt::NumBuffer;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Timestamp;

/// Number of digits in each half of an offset token.
const HALF: usize = 16;
/// Length of a token in bytes.
const TOKEN_BYTES: usize = 2 * HALF + 1;
/// Maximum position: the largest number with sixteen digits.
pub(crate) const MAX_POSITION: u64 = 9_999_999_999_999_999;

/// Maximum epoch that is generated. Both halves of a token are then exact integers in every
/// language.
pub(crate) const MAX_EPOCH: u64 = (1 << 53) - 1;

/// The first half of an offset, with its origin, which tokens do not contain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OffsetEpoch(u64);

impl OffsetEpoch {
    /// The bit of an epoch that a run has begun.
    const OF_RUN: u64 = 1 << 63;
    /// Stands for any epoch. No token parses to it.
    const ANY: Self = Self(1 << 62);

    pub(crate) const fn of_stream(number: u64) -> Self {
        Self(number)
    }

    pub(crate) const fn of_run(number: u64) -> Self {
        Self(number | Self::OF_RUN)
    }

    pub(crate) const fn number(self) -> u64 {
        self.0 & !(Self::OF_RUN | Self::ANY.0)
    }

    pub(crate) const fn is_of_run(self) -> bool {
        self.0 & Self::OF_RUN != 0
    }
}

/// A position in a stream, in bytes from its start, with the epoch of the data before it.
///
/// The token has the form `\d{16}_\d{16}`: the [epoch](crate::stream::Epochs) and the
/// position. Both are zero-padded decimal numbers, so that the tokens of a stream sort like its
/// positions. A fork shares the offsets of its source.
///
/// Comparison only considers positions. Use [`names`](Self::names) to check the incarnation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Offset {
    epoch: OffsetEpoch,
    position: u64,
}

/// The token is not a valid offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "an offset is 16 digits, an underscore and 16 digits, or -1, or now, or a time such as @2030-01-31T12:00:00Z, or a number of messages before an offset or the end, such as now-50"
)]
pub struct InvalidOffset;

impl Offset {
    /// The start of a stream.
    pub const ZERO: Self = Self::new(0);

    /// The offset of a position in bytes, in any incarnation. Its token has no epoch, so a server
    /// accepts that only for position zero.
    pub const fn new(position: u64) -> Self {
        Self { epoch: OffsetEpoch::ANY, position }
    }

    pub(crate) const fn in_epoch(epoch: OffsetEpoch, position: u64) -> Self {
        Self { epoch, position }
    }

    /// The number of the epoch; `None` if the offset is valid in any. The token of only zeros is.
    pub(crate) const fn epoch(self) -> Option<u64> {
        let is_any =
            self.epoch.0 == OffsetEpoch::ANY.0 || (self.epoch.0 == 0 && self.position == 0);
        if is_any { None } else { Some(self.epoch.number()) }
    }

    /// The part of an entity tag that tells the data of a later run from data that was lost.
    #[doc(hidden)]
    pub fn run_tag(self) -> Option<String> {
        self.epoch.is_of_run().then(|| format!("e{}", self.epoch.number()))
    }

    /// The offset some bytes earlier in the same epoch; `None` before the start of the stream.
    #[doc(hidden)]
    pub fn earlier(self, bytes: u64) -> Option<Self> {
        Some(Self { position: self.position.checked_sub(bytes)?, ..self })
    }

    /// The position in bytes from the start of the stream.
    pub const fn position(self) -> u64 {
        self.position
    }

    /// Whether this offset refers to `place`, an offset computed from the stream itself. The
    /// position must be equal, and so must the epoch, if this offset has one.
    pub const fn names(self, place: Self) -> bool {
        self.position == place.position
            && !matches!(self.epoch(), Some(epoch) if epoch != place.epoch.number())
    }

    /// The token in ASCII. Every response contains one, so this avoids the overhead of `fmt`.
    pub fn token(self) -> [u8; TOKEN_BYTES] {
        let mut token = [b'0'; TOKEN_BYTES];
        token[HALF] = b'_';
        write_half(&mut token[..HALF], self.epoch.number());
        write_half(&mut token[HALF + 1..], self.position);
        token
    }
}

/// Writes a number right-aligned over the zeros in `half`.
fn write_half(half: &mut [u8], number: u64) {
    let mut digits = NumBuffer::new();
    let digits = number.min(MAX_POSITION).format_into(&mut digits).as_bytes();
    half[HALF - digits.len()..].copy_from_slice(digits);
}

impl PartialEq for Offset {
    fn eq(&self, other: &Self) -> bool {
        self.position == other.position
    }
}

impl Eq for Offset {}

impl PartialOrd for Offset {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Offset {
    fn cmp(&self, other: &Self) -> Ordering {
        self.position.cmp(&other.position)
    }
}

impl Hash for Offset {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.position.hash(state);
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.token()).unwrap_or_default())
    }
}

impl Serialize for Offset {
    /// Serializes the offset as its token.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Offset {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

impl FromStr for Offset {
    type Err = InvalidOffset;

    fn from_str(token: &str) -> Result<Self, InvalidOffset> {
        let bytes = token.as_bytes();
        let well_formed = bytes.len() == TOKEN_BYTES
            && bytes.iter().enumerate().all(|(i, b)| match i {
                HALF => *b == b'_',
                _ => b.is_ascii_digit(),
            });
        if !well_formed {
            return Err(InvalidOffset);
        }
        let number = |digits: &[u8]| {
            digits.iter().fold(0, |number: u64, digit| number * 10 + u64::from(*digit - b'0'))
        };
        Ok(Self::in_epoch(OffsetEpoch(number(&bytes[..HALF])), number(&bytes[HALF + 1..])))
    }
}

/// The start of a read, from the `offset` query parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// `-1`, or no offset: the earliest available data.
    Start,
    /// `now`: the tail at the time of the request.
    Now,
    /// A token that an earlier response returned.
    At(Offset),
    /// `@` and a time: messages appended at or after this time, possibly with some earlier ones. An
    /// extension.
    Since(Timestamp),
    /// `now-` and a number: this many messages before the tail. Fewer if they do not fit into the
    /// page or into 64 MiB. An extension.
    Last(u32),
    /// A token, `-` and a number: this many messages before the token. The page ends at the token,
    /// and a live read continues after it. An extension.
    Before(Offset, u32),
}

impl ReadFrom {
    /// Whether the start must be found by counting messages backwards.
    pub const fn counts_back(self) -> bool {
        matches!(self, Self::Last(_) | Self::Before(..))
    }
}

impl From<Offset> for ReadFrom {
    fn from(offset: Offset) -> Self {
        Self::At(offset)
    }
}

impl FromStr for ReadFrom {
    type Err = InvalidOffset;

    fn from_str(token: &str) -> Result<Self, InvalidOffset> {
        match token {
            "-1" => Ok(Self::Start),
            "now" => Ok(Self::Now),
            _ => match token.strip_prefix('@') {
                Some(time) => since(time).ok_or(InvalidOffset),
                None => token.parse().map(Self::At).or_else(|error| back(token).ok_or(error)),
            },
        }
    }
}

fn back(token: &str) -> Option<ReadFrom> {
    let (end, count) = token.split_once('-')?;
    let is_number = !count.is_empty() && count.bytes().all(|byte| byte.is_ascii_digit());
    // Larger numbers are reduced to `u32::MAX`, which already exceeds the limits of a page.
    let count = is_number.then(|| count.parse().unwrap_or(u32::MAX))?;
    match end {
        "now" => Some(ReadFrom::Last(count)),
        end => end.parse().ok().map(|end| ReadFrom::Before(end, count)),
    }
}

fn since(time: &str) -> Option<ReadFrom> {
    // In a query, the plus sign of a time zone is decoded as a space.
    let time = match time.rsplit_once(' ') {
        Some((time, zone)) if zone.len() == 5 => format!("{time}+{zone}"),
        _ => time.to_owned(),
    };
    Timestamp::parse_rfc3339(&time).ok().map(ReadFrom::Since)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn tokens_are_two_padded_decimal_halves() {
        assert_eq!(Offset::new(42).to_string(), "0000000000000000_0000000000000042");
        assert_eq!("0000000000000000_0000000000000042".parse(), Ok(Offset::new(42)));
        assert_eq!("-1".parse(), Ok(ReadFrom::Start));
        assert_eq!("now".parse(), Ok(ReadFrom::Now));
        assert_eq!(ReadFrom::from(Offset::new(42)), ReadFrom::At(Offset::new(42)));
        let json = serde_json::to_string(&Offset::new(42)).unwrap();
        assert_eq!(json, r#""0000000000000000_0000000000000042""#);
        assert_eq!(serde_json::from_str::<Offset>(&json).unwrap(), Offset::new(42));
        assert!(serde_json::from_str::<Offset>("42").is_err());
    }

    #[test]
    fn a_time_is_a_place_to_read_from() {
        let noon = Timestamp::parse_rfc3339("2030-01-31T12:00:00Z").unwrap();
        for time in
            ["@2030-01-31T12:00:00Z", "@2030-01-31T14:00:00+02:00", "@2030-01-31T14:00:00 02:00"]
        {
            assert_eq!(time.parse(), Ok(ReadFrom::Since(noon)), "{time}");
        }
        for bad in ["@", "@noon", "2030-01-31T12:00:00Z", "@1769860800"] {
            assert_eq!(bad.parse::<ReadFrom>(), Err(InvalidOffset), "{bad}");
        }
    }

    #[test]
    fn a_number_of_messages_leads_back_from_a_place() {
        assert_eq!("now-50".parse(), Ok(ReadFrom::Last(50)));
        let token = Offset::in_epoch(OffsetEpoch(7), 42).to_string();
        let before = ReadFrom::Before(Offset::in_epoch(OffsetEpoch(7), 42), 3);
        assert_eq!(format!("{token}-3").parse(), Ok(before));
        assert_eq!("now-99999999999999999999".parse(), Ok(ReadFrom::Last(u32::MAX)));
        for bad in ["now-", "now--1", "now-+1", "now-1.5", "-1-3", "-3", "-", "now-3-3"] {
            assert_eq!(bad.parse::<ReadFrom>(), Err(InvalidOffset), "{bad}");
        }
    }

    #[test]
    fn other_tokens_are_refused() {
        for bad in [
            "",
            "0",
            "-2",
            "NOW",
            "0000000000000000_000000000000004",
            "a,b",
            "1_2",
            "..",
            "0000000000000000-0000000000000042",
            "0000000000000000_000000000000004\n",
            "+000000000000000_0000000000000042",
            "0000000000000000_00000000000000421",
            "\u{0661}000000000000000_0000000000000000",
        ] {
            assert_eq!(bad.parse::<ReadFrom>(), Err(InvalidOffset), "{bad:?}");
        }
    }

    #[test]
    fn a_token_names_only_its_own_epoch() {
        let place = Offset::in_epoch(OffsetEpoch(7), 42);
        assert_eq!(place.to_string(), "0000000000000007_0000000000000042");
        let named = |token: &str| token.parse::<Offset>().unwrap().names(place);
        assert!(named("0000000000000007_0000000000000042"));
        assert!(!named("0000000000000000_0000000000000042"));
        assert!(Offset::new(42).names(place));
        assert!(!named("0000000000000008_0000000000000042"));
        assert!(!named("0000000000000007_0000000000000041"));
    }

    proptest! {
        #[test]
        fn tokens_sort_as_positions(a in 0..=MAX_POSITION, b in 0..=MAX_POSITION) {
            let x = Offset::new(a);
            let y = Offset::new(b);
            prop_assert_eq!(x.to_string().cmp(&y.to_string()), a.cmp(&b));
            prop_assert_eq!(x.to_string().parse::<Offset>(), Ok(x));
        }

        #[test]
        fn parsing_never_panics(token in ".*") {
            let _ = token.parse::<ReadFrom>();
        }
    }
}
