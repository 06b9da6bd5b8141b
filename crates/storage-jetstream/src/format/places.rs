//! The places of a stream's groups in its shard.
//!
//! JetStream finds a message by its sequence number at once, but searches the next message of a
//! subject block by block. So the owner of a shard knows where each group is. A long list of places
//! is *folded*: a stretch of them is stored as an *index page*, and replaced by the place of that
//! page.

use std::ops::RangeInclusive;

use streamkeeper_storage::codec::{Malformed, Reader, Writer};

/// Minimum and maximum number of places in an index page. The largest fits into any message.
const PAGE: RangeInclusive<usize> = 64..=256;

/// The place of a group, or that of an index page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    /// The sequence number at which the group begins, or the first group of the page.
    pub(crate) sequence: u64,
    /// The position of that group's first message in its stream.
    pub(crate) position: u64,
    pub(crate) target: Target,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// A group, with the number of its messages and the size of their bodies.
    Group { parts: u64, bytes: u64 },
    /// An index page with its own sequence number. At level 1, it contains the places of groups.
    Page { level: u8, stored_at: u64 },
}

/// The group at which a read begins.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Start {
    /// The first group that begins at or after a sequence number.
    Sequence(u64),
    /// The group that contains a position, or else the first one.
    Position(u64),
}

impl Place {
    /// The place of a group with its messages.
    pub(crate) fn group(messages: RangeInclusive<u64>, position: u64, bytes: u64) -> Self {
        let parts = messages.end() - messages.start() + 1;
        Self { sequence: *messages.start(), position, target: Target::Group { parts, bytes } }
    }

    pub(crate) fn is_group(&self) -> bool {
        self.level() == 0
    }

    fn level(&self) -> u8 {
        match self.target {
            Target::Group { .. } => 0,
            Target::Page { level, .. } => level,
        }
    }

    /// The sequence numbers of the group's messages, or that of the page.
    pub(crate) fn messages(&self) -> RangeInclusive<u64> {
        match self.target {
            Target::Group { parts, .. } => self.sequence..=self.sequence + parts - 1,
            Target::Page { stored_at, .. } => stored_at..=stored_at,
        }
    }

    /// The size of a group in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        match self.target {
            Target::Group { bytes, .. } => bytes,
            Target::Page { .. } => 0,
        }
    }

    fn encode(&self, buffer: &mut Vec<u8>) {
        let mut w = Writer(buffer);
        w.varint(self.sequence);
        w.varint(self.position);
        w.u8(self.level());
        match self.target {
            Target::Group { parts, bytes } => {
                w.varint(parts);
                w.varint(bytes);
            }
            Target::Page { stored_at, .. } => w.varint(stored_at),
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let sequence = r.varint()?;
        let position = r.varint()?;
        let target = match r.u8()? {
            0 => Target::Group { parts: r.varint()?.max(1), bytes: r.varint()? },
            level => Target::Page { level, stored_at: r.varint()? },
        };
        Ok(Self { sequence, position, target })
    }
}

impl Start {
    /// The index of the group in a list, or of the page that may have it. It is the length of the
    /// list if all groups are earlier.
    pub(crate) fn index_in(self, list: &[Place]) -> usize {
        let not_later = match self {
            Self::Sequence(sequence) => list.partition_point(|place| place.sequence <= sequence),
            Self::Position(position) => list.partition_point(|place| place.position <= position),
        };
        let at = not_later.saturating_sub(1);
        match (self, list.get(at)) {
            (Self::Sequence(start), Some(it)) if it.is_group() && it.sequence < start => at + 1,
            _ => at,
        }
    }
}

/// Places in the order of their groups. They stay encoded, because a node may have millions.
#[derive(Debug, Clone, Default)]
pub(crate) struct Places {
    bytes: Vec<u8>,
    /// The number of unused bytes at the beginning. Folds and trims shorten a list there, and must
    /// not move its long rest each time.
    start: usize,
}

impl PartialEq for Places {
    fn eq(&self, other: &Self) -> bool {
        self.encoded() == other.encoded()
    }
}

impl Eq for Places {}

impl FromIterator<Place> for Places {
    fn from_iter<I: IntoIterator<Item = Place>>(list: I) -> Self {
        let mut places = Self::default();
        list.into_iter().for_each(|place| places.push(place));
        places
    }
}

