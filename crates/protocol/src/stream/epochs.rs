//! The epochs of a stream's offsets. They tell its offsets from those of other streams, of an
//! earlier stream with its name, and of data that it has lost.
//!
//! A stream begins with the epoch of its id. A fork begins with those of its source. Each
//! [run](super::Run) that appends to a stream adds one.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

use super::{Ancestor, StreamId};
use crate::Offset;
use crate::offset::{MAX_EPOCH, OffsetEpoch};

/// The start of the epoch clock, in milliseconds since 1970: the year 2020. Its 41 bits last until
/// 2089.
const FIRST_MILLIS: u64 = 1_577_836_800_000;
/// Number of bits in an epoch that tell the streams of one millisecond apart.
const SERIAL_BITS: u32 = 12;
const SERIAL: u64 = (1 << SERIAL_BITS) - 1;

/// The version of the UUID of a run point. Streams have version 7.
const POINT_VERSION: u64 = 8;
/// The byte before the position in a run point.
const POINT_TAG: u64 = 0xa5;
/// Number of bits for the position in a run point.
const POSITION_BITS: u32 = 56;

/// The epochs of a stream, which grow with its positions, so that tokens sort in stream order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epochs {
    /// Most streams have none.
    #[serde(serialize_with = "write_spans", deserialize_with = "read_spans")]
    earlier: Option<Arc<Vec<Span>>>,
    last: OffsetEpoch,
}

/// An epoch with its last position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Span {
    epoch: OffsetEpoch,
    until: u64,
}

impl Epochs {
    /// The epochs of a new stream that is no fork.
    pub fn of(id: StreamId) -> Self {
        Self { earlier: None, last: OffsetEpoch::of_stream(epoch_of(id)) }
    }

    /// The epochs of a stored stream, from its ancestors and its [`points`](Self::points). `None`
    /// if one of these is no point.
    pub(super) fn stored(id: StreamId, lineage: &[Ancestor], points: &[StreamId]) -> Option<Self> {
        let mut points = points.iter().copied().peekable();
        let mut epochs = Self::of(lineage.first().map_or(id, |first| first.id));
        let successors = lineage.iter().skip(1).map(|ancestor| ancestor.id).chain([id]);
        for (Ancestor { until, .. }, successor) in lineage.iter().zip(successors) {
            let is_before = |point: &StreamId| position_of(*point).is_some_and(|at| at < *until);
            while let Some(point) = points.next_if(is_before) {
                epochs.add_point(point);
            }
            epochs.begin(*until, OffsetEpoch::of_stream(epochs.at_least(epoch_of(successor))));
        }
        points.all(|point| epochs.add_point(point)).then_some(epochs)
    }

    /// Returns the offset of a position. For inherited data, a fork returns the same offsets as the
    /// stream that stores the data.
    pub fn offset(&self, position: u64) -> Offset {
        Offset::in_epoch(self.span(self.index_of(position)).epoch, position)
    }

    /// Whether an offset from a client belongs to this stream. A later epoch than that of its
    /// position is valid too, because whoever has it has seen the same earlier data.
    pub fn has(&self, offset: Offset) -> bool {
        self.end_of(offset).is_some_and(|end| offset.position() <= end)
    }

    /// The position at which a read of an offset begins; `None` if the offset is stale. One byte
    /// beyond the end of an epoch means that end, because Yjs stores offsets plus one.
    pub(super) fn start_of_read(&self, offset: Offset) -> Option<u64> {
        let end = self.end_of(offset)?;
        (offset.position() <= end.saturating_add(1)).then_some(offset.position().min(end))
    }

    /// Whether an entity tag with this [run tag](Offset::run_tag) is of the data up to a position.
    #[doc(hidden)]
    pub fn has_tag(&self, tag: Option<&str>, position: u64) -> bool {
        let mut later = (self.index_of(position)..=self.earlier().len()).map(|at| self.span(at));
        later.any(|span| Offset::in_epoch(span.epoch, position).run_tag().as_deref() == tag)
    }

    /// The *run points*, oldest first. Each says at which position a run has begun which epoch.
    /// Storage keeps them with the state.
    ///
    /// A point has the form of a [`StreamId`], so that the creation of a fork can list its points
    /// before its ancestors.
    pub fn points(&self) -> impl DoubleEndedIterator<Item = StreamId> {
        self.runs().map(|(position, epoch)| point(epoch, position))
    }

    /// Whether an id is a [run point](Self::points), and not that of a stream.
    #[doc(hidden)]
    pub fn is_point(id: StreamId) -> bool {
        position_of(id).is_some()
    }

    /// The last position in the epoch of the data that follows a position.
    #[doc(hidden)]
    pub fn end_after(&self, position: u64) -> u64 {
        self.span(self.index_of(position.saturating_add(1))).until
    }

