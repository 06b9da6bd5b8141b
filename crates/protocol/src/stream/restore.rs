//! Restores that may have lost the tail of a stream, whose offsets readers can still have.
//!
//! The data after such a restore gets a new epoch, as that of a fork does. So an old offset is
//! valid up to the restored end, and stale beyond it. A restore writes nothing for this: a stream
//! [notes](StreamState::note_restore) it when it is loaded, and
//! [records](StreamState::restore_record) it before its next append.
//!
//! A *restore point* is a restore with the position at which it found the tail. It has the form of
//! a [`StreamId`], so that the existing records can contain it: the release of the lost branch, and
//! the creation of a fork, which lists the points of its inherited data before its ancestors.

use std::sync::Arc;

use uuid::Uuid;

use super::incarnation::epoch;
use super::{Ancestor, Incarnation, Origin, Record, StreamId, StreamState};
use crate::Timestamp;

/// The version of the UUID of a restore point. Streams have version 7.
const VERSION: u64 = 8;
/// The byte before the position in a restore point.
const TAG: u64 = 0xa5;
/// Number of bits for the position.
const POSITION_BITS: u32 = 56;

/// A restore that may have lost acknowledged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestoreId(u64);

impl RestoreId {
    /// The restore with a number: its time in milliseconds since 1970, followed by 12 random bits.
    /// The time must be after the creation of all restored streams.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number of the restore, see [`new`](Self::new).
    pub const fn number(self) -> u64 {
        self.0
    }

    fn point(self, position: u64) -> StreamId {
        let high = (self.0 >> 12) << 16 | VERSION << 12 | self.0 & 0xfff;
        StreamId::new(Uuid::from_u64_pair(high, TAG << POSITION_BITS | position))
    }

    /// Whether something was written before the restore.
    pub fn is_after(self, written: Timestamp) -> bool {
        written.as_millis() < (self.0 >> 12).cast_signed()
    }

    /// An id whose epoch is valid for all positions of a stream.
    pub(crate) fn newest_incarnation(self, stream: StreamId) -> StreamId {
        Some(self.point(0)).filter(|point| epoch(*point) > epoch(stream)).unwrap_or(stream)
    }
}

/// The position of a restore point; `None` for the id of a stream.
pub(super) fn position_of(id: StreamId) -> Option<u64> {
    let (high, low) = id.as_uuid().as_u64_pair();
    let is_point = (high >> 12) & 0xf == VERSION && low >> POSITION_BITS == TAG;
    is_point.then_some(low & ((1 << POSITION_BITS) - 1))
}

impl Incarnation<'_> {
    /// The *branches* of the stream, oldest first, each with its last position: the stream's id,
    /// and another id for the data after each restore. For readers that keep positions, not
    /// offsets.
    pub fn branches(self) -> impl Iterator<Item = (StreamId, u64)> {
        let points =
            self.lineage.iter().map(|part| part.id).filter(|id| position_of(*id).is_some());
        let branch = move |point: StreamId| {
            let (restore, _) = point.as_uuid().as_u64_pair();
            StreamId::new(Uuid::from_u128(self.id.as_uuid().as_u128() ^ u128::from(restore)))
        };
        let ids = [self.id].into_iter().chain(points.clone().map(branch));
        ids.zip(points.filter_map(position_of).chain([u64::MAX]))
    }

    /// The [branch](Self::branches) that has a position.
    pub fn branch(self, position: u64) -> StreamId {
        self.branches().find(|(_, until)| position <= *until).map_or(self.id, |(id, _)| id)
    }
}

impl StreamState {
    /// Gives the data after the tail the epoch of a restore, unless the stream is younger or has
    /// that epoch already. Call it on a state that was just loaded.
    pub fn note_restore(&mut self, restore: RestoreId) {
        let point = restore.point(self.tail);
        if self.restore_points().chain([self.id]).all(|known| epoch(known) < epoch(point)) {
            self.add_restore_point(point);
        }
    }

    /// The record that must precede an append, if it is the first one after a restore.
    pub fn restore_record(&self) -> Option<Record> {
        let last = self.producers.epochs.as_ref()?.last()?.id;
        (position_of(last) == Some(self.tail)).then_some(Record::ForkReleased { fork: last })
    }

    /// The parts of the stream that have an epoch of their own, as the lineage of an
    /// [`Incarnation`]. `None` unless it is a fork, or was restored.
    pub fn epochs(&self) -> Option<&Arc<[Ancestor]>> {
        self.producers.epochs.as_ref().or(self.origin.as_ref().map(|origin| &origin.lineage))
    }

    /// The restore points, oldest first. Storage keeps them with the state.
    pub fn restore_points(&self) -> impl Iterator<Item = StreamId> {
        let parts = self.producers.epochs.iter().flat_map(|parts| parts.iter());
        parts.map(|part| part.id).filter(|id| position_of(*id).is_some())
    }

    /// The restore of the newest restore point.
    pub fn last_restore(&self) -> Option<RestoreId> {
        let (high, _) = self.restore_points().last()?.as_uuid().as_u64_pair();
        Some(RestoreId((high >> 16) << 12 | high & 0xfff))
    }

    /// Adds the next restore point. Returns `false` if the id is none.
    pub fn add_restore_point(&mut self, point: StreamId) -> bool {
        let Some(position) = position_of(point) else { return false };
        if self.restore_points().any(|known| known == point) {
            return true;
        }
        let mut parts = self.incarnation().lineage.to_vec();
        if self.producers.epochs.is_none() {
            parts.push(Ancestor { id: self.id, until: u64::MAX });
        }
        let at = parts.partition_point(|part| part.until <= position);
        let until = std::mem::replace(&mut parts[at].until, position);
        parts.insert(at + 1, Ancestor { id: point, until });
        self.producers.epochs = Some(parts.into());
        true
    }