impl Places {
    pub(crate) fn decode(encoded: &[u8]) -> Result<Self, Malformed> {
        let mut r = Reader(encoded);
        while !r.0.is_empty() {
            Place::decode(&mut r)?;
        }
        Ok(Self { bytes: encoded.to_vec(), start: 0 })
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Place> {
        let mut r = Reader(self.encoded());
        std::iter::from_fn(move || Place::decode(&mut r).ok())
    }

    /// Adds the place of the next group.
    pub(crate) fn push(&mut self, place: Place) {
        place.encode(&mut self.bytes);
    }

    pub(crate) fn has_pages(&self) -> bool {
        self.iter().any(|place| !place.is_group())
    }

    /// Inserts the places of earlier groups. Skips groups that are in the list already, and those
    /// before the last index page, which are assumed to be in a page.
    pub(crate) fn insert(&mut self, mut groups: Vec<Place>) {
        let mut list: Vec<Place> = self.iter().collect();
        let pages = list.iter().filter(|place| !place.is_group());
        let last_page = pages.map(|page| *page.messages().end()).max().unwrap_or(0);
        groups.retain(|group| group.sequence >= last_page);
        list.extend(groups);
        list.sort_by_key(|place| place.sequence);
        list.dedup_by_key(|place| place.sequence);
        *self = list.into_iter().collect();
    }

    /// Replaces consecutive places by others. Returns `false` if they are not in the list. The
    /// places after them are moved only if the list grows.
    pub(crate) fn replace(&mut self, old: &[Place], new: impl IntoIterator<Item = Place>) -> bool {
        let Some(first) = old.first() else { return false };
        let old = old.iter().copied().collect::<Self>().bytes;
        let new = new.into_iter().collect::<Self>().bytes;
        let mut rest = Reader(self.encoded());
        while !rest.0.starts_with(&old) {
            if !Place::decode(&mut rest).is_ok_and(|place| place.sequence < first.sequence) {
                return false;
            }
        }
        let at = self.bytes.len() - rest.0.len();
        let end = at + old.len();
        let Some(freed) = old.len().checked_sub(new.len()) else {
            self.bytes.splice(at..end, new);
            return true;
        };
        self.bytes.copy_within(self.start..at, self.start + freed);
        self.bytes[at + freed..end].copy_from_slice(&new);
        self.start += freed;
        if self.start > self.bytes.len() / 2 {
            *self = Self { bytes: self.encoded().to_vec(), start: 0 };
        }
        true
    }

    /// The stretches of places that are long enough for an index page. The last group is in none.
    pub(crate) fn stretches(&self) -> impl Iterator<Item = Stretch> {
        let mut rest = self.iter().zip(self.iter().skip(1)).map(|(place, _)| place).peekable();
        let stretches = std::iter::from_fn(move || {
            let level = rest.peek()?.level();
            let stretch = std::iter::from_fn(|| rest.next_if(|place| place.level() == level));
            Some(Stretch(stretch.take(*PAGE.end()).collect()))
        });
        stretches.filter(|stretch| PAGE.contains(&stretch.0.len()))
    }
}

/// Consecutive places of one level, which become an index page.
#[derive(Debug)]
pub(crate) struct Stretch(Vec<Place>);

impl Stretch {
    /// The body of the page.
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.0.iter().copied().collect::<Places>().bytes
    }

    /// Replaces the stretch by its stored page. Returns `false` if a trim has changed it meanwhile.
    pub(crate) fn fold(&self, places: &mut Places, stored_at: u64) -> bool {
        let first = self.0[0];
        let target = Target::Page { level: first.level() + 1, stored_at };
        places.replace(&self.0, [Place { target, ..first }])
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn unfolded(places: &Places, pages: &HashMap<u64, Places>) -> Vec<Place> {
        let groups = |place: Place| match place.target {
            Target::Group { .. } => vec![place],
            Target::Page { stored_at, .. } => unfolded(&pages[&stored_at], pages),
        };
        places.iter().flat_map(groups).collect()
    }

    #[test]
    fn folding_keeps_all_groups_in_a_short_list() {
        for between_folds in [7, 100, 5000] {
            let mut places = Places::default();
            let mut pages = HashMap::new();
            let group = |number: u64| Place::group(3 * number..=3 * number + 1, number << 30, 9);
            let groups: Vec<Place> = (0..20_000).map(group).collect();
            for written in groups.chunks(between_folds) {
                written.iter().for_each(|group| places.push(*group));
                for stretch in places.stretches().collect::<Vec<_>>() {
                    let stored_at = pages.len() as u64;
                    assert!(stretch.encode().len() <= 8 << 10);
                    pages.insert(stored_at, Places::decode(&stretch.encode()).unwrap());
                    assert!(stretch.fold(&mut places, stored_at));
                }
            }
            assert!(places.iter().count() < 3 * PAGE.start(), "{between_folds}");
            assert!(unfolded(&places, &pages) == groups, "{between_folds}");
        }
    }

    #[test]
    fn places_are_replaced_anywhere_by_more_or_fewer() {
        let group = |number: u64| Place::group(number..=number, number << number, 9);
        for (begin, end, count) in [(0, 3, 0), (0, 8, 1), (2, 5, 1), (2, 3, 4), (7, 9, 0)] {
            let mut list: Vec<Place> = (0..10).map(|number| group(5 * number)).collect();
            let mut places: Places = list.iter().copied().collect();
            assert!(places.replace(&[list.remove(0)], []));
            let new = (0..count).map(|number| group(list[begin].sequence + number));
            let new: Vec<Place> = new.collect();
            assert!(!places.replace(&[list[begin], list[0]], []));
            assert!(places.replace(&list[begin..end], new.clone()));
            list.splice(begin..end, new);
            assert_eq!(places.iter().collect::<Vec<_>>(), list);
        }
    }
}