    /// The last offset of each epoch before the current one, oldest first.
    #[doc(hidden)]
    pub fn ends(&self) -> impl Iterator<Item = Offset> {
        self.earlier().iter().map(|span| Offset::in_epoch(span.epoch, span.until))
    }

    /// The position at which each run has begun to append, oldest first.
    pub fn run_starts(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.runs().map(|(position, _)| position)
    }

    /// The *branch* that has a position: the stream's id, or another id for the data of each later
    /// run. For readers that keep positions, not offsets.
    pub fn branch(&self, id: StreamId, position: u64) -> StreamId {
        let mut before = (0..=self.index_of(position)).rev().map(|at| self.span(at).epoch);
        before.find(|epoch| epoch.is_of_run()).map_or(id, |epoch| branch(id, epoch))
    }

    /// All [branches](Self::branch), newest first, each with its last position.
    pub fn branches(&self, id: StreamId) -> impl Iterator<Item = (StreamId, u64)> {
        let ids = self.runs().rev().map(move |(_, epoch)| branch(id, epoch)).chain([id]);
        ids.zip([u64::MAX].into_iter().chain(self.run_starts().rev()))
    }

    /// Adds the next point, unless it is the last one. Returns `false` if the id is no point.
    pub(super) fn add_point(&mut self, id: StreamId) -> bool {
        let Some(position) = position_of(id) else { return false };
        if self.last_run() != Some((position, epoch_of(id))) {
            self.begin(position, OffsetEpoch::of_run(self.at_least(epoch_of(id))));
        }
        true
    }

    /// Begins an epoch after a position, a step beyond the last one.
    pub(super) fn step(&mut self, position: u64, step: u64) {
        self.begin(position, OffsetEpoch::of_run(stepped(self.last, step)));
    }

    /// Whether the last epoch began with this [`step`](Self::step).
    pub(super) fn ends_with(&self, step: u64) -> bool {
        let before = self.earlier().last();
        before.is_some_and(|before| self.last == OffsetEpoch::of_run(stepped(before.epoch, step)))
    }

    /// The last point, if its epoch begins after this position.
    pub(super) fn point_at(&self, position: u64) -> Option<StreamId> {
        self.last_run().filter(|(at, _)| *at == position).map(|_| point(self.last, position))
    }

    /// Whether the last epoch is that of an id, and so belongs to no other stream.
    pub(super) fn ends_in_epoch_of(&self, id: StreamId) -> bool {
        self.last.number() == epoch_of(id)
    }

    fn begin(&mut self, after: u64, epoch: OffsetEpoch) {
        let earlier = Arc::make_mut(self.earlier.get_or_insert_default());
        let until = after.max(earlier.last().map_or(0, |span| span.until));
        earlier.push(Span { epoch: std::mem::replace(&mut self.last, epoch), until });
    }

    /// Raises an epoch so that it can follow the last one.
    fn at_least(&self, epoch: u64) -> u64 {
        if self.last.number() == 0 { epoch } else { epoch.max(stepped(self.last, 0)) }
    }

    /// The last position for which the epoch of an offset is valid.
    fn end_of(&self, offset: Offset) -> Option<u64> {
        let Some(epoch) = offset.epoch().filter(|epoch| *epoch != self.last.number()) else {
            return Some(u64::MAX);
        };
        let earlier = self.earlier();
        let span =
            earlier[..earlier.partition_point(|span| span.epoch.number() <= epoch)].last()?;
        (span.epoch.number() == epoch).then_some(span.until)
    }

    /// The epochs that runs have begun, each with the position before it.
    fn runs(&self) -> impl DoubleEndedIterator<Item = (u64, OffsetEpoch)> {
        let starts = self.earlier().iter().enumerate();
        let all = starts.map(|(at, before)| (before.until, self.span(at + 1).epoch));
        all.filter(|(_, epoch)| epoch.is_of_run())
    }

    /// The position before the last epoch and its number, if a run has begun it.
    fn last_run(&self) -> Option<(u64, u64)> {
        let before = self.earlier().last().filter(|_| self.last.is_of_run())?;
        Some((before.until, self.last.number()))
    }

    fn index_of(&self, position: u64) -> usize {
        self.earlier().partition_point(|span| span.until < position)
    }

    fn span(&self, index: usize) -> Span {
        self.earlier().get(index).copied().unwrap_or(Span { epoch: self.last, until: u64::MAX })
    }

    fn earlier(&self) -> &[Span] {
        self.earlier.as_ref().map_or(&[], |spans| spans)
    }
}

fn stepped(epoch: OffsetEpoch, step: u64) -> u64 {
    (epoch.number() + 1 + step).min(MAX_EPOCH)
}

