//! The content of a shard: its last checkpoint, with the headers of all later messages applied.
//! Pure: the caller reads them.
//!
//! A missing message never has a meaning, because the message that ends a stream remains in the
//! shard until a checkpoint includes it. So the messages of several replicas can simply be
//! combined. Only releases before 0.1.6 remove that message earlier, see [`purged`](super::purged).

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::codec::Malformed;

use crate::format::checkpoint::{self, Summary};
use crate::format::label::{Kind, Label};
use crate::format::limits::reading_cost;
use crate::format::names::{Replaced, parse_for_forks, parse_replacement, parse_subject};
use crate::format::places::Place;
use crate::streams::index::{Incarnation, IncarnationState};
use crate::streams::replay::JournalBounds;

/// A complete checkpoint in JetStream.
#[derive(Debug, Default)]
pub(crate) struct StoredCheckpoint {
    /// The sequence numbers of its messages. Empty if there is none.
    pub(crate) messages: Vec<u64>,
    /// The size of its body.
    pub(crate) bytes: u64,
}

impl StoredCheckpoint {
    /// The sequence number of its last message, or 0.
    pub(crate) fn last(&self) -> u64 {
        self.messages.last().copied().unwrap_or(0)
    }
}

/// The content of a shard up to a message.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    shard: u32,
    /// All streams that have messages, ended ones included.
    pub(crate) streams: HashMap<StreamId, Arc<Incarnation>>,
    pub(crate) checkpoint: StoredCheckpoint,
    /// Whether it begins with a checkpoint that is known to list no purged stream as existing.
    pub(crate) is_verified: bool,
    /// The streams whose outline in the checkpoint is outdated, because a later group follows it.
    outdated_outlines: HashSet<StreamId>,
    /// The streams that have ended although their last groups do not say so, each with the reason.
    pub(crate) inferred_ends: Vec<(StreamName, &'static str)>,
    /// The streams that look purged, but that an absent server may have.
    pub(crate) doubtful: Vec<StreamName>,
    /// The summary of the checkpoint, with the later keys added.
    pub(crate) summary: Summary,
    pub(crate) journal: JournalBounds,
    /// The sequence number of the last message.
    pub(crate) last: u64,
    /// The cost of reading the messages that follow the checkpoint.
    pub(crate) cost: u64,
    /// The messages that can be deleted after the next checkpoint.
    pub(crate) garbage: Vec<u64>,
    /// The parts of groups that will never be complete. A NATS server without a cluster had no
    /// space for the rest.
    pub(crate) incomplete: Vec<u64>,
    /// The parts of the group that is being read, with their sizes.
    parts: Vec<(u64, u64)>,
    /// The messages with places for forks. They are applied at the end, because they may precede
    /// the first remaining group of their stream.
    for_forks: Vec<(Option<StreamId>, u64)>,
    replacements: Vec<(StreamId, Replaced, RangeInclusive<u64>, Place)>,
}

impl Listing {
    /// A listing that begins with the first message of a shard.
    pub(crate) fn empty(shard: u32) -> Self {
        Self { shard, ..Self::default() }
    }

    /// A listing that begins with the checkpoint in some messages.
    pub(crate) fn of(shard: u32, messages: Vec<u64>, body: &[u8]) -> Result<Self, Malformed> {
        let mut streams = HashMap::new();
        let add = |entry: checkpoint::Entry| {
            streams.insert(entry.id, Incarnation::of_entry(shard, entry));
        };
        let summary = checkpoint::decode(body, add)?;
        let checkpoint = StoredCheckpoint { messages, bytes: body.len() as u64 };
        Ok(Self { streams, checkpoint, summary, ..Self::empty(shard) })
    }

