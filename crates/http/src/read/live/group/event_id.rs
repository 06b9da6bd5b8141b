//! The event id of a reader of many streams: its position in each of them.
//!
//! ```text
//! id        base64url of: a version, then for each stream its key, its position and its branch
//! version   2 if any stream has a branch, otherwise 1
//! key       5 last bytes of the incarnation's UUID, which are random
//! position  varint (LEB128) of: position * 2, plus 1 if the end of the closed stream was sent.
//!           In version 2, that times 2, plus 1 if a branch follows
//! branch    5 last bytes of the branch, if the position is in the data of a later run
//! ```
//!
//! Saved ids of version 1 may have a branch in place of a key.
//!
//! An id may leave out finished streams. It then has a horizon, as the position of the stream
//! `00000`: a closed stream that was created before this time, and is not in the id, is finished.
//!
//! 300 streams of up to 16 GiB each make 4 KiB, or 6 KiB with branches. A proxy may refuse header
//! lines above 8 KiB.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use streamkeeper::StreamId;
use streamkeeper::protocol::stream::Epochs;
use streamkeeper::server::Resumed;

use crate::Problem;

/// Maximum number of open streams that a server follows for one connection.
pub(super) const MAX_STREAMS: usize = 300;

/// Maximum number of streams in an id, including closed ones. Such an id fits into the head of a
/// request.
pub(super) const MAX_POSITIONS: usize = 5000;

/// The key of the horizon, whose position is in milliseconds since 1970.
const HORIZON: Key = [0; KEY_BYTES];

const PLAIN: u8 = 1;
const WITH_BRANCHES: u8 = 2;

/// Length of a stream's key in bytes. Two of 300 streams have the same one in 1 of 24 million
/// cases.
const KEY_BYTES: usize = 5;

type Key = [u8; KEY_BYTES];

/// The positions of an event id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Positions(BTreeMap<Key, Position>);

/// The position in one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) position: u64,
    /// Whether the end of the closed stream was sent.
    pub(super) is_complete: bool,
    branch: Key,
}

impl Position {
    pub(super) fn new(branch: StreamId, position: u64, is_complete: bool) -> Self {
        Self { position, is_complete, branch: key(branch) }
    }
}

impl Positions {
    pub(super) fn insert(&mut self, stream: StreamId, position: Position) {
        self.0.insert(key(stream), position);
    }

    /// What the reader has of a stream; `None` if the id does not list it.
    pub(super) fn resume(&self, stream: StreamId, epochs: &Epochs) -> Option<Resumed> {
        let by_branch = || epochs.branches(stream).find_map(|(branch, _)| self.0.get(&key(branch)));
        let Position { position, is_complete, branch } =
            *self.0.get(&key(stream)).or_else(by_branch)?;
        Some(match epochs.branches(stream).find(|(known, _)| key(*known) == branch) {
            Some((_, end)) if position > end => Resumed::Lost(end),
            Some(_) if is_complete => Resumed::Closed(position),
            Some(_) => Resumed::At(position),
            // The whole run is lost, and nothing says how much of the earlier ones.
            None => Resumed::Lost(0),
        })
    }

    pub(super) fn streams(&self) -> impl Iterator<Item = &Position> {
        self.0.iter().filter(|(key, _)| **key != HORIZON).map(|(_, position)| position)
    }

    pub(super) fn horizon(&self) -> Option<u64> {
        Some(self.0.get(&HORIZON)?.position)
    }

    /// Sets the horizon, unless it has an earlier one.
    pub(super) fn add_horizon(&mut self, horizon: u64) {
        let position = self.horizon().map_or(horizon, |known| known.min(horizon));
        self.0.insert(HORIZON, Position { position, is_complete: false, branch: HORIZON });
    }

    /// Adds the positions on another node. One that it has only kept may be outdated.
    pub(super) fn merge(&mut self, other: &Self) {
        for (key, position) in other.0.iter().filter(|(key, _)| **key != HORIZON) {
            let known = self.0.entry(*key).or_insert(*position);
            *known = *position.max(known);
        }
        other.horizon().inspect(|horizon| self.add_horizon(*horizon));
    }

    /// Adds the positions of streams that are only in `others`.
    pub(super) fn add_missing(&mut self, others: &Self) {
        for (key, position) in &others.0 {
            self.0.entry(*key).or_insert(*position);
        }
    }

