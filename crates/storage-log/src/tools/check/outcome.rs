//! Decides the result of a repair for each stream, before anything is written.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamId, StreamState};

use super::catalog::Catalog;
use super::coverage::{Coverage, inherited, is_no_fork, point};
use super::memos;
use super::report::{Repair, Repaired};
use super::stream::Stream;
use crate::codec;

/// The result of a repair for a stream.
pub(super) enum Outcome {
    /// The stream is kept with this encoded state.
    Kept {
        name: StreamName,
        state: Vec<u8>,
    },
    Ended,
}

/// The streams that a repair changes.
#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) of: BTreeMap<StreamId, Outcome>,
    /// The positions at which streams are truncated.
    pub(super) cuts: BTreeMap<StreamId, u64>,
}

/// Decides the outcomes of all streams, and adds them to the report.
pub(super) fn decide(
    catalog: &Catalog,
    coverage: &BTreeMap<StreamId, Coverage>,
    how: Repair,
    report: &mut Repaired,
) -> io::Result<Outcomes> {
    let forks = catalog.fold.streams.iter().filter_map(|(id, stream)| {
        Some((*id, stream.outline().filter(|state| state.origin.is_some())?))
    });
    let mut plan = Plan {
        forks: forks.collect(),
        catalog,
        coverage,
        states: BTreeMap::new(),
        marks: BTreeMap::new(),
        unmarked: BTreeSet::new(),
        ends: BTreeSet::new(),
        cuts: BTreeMap::new(),
    };
    match how {
        Repair::Nothing | Repair::Mark => plan.mark(report),
        Repair::Truncate => plan.truncate(report)?,
        Repair::Drop => plan.drop(report),
    }
    plan.repair_references();
    let mut outcomes = plan.outcomes();
    outcomes.of.extend(memos::emptied(catalog, report));
    Ok(outcomes)
}

struct Plan<'a> {
    catalog: &'a Catalog,
    coverage: &'a BTreeMap<StreamId, Coverage>,
    /// All forks with their outlines, which are searched for each damaged stream.
    forks: Vec<(StreamId, Cow<'a, StreamState>)>,
    /// Changed states.
    states: BTreeMap<StreamId, StreamState>,
    /// Streams to be marked, with the reason.
    marks: BTreeMap<StreamId, String>,
    /// Streams whose marks are removed.
    unmarked: BTreeSet<StreamId>,
    ends: BTreeSet<StreamId>,
    cuts: BTreeMap<StreamId, u64>,
}

impl<'a> Plan<'a> {
    /// The streams that have lost data, each with a description of the loss. Memos are left out.
    fn damaged(&self) -> Vec<(StreamId, &'a Stream, &'a str)> {
        let streams = self.catalog.fold.streams.iter().filter_map(|(id, stream)| {
            let reason = stream.lost().or(stream.marked())?;
            (stream.name.is_some() && !stream.is_memo()).then_some((*id, &**stream, reason))
        });
        streams.collect()
    }

    fn mark(&mut self, report: &mut Repaired) {
        for (id, stream, reason) in self.damaged() {
            report.marked.push(describe(id, stream, reason));
            if stream.lost().is_some() {
                self.marks.insert(id, reason.to_owned());
            }
        }
    }

    /// Truncates streams at their first gap. Forks start after the last gap in their inherited
    /// data. Data that a fork inherits is never cut off, because its positions would be written
    /// again.
    fn truncate(&mut self, report: &mut Repaired) -> io::Result<()> {
        let damaged = self.damaged();
        let earliest = self.begin_behind_gaps(&damaged);
        for (id, stream, reason) in damaged {
            let Some(state) = stream.state() else {
                report.marked.push(describe(id, stream, reason));
                self.marks.insert(id, reason.to_owned());
                continue;
            };
            let coverage = self.coverage.get(&id);
            let gap = coverage.and_then(|coverage| coverage.gap);
            let mut state = state.into_owned();
            let begins = earliest.get(&id).copied().unwrap_or(state.earliest);
            let moved = begins > state.earliest;
            state.earliest = begins;
            if let Some(fork) = gap.and_then(|gap| self.fork_beyond(id, gap, &earliest)) {
                let what = "it is not cut off there, for a fork inherits from behind the gap";
                let reason = format!("{reason}; {what}: `{fork}`");
                report.marked.push(describe(id, stream, &reason));
                if stream.marked().is_none() {
                    self.marks.insert(id, reason);
                }
                if moved {
                    self.states.insert(id, state);
                }
                continue;
            }
            let mut what = reason.to_owned();
            if let Some(gap) = gap {
                what.push_str(&format!("; kept up to position {gap}"));
                state.tail = gap;
                self.cuts.insert(id, gap);
            }
            if moved {
                what.push_str(&format!("; kept from position {begins} on"));
            }
            if state.earliest <= point(&state) {
                // All of its own messages are kept, so none counts as dropped, whatever the
                // remaining records say.
                state.dropped = 0;
            }
            let own = (point(&state).max(state.earliest), state.tail);
            state.messages = state.dropped + self.catalog.count(stream, own)?;
            let tail = state.tail;
            let messages = state.messages;
            state.marks.marks.retain(|mark| mark.position <= tail && mark.messages <= messages);
            report.truncated.push(describe(id, stream, &what));
            self.states.insert(id, state);
            self.unmarked.insert(id);
        }
        Ok(())
    }