/// Computes an epoch from the time and the serial number of an id (UUID version 7). Ids that are
/// too old give zero.
fn epoch_of(id: StreamId) -> u64 {
    let (high, _) = id.as_uuid().as_u64_pair();
    let Some(millis) = (high >> 16).checked_sub(FIRST_MILLIS) else { return 0 };
    (millis << SERIAL_BITS | high & SERIAL) & MAX_EPOCH
}

/// The first half of a point: the inverse of [`epoch_of`].
fn high_half(epoch: OffsetEpoch) -> u64 {
    let millis = (epoch.number() >> SERIAL_BITS) + FIRST_MILLIS;
    millis << 16 | POINT_VERSION << SERIAL_BITS | epoch.number() & SERIAL
}

fn point(epoch: OffsetEpoch, position: u64) -> StreamId {
    StreamId::new(Uuid::from_u64_pair(high_half(epoch), POINT_TAG << POSITION_BITS | position))
}

fn branch(id: StreamId, epoch: OffsetEpoch) -> StreamId {
    StreamId::new(Uuid::from_u128(id.as_uuid().as_u128() ^ u128::from(high_half(epoch))))
}

/// The position of a run point; `None` for the id of a stream.
pub(super) fn position_of(id: StreamId) -> Option<u64> {
    let (high, low) = id.as_uuid().as_u64_pair();
    let version = (high >> SERIAL_BITS) & 0xf;
    (version == POINT_VERSION && low >> POSITION_BITS == POINT_TAG)
        .then_some(low & ((1 << POSITION_BITS) - 1))
}

#[expect(clippy::ref_option, reason = "serde passes the field")]
fn write_spans<S: Serializer>(spans: &Option<Arc<Vec<Span>>>, to: S) -> Result<S::Ok, S::Error> {
    spans.as_deref().serialize(to)
}

fn read_spans<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Arc<Vec<Span>>>, D::Error> {
    Ok(Option::deserialize(from)?.map(Arc::new))
}

#[cfg(test)]
mod tests {
    use uuid::Builder;

    use super::*;

    fn id(millis: u64, random: u8) -> StreamId {
        let millis = FIRST_MILLIS + millis;
        StreamId::new(Builder::from_unix_timestamp_millis(millis, &[random; 10]).into_uuid())
    }

    fn token(offset: Offset) -> Offset {
        offset.to_string().parse().unwrap()
    }

    #[test]
    fn an_offset_fits_its_own_incarnation_only() {
        let first = Epochs::of(id(5, 1));
        let second = Epochs::of(id(5, 2));
        assert!(first.has(token(first.offset(42))));
        assert!(!second.has(first.offset(42)) && !second.has(first.offset(0)));
        assert!(second.has(Offset::new(42)), "a position is of any incarnation");
        assert!(!second.has(token(Offset::new(42))), "its token is of another server");
        assert!(second.has(token(Offset::ZERO)));
    }

    #[test]
    fn a_stream_that_has_epoch_zero_takes_its_own_offsets() {
        let old = Epochs::of(StreamId::new(Uuid::from_u128(7)));
        assert_eq!(old.offset(3).to_string(), Offset::new(3).to_string());
        assert!(old.has(token(old.offset(3))));
    }

    #[test]
    fn a_fork_has_the_offsets_of_its_source_up_to_where_it_left() {
        let source = Epochs::of(id(5, 9));
        let fork = |own| Epochs::stored(own, &[Ancestor { id: id(5, 9), until: 10 }], &[]).unwrap();
        let first = fork(id(5, 1));
        let again = fork(id(7, 1));
        for position in [0, 5, 10] {
            assert!(first.has(source.offset(position)) && source.has(first.offset(position)));
        }
        assert!(!first.has(source.offset(11)) && !source.has(first.offset(11)));
        assert!(!again.has(first.offset(11)), "a fork that was deleted and made again");
        assert!((0..20).map(|position| first.offset(position).to_string()).is_sorted());
    }

    #[test]
    fn only_a_read_takes_the_end_of_an_epoch_plus_one() {
        let before = Epochs::of(id(5, 1));
        let mut after = before.clone();
        after.step(10, 99);
        let starts = [10, 11, 12].map(|position| after.start_of_read(before.offset(position)));
        assert_eq!(starts, [Some(10), Some(10), None]);
        assert!(!after.has(before.offset(11)));
    }

    #[test]
    fn epochs_have_sixteen_digits_until_they_end() {
        let mut last = Epochs::of(id((1 << 41) - 1, 255));
        last.step(1, u32::MAX.into());
        assert_eq!(last.offset(2).to_string(), "9007199254740991_0000000000000002");
    }
}