    /// Applies the next message, whose body has `bytes`. Announcements and messages that are not
    /// ours have no label.
    pub(crate) fn add(&mut self, sequence: u64, subject: &str, label: Option<Label>, bytes: u64) {
        debug_assert!(sequence > self.last, "message {sequence} follows {}", self.last);
        self.last = sequence;
        self.cost += reading_cost(bytes);
        let first = sequence.saturating_sub(label.as_ref().map_or(0, |label| label.part));
        let earlier = self.parts.extract_if(.., |part| part.0 < first);
        self.incomplete.extend(earlier.map(|part| part.0));
        let Some(label) = label else { return };
        match label.kind {
            Kind::Part => self.parts.push((sequence, bytes)),
            Kind::Group | Kind::Scheduled | Kind::Ended => {
                let bytes = bytes + self.parts.drain(..).map(|part| part.1).sum::<u64>();
                self.add_group(subject, label, first..=sequence, bytes);
            }
            Kind::Journal => self.journal = JournalBounds { floor: label.base, last: sequence },
            Kind::Key if self.summary.keys.last() < Some(&sequence) => {
                self.summary.keys.push(sequence);
            }
            // An earlier owner has not completed this checkpoint.
            Kind::Checkpoint if sequence > self.checkpoint.last() => self.garbage.push(sequence),
            Kind::Key | Kind::Checkpoint => {}
            Kind::ForForks => self.for_forks.push((parse_for_forks(subject), sequence)),
        }
    }

    fn add_group(&mut self, subject: &str, label: Label, stored: RangeInclusive<u64>, bytes: u64) {
        let Label { kind, position, base, part, name, .. } = label;
        let last = *stored.end();
        let is_known = |id| self.streams.get(&id).is_some_and(|known| known.last() >= last);
        if let Some((id, replaced)) = parse_replacement(subject) {
            if !is_known(id) {
                let original = replaced.original..=replaced.original + part;
                let original = Place::group(original, position, bytes);
                self.replacements.push((id, replaced, stored, original));
            }
            return;
        }
        let Some((_, Some(id))) = parse_subject(subject) else { return };
        if id.as_uuid().is_nil() {
            // This message only occupies a sequence number, and belongs to no stream.
            return self.garbage.push(last);
        }
        if is_known(id) {
            return;
        }
        let create = || Incarnation::new(id, name, self.shard, IncarnationState::default());
        let incarnation = self.streams.entry(id).or_insert_with(create);
        incarnation.layout().places.push(Place::group(stored, position, bytes));
        if incarnation.held().outline.is_some() {
            self.outdated_outlines.insert(id);
        }
        let scheduled = kind == Kind::Scheduled;
        let ended = kind == Kind::Ended;
        incarnation.set(IncarnationState { last, base, scheduled, ended, ..Default::default() });
    }

    /// Applies the places for forks and the replacements, after the last message.
    pub(crate) fn finish(&mut self) {
        for (id, sequence) in std::mem::take(&mut self.for_forks) {
            match id.and_then(|id| self.streams.get(&id)) {
                Some(incarnation) => incarnation.layout().set_for_forks(sequence),
                None => self.garbage.push(sequence),
            }
        }
        let mut originals: HashMap<StreamId, Vec<Place>> = HashMap::new();
        for (id, replaced, stored, original) in std::mem::take(&mut self.replacements) {
            match self.streams.get(&id) {
                Some(incarnation) if *stored.end() < incarnation.last() => {
                    // The original may be overwritten already.
                    originals.entry(id).or_default().push(original);
                    incarnation.replace(|all| all.add(replaced, stored));
                }
                // A server without a cluster had no space for the group that must follow.
                Some(incarnation) => incarnation.replace(|all| all.obsolete.extend(stored)),
                None => self.incomplete.extend(stored),
            }
        }
        for (id, originals) in originals {
            self.streams[&id].layout().places.insert(originals);
        }
    }

    /// Whether the checkpoint has an outline of a stream.
    pub(crate) fn had_outline(&self, incarnation: &Incarnation) -> bool {
        incarnation.held().outline.is_some() || self.outdated_outlines.contains(&incarnation.id)
    }

    /// Where two incarnations have the same name, ends the older one. The message that has ended it
    /// may have been purged or lost.
    pub(crate) fn end_superseded(&mut self) {
        let first = |it: &Incarnation| it.layout().places.iter().next().map(|it| it.sequence);
        let mut latest: HashMap<&StreamName, &Incarnation> =
            HashMap::with_capacity(self.streams.len());
        for incarnation in self.streams.values().filter(|it| !it.has_ended()) {
            let Some(other) = latest.insert(&incarnation.name, incarnation) else { continue };
            self.inferred_ends.push((other.name.clone(), "a later stream has the same name"));
            if first(other) < first(incarnation) {
                other.end();
            } else {
                incarnation.end();
                latest.insert(&other.name, other);
            }
        }
    }
}