    pub(super) fn encode(&self) -> String {
        let has_branches = self.0.iter().any(|(key, position)| *key != position.branch);
        let mut bytes = vec![if has_branches { WITH_BRANCHES } else { PLAIN }];
        for (key, Position { position, is_complete, branch }) in &self.0 {
            let value = 2 * position + u64::from(*is_complete);
            bytes.extend(key);
            write_varint(&mut bytes, value << u8::from(has_branches) | u64::from(key != branch));
            if key != branch {
                bytes.extend(branch);
            }
        }
        URL_SAFE_NO_PAD.encode(&bytes)
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.as_bytes()).ok()?;
        let [version @ (PLAIN | WITH_BRANCHES), ref entries @ ..] = bytes[..] else { return None };
        let mut rest = entries;
        let mut positions = BTreeMap::new();
        while let Some((key, after)) = rest.split_first_chunk::<KEY_BYTES>() {
            let (value, after) = read_varint(after)?;
            let has_branch = version == WITH_BRANCHES && value % 2 == 1;
            let (branch, after) =
                if has_branch { after.split_first_chunk()? } else { (key, after) };
            let value = value >> u8::from(version == WITH_BRANCHES);
            let position =
                Position { position: value / 2, is_complete: value % 2 == 1, branch: *branch };
            positions.insert(*key, Some(position).filter(|it| it.position < 1 << 62)?);
            rest = after;
        }
        rest.is_empty().then_some(Self(positions))
    }
}

/// The creation time of a stream in milliseconds since 1970, with which its id begins.
pub(super) fn created(stream: StreamId) -> u64 {
    stream.as_uuid().as_u64_pair().0 >> 16
}

pub(super) fn check_count(streams: usize, most: usize, kind: &str) -> Result<(), Problem> {
    if streams <= most {
        return Ok(());
    }
    metrics::counter!("streamkeeper_live_reads_refused_total").increment(1);
    let detail = format!(
        "one connection follows at most {most} {kind}, and these are more: use a longer prefix, or several \
         connections"
    );
    Err(Problem::invalid("too_many_streams", detail))
}

fn key(stream: StreamId) -> Key {
    let [.., a, b, c, d, e] = *stream.as_uuid().as_bytes();
    [a, b, c, d, e]
}

fn write_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value > 0x7f {
        bytes.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    bytes.push(value.to_le_bytes()[0]);
}

/// Returns the value and the bytes after it.
fn read_varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let length = bytes.iter().position(|byte| byte & 0x80 == 0)? + 1;
    let (varint, rest) = bytes.split_at(length);
    let add = |value: u64, byte: &u8| Some(value.checked_mul(0x80)? + u64::from(byte & 0x7f));
    Some((varint.iter().rev().try_fold(0, add)?, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn positions(count: u128, position: u64) -> Positions {
        let mut positions = Positions::default();
        for number in 1..=count {
            let id = StreamId::new(Uuid::from_u128(number));
            positions.insert(id, Position::new(id, position, false));
        }
        positions
    }

    #[test]
    fn the_positions_of_all_streams_fit_into_a_header() {
        let most = u128::try_from(MAX_STREAMS).unwrap();
        assert!(positions(most, (1 << 34) - 1).encode().len() <= 4096);
        assert!(positions(most, 9_999_999_999_999_999).encode().len() <= 8000 - 1000);
        assert_eq!(positions(0, 0).encode(), "AQ");
    }

    #[test]
    fn only_whole_ids_are_accepted() {
        let id = positions(2, 1000).encode();
        assert!(Positions::decode(&id).is_some());
        for wrong in ["", "A", "AA", "now", "-1", "AQ==", "AQ A", &id[..id.len() - 2], "\u{e9}"] {
            assert_eq!(Positions::decode(wrong), None, "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn an_id_is_read_as_it_was_written(
            streams in prop::collection::btree_map(any::<u128>(), (0..u64::MAX / 4, any::<(bool, Option<u128>)>()), 0..40),
        ) {
            let mut positions = Positions::default();
            for (id, (position, (is_complete, branch))) in &streams {
                let branch = StreamId::new(Uuid::from_u128(branch.unwrap_or(*id)));
                let id = StreamId::new(Uuid::from_u128(*id));
                positions.insert(id, Position::new(branch, *position, *is_complete));
            }
            let id = positions.encode();
            prop_assert!(id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)));
            prop_assert_eq!(Positions::decode(&id), Some(positions));
        }

        #[test]
        fn any_text_is_safe(text in "[A-Za-z0-9_-]{0,60}|\\PC*") {
            if let Some(positions) = Positions::decode(&text) {
                prop_assert_eq!(Positions::decode(&positions.encode()), Some(positions));
            }
        }
    }
}