    /// Puts the restore points in the data that a fork inherits before its ancestors.
    pub(super) fn bequeath_restore_points(&self, origin: &mut Origin) {
        let end = Some(origin.point());
        let inherited = self.restore_points().filter(|point| position_of(*point) < end);
        let points: Vec<Ancestor> = inherited.map(|id| Ancestor { id, until: 0 }).collect();
        if !points.is_empty() {
            origin.lineage = [&points[..], &origin.lineage].concat().into();
        }
    }

    /// Takes the restore points out of the lineage of a new fork.
    pub(super) fn inherit_restore_points(&mut self) {
        let Some(origin) = &mut self.origin else { return };
        let listed = origin.lineage.clone();
        let points = listed.iter().take_while(|first| position_of(first.id).is_some()).count();
        if points > 0 {
            origin.lineage = listed[points..].into();
        }
        for point in &listed[..points] {
            self.add_restore_point(point.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Builder;

    use super::super::{Fork, StreamConfig, decide_fork, resolve_start};
    use super::*;
    use crate::{Batch, ETag, IfMatch, Offset, ReadFrom, StreamName};

    const NOW: u64 = 1_800_000_000_000;
    const AT: Timestamp = Timestamp::from_millis(1);

    fn id(millis: u64) -> StreamId {
        StreamId::new(Builder::from_unix_timestamp_millis(NOW + millis, &[7; 10]).into_uuid())
    }

    fn restore(millis: u64) -> RestoreId {
        RestoreId::new((NOW + millis) << 12)
    }

    fn created(id: StreamId, origin: Option<Origin>) -> StreamState {
        let mut state = None;
        let config = StreamConfig::default();
        let origin = origin.map(Box::new);
        let record = Record::Created { id, config, origin, batch: None, closed: false, at: AT };
        StreamState::fold(&mut state, &record);
        state.unwrap()
    }

    /// Loads a stored state after a restore, and appends 10 bytes as its task does.
    fn append(stored: &mut StreamState, restore: RestoreId) -> Offset {
        let mut loaded = stored.clone();
        loaded.note_restore(restore);
        let batch = Batch::one(vec![0; 10].into());
        let append = Record::Appended {
            batch,
            producer: None,
            note: None,
            seq: None,
            closes: false,
            at: AT,
        };
        for record in loaded.restore_record().into_iter().chain([append]) {
            loaded.apply(&record);
            stored.apply(&record);
        }
        assert_eq!(&loaded, stored);
        stored.next_offset()
    }

    fn takes(state: &StreamState, offset: Offset) -> bool {
        let from = ReadFrom::At(offset.to_string().parse().unwrap());
        resolve_start(from, state.incarnation(), 0, state.tail).is_ok()
    }

    #[test]
    fn offsets_and_tags_of_lost_data_are_stale_after_each_restore() {
        let mut archived = created(id(10), None);
        let mut kept = vec![append(&mut archived, restore(5))];
        let mut lost = Vec::new();
        assert_eq!(archived.epochs(), None, "the stream is younger than that restore");
        lost.push(append(&mut archived.clone(), restore(5)));
        // The first of them is lost again, with its record.
        lost.push(append(&mut archived.clone(), restore(20)));
        for restore in [restore(30), restore(40)] {
            let mut loaded = archived.clone();
            loaded.note_restore(restore);
            assert!(lost.iter().all(|offset| !takes(&loaded, *offset)), "before an append");
            kept.push(append(&mut archived, restore));
            kept.push(append(&mut archived, restore));
            lost.push(append(&mut archived.clone(), restore));
            let incarnation =
                Incarnation { id: restore.newest_incarnation(archived.id), lineage: &[] };
            assert!(
                (0..=archived.tail).all(|position| takes(&archived, incarnation.offset(position)))
            );
        }
        lost.pop();
        assert!(kept.iter().all(|offset| takes(&archived, *offset)));
        assert!(kept.iter().map(ToString::to_string).is_sorted());
        for old in lost {
            let new = archived.incarnation().offset(old.position());
            let tag = |end| ETag::new(archived.id, Offset::ZERO, end, false);
            let matches = |end| {
                IfMatch::parse(tag(end).as_str().as_bytes()).unwrap().matches(archived.id, new)
            };
            assert!(!takes(&archived, old) && tag(old) != tag(new));
            assert!(matches(new) && !matches(old));
        }
    }

    #[test]
    fn a_fork_has_the_offsets_of_its_restored_source() {
        let mut source = created(id(10), None);
        for restore in [restore(5), restore(20), restore(30), restore(30)] {
            append(&mut source, restore);
        }
        for (point, millis) in [(40, 50), (30, 60), (20, 70), (10, 80), (0, 90)] {
            let anchor = Some(source.incarnation().offset(point));
            let request = Fork {
                id: id(millis),
                source: StreamName::new("source").unwrap(),
                source_id: source.id,
                anchor,
                sub_offset: 0,
                sub_bytes: 0,
                content_type: None,
            };
            let origin = decide_fork(Some(&source), &request, AT).unwrap().origin;
            let mut fork = created(id(millis), Some(origin));
            assert_eq!(
                fork.origin.as_ref().unwrap().lineage[..],
                [Ancestor { id: id(10), until: point }]
            );
            let own = append(&mut fork, restore(30));
            let token =
                |state: &StreamState, position| state.incarnation().offset(position).to_string();
            assert!((0..=point).all(|position| token(&fork, position) == token(&source, position)));
            assert!(!takes(&source, own));
            source = fork;
        }
    }
}