    /// The new start positions of forks that have lost inherited data.
    fn begin_behind_gaps(
        &self,
        damaged: &[(StreamId, &'a Stream, &'a str)],
    ) -> BTreeMap<StreamId, u64> {
        let begins = damaged.iter().filter_map(|(id, stream, _)| {
            let earliest = stream.outline()?.earliest;
            let from = self.coverage.get(id).and_then(|coverage| coverage.inherits_from);
            Some((*id, from.map_or(earliest, |from| earliest.max(from))))
        });
        begins.collect()
    }

    /// A fork that needs data of a stream after a position.
    fn fork_beyond(
        &self,
        id: StreamId,
        position: u64,
        earliest: &BTreeMap<StreamId, u64>,
    ) -> Option<String> {
        self.forks.iter().find_map(|(fork, state)| {
            let from = earliest.get(fork).copied().unwrap_or(state.earliest);
            let needs = inherited(state, from)
                .any(|(ancestor, (_, until))| ancestor == id && until > position);
            let stream = needs.then(|| self.catalog.stream(*fork)).flatten()?;
            Some(stream.label(*fork))
        })
    }

    /// Ends streams. Those with forks are kept for them, but without a name.
    fn drop(&mut self, report: &mut Repaired) {
        let damaged = self.damaged();
        let mut left: BTreeSet<StreamId> = damaged.iter().map(|(id, ..)| *id).collect();
        // Streams without forks end first, which may remove the last fork of others.
        loop {
            let ends = left.iter().copied().find(|id| {
                let stream = self.catalog.stream(*id);
                stream.is_none_or(|stream| stream.outline().is_none()) || !self.has_forks(*id)
            });
            let Some(id) = ends else { break };
            left.remove(&id);
            self.end(id);
        }
        for (id, stream, reason) in damaged {
            let kept = left.contains(&id) && !self.ends.contains(&id);
            let what = if kept {
                format!("{reason}; what its forks inherit is kept")
            } else {
                reason.to_owned()
            };
            report.dropped.push(describe(id, stream, &what));
            if let Some(state) = self.state(id).filter(|_| kept) {
                let state = StreamState { soft_deleted: true, ..state.into_owned() };
                self.states.insert(id, state);
                self.unmarked.insert(id);
            }
        }
    }

    fn has_forks(&self, source: StreamId) -> bool {
        self.forks.iter().any(|(fork, state)| {
            let origin = state.origin.as_ref();
            origin.is_some_and(|origin| origin.source_id == source) && !self.ends.contains(fork)
        })
    }

    /// Ends a stream and releases its source, which may then end, too.
    fn end(&mut self, id: StreamId) {
        let mut next = Some(id);
        while let Some(id) = next.take() {
            self.ends.insert(id);
            let origin = self.state(id).and_then(|state| state.origin.clone());
            let Some(source_id) = origin.map(|origin| origin.source_id) else { return };
            let Some(source) = self.state(source_id).filter(|_| !self.ends.contains(&source_id))
            else {
                return;
            };
            let mut source = source.into_owned();
            source.forks.remove(&id);
            if source.soft_deleted && source.forks.is_empty() && !self.has_forks(source_id) {
                next = Some(source_id);
            }
            self.states.insert(source_id, source);
        }
    }

    /// Adds missing references from sources to their forks, and removes references to streams that
    /// are no forks.
    fn repair_references(&mut self) {
        for (id, stream) in &self.catalog.fold.streams {
            if self.ends.contains(id) {
                continue;
            }
            let Some(outline) = stream.outline() else { continue };
            let strangers = outline.forks.keys();
            let strangers = strangers.filter(|fork| is_no_fork(self.catalog, **fork, *id));
            let strangers: Vec<StreamId> = strangers.copied().collect();
            if !strangers.is_empty()
                && let Some(mut state) = self.state(*id).map(Cow::into_owned)
            {
                state.forks.retain(|fork, _| !strangers.contains(fork));
                self.states.insert(*id, state);
            }
            let Some(origin) = &outline.origin else {
                continue;
            };
            let source = self.state(origin.source_id);
            let source = source.filter(|source| !source.forks.contains_key(id));
            if let Some(source) = source.filter(|_| !self.ends.contains(&origin.source_id)) {
                let mut source = source.into_owned();
                source.forks.insert(*id, origin.earliest);
                self.states.insert(origin.source_id, source);
            }
        }
    }

    /// The state of a stream after the repair.
    fn state(&self, id: StreamId) -> Option<Cow<'_, StreamState>> {
        self.states.get(&id).map(Cow::Borrowed).or_else(|| self.catalog.stream(id)?.state())
    }

    fn outcomes(self) -> Outcomes {
        let mut of = BTreeMap::new();
        let changed: BTreeSet<StreamId> =
            self.states.keys().chain(self.marks.keys()).copied().collect();
        for id in changed {
            let Some(stream) = self.catalog.stream(id) else { continue };
            let Some(name) = stream.name.clone() else { continue };
            let changed = self.states.get(&id).map(codec::encode_state);
            let Some(state) = changed.or_else(|| stream.encoded_state()) else { continue };
            let mark = self.marks.get(&id).map(String::as_str).or(stream.marked());
            let state = match mark.filter(|_| !self.unmarked.contains(&id)) {
                Some(reason) => codec::mark_corrupt(reason, &state).into_vec(),
                None => state,
            };
            of.insert(id, Outcome::Kept { name, state });
        }
        of.extend(self.ends.into_iter().map(|id| (id, Outcome::Ended)));
        Outcomes { of, cuts: self.cuts }
    }
}

fn describe(id: StreamId, stream: &Stream, what: &str) -> String {
    format!("`{}`: {what}", stream.label(id))
}
