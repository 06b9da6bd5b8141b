//! Fairness between the groups of streams, such as those of one tenant.
//!
//! A free slot goes to the waiting group with the fewest holds. Equal groups stand in a line. Within
//! a group, streams wait in the order of their turns.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::subscription::SubscriptionState;
use crate::{StreamName, Timestamp};

/// A position in the queue. The ticket orders the positions of one millisecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn {
    pub(super) since: Timestamp,
    pub(super) ticket: u64,
}

/// What the streams of a group have in common.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum GroupId {
    /// The first segment that the pattern leaves open.
    Segment(Arc<str>),
    /// The group has only this stream.
    Stream(StreamName),
}

impl GroupId {
    pub(super) fn of(state: &SubscriptionState, stream: &StreamName) -> Self {
        match open_segment(state, stream) {
            Some(segment) => Self::Segment(segment.into()),
            None => Self::Stream(stream.clone()),
        }
    }

    /// Whether this is still the group of a stream. That changes if the stream is linked by name.
    pub(super) fn has(&self, state: &SubscriptionState, stream: &StreamName) -> bool {
        matches!(self, Self::Segment(_)) == open_segment(state, stream).is_some()
    }
}

fn open_segment<'a>(state: &SubscriptionState, stream: &'a StreamName) -> Option<&'a str> {
    let is_by_pattern = match state.links.get(stream) {
        Some(link) => !link.explicit,
        // A hold or a notice can outlast the link.
        None => state.config.matches(stream),
    };
    state.config.pattern.as_ref().filter(|_| is_by_pattern)?.first_open_segment(stream.as_str())
}

/// How a stream counts in its group. A stream that pauses does not count.
#[derive(Debug, Clone, Copy)]
pub(super) enum Member {
    /// It waits for any worker.
    Waiting(Turn),
    /// It waits for a worker that holds no other suspect.
    Suspect(Turn),
    Held(Turn),
}

/// A group with a waiting or a held stream. The lowest one receives the next slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    holds: usize,
    /// Its place among the groups with as many holds.
    turn: Turn,
    /// Its key in the lines.
    number: u64,
}

/// The streams that the same workers may take, and their groups.
#[derive(Debug, Clone, Default)]
struct Line {
    groups: BTreeSet<Group>,
    /// All groups share one tree, because most have a single stream.
    streams: BTreeMap<(u64, Turn), StreamName>,
}

impl Line {
    fn first_of(&self, group: &Group) -> Option<(Turn, &StreamName)> {
        let earliest = Turn { since: Timestamp::from_millis(i64::MIN), ticket: 0 };
        let ((number, turn), stream) = self.streams.range((group.number, earliest)..).next()?;
        (*number == group.number).then_some((*turn, stream))
    }
}

/// The groups that wait or have holds. Each method takes logarithmic time.
#[derive(Debug, Clone, Default)]
pub(super) struct Groups {
    active: HashMap<GroupId, Group>,
    ordinary: Line,
    suspects: Line,
    numbers: u64,
}

impl Groups {
    /// Changes how a stream counts in its group.
    pub(super) fn change(
        &mut self,
        id: &GroupId,
        stream: &StreamName,
        old: Option<Member>,
        new: Option<Member>,
    ) {
        let Some(Member::Waiting(turn) | Member::Suspect(turn) | Member::Held(turn)) = new.or(old)
        else {
            return;
        };
        let mut group = self.active.get(id).copied().unwrap_or_else(|| self.new_group(turn));
        let was_waiting = self.leave_lines(&group);
        if !was_waiting && matches!(new, Some(Member::Waiting(_) | Member::Suspect(_))) {
            group.turn = group.turn.max(turn);
        }
        match old {
            Some(Member::Waiting(turn)) => {
                drop(self.ordinary.streams.remove(&(group.number, turn)))
            }
            Some(Member::Suspect(turn)) => {
                drop(self.suspects.streams.remove(&(group.number, turn)))
            }
            Some(Member::Held(_)) => group.holds -= 1,
            None => {}
        }
        match new {
            Some(Member::Waiting(turn)) => {
                self.ordinary.streams.insert((group.number, turn), stream.clone());
            }
            Some(Member::Suspect(turn)) => {
                self.suspects.streams.insert((group.number, turn), stream.clone());
            }
            Some(Member::Held(_)) => group.holds += 1,
            None => {}
        }
        self.enter_lines(id, group);
    }

    /// Moves a group to the end of its line, because one of its holds is about to end. If it has no
    /// other stream, the next turn of the held one decides instead.
    pub(super) fn send_back(&mut self, id: &GroupId, turn: Turn) {
        let Some(mut group) = self.active.get(id).copied() else { return };
        let is_waiting = self.leave_lines(&group);
        if is_waiting || group.holds > 1 {
            group.turn = turn;
        }
        self.enter_lines(id, group);
    }

    /// The stream that receives the next free slot.
    pub(super) fn next(&self, admits_suspect: bool) -> Option<&StreamName> {
        let lines = [Some(&self.ordinary), admits_suspect.then_some(&self.suspects)];
        let group = lines.iter().flatten().filter_map(|line| line.groups.first()).min()?;
        let firsts = lines.into_iter().flatten().filter_map(|line| line.first_of(group));
        firsts.min_by_key(|(turn, _)| *turn).map(|(_, stream)| stream)
    }

    fn new_group(&mut self, turn: Turn) -> Group {
        self.numbers += 1;
        Group { holds: 0, turn, number: self.numbers }
    }

    /// Takes a group out of the lines before it changes. Returns whether it was in one.
    fn leave_lines(&mut self, group: &Group) -> bool {
        let had_ordinary = self.ordinary.groups.remove(group);
        let had_suspects = self.suspects.groups.remove(group);
        had_ordinary || had_suspects
    }

    /// Puts a group into the lines that have its streams, or forgets it if it is idle.
    fn enter_lines(&mut self, id: &GroupId, group: Group) {
        let mut is_active = group.holds > 0;
        for line in [&mut self.ordinary, &mut self.suspects] {
            if line.first_of(&group).is_some() {
                line.groups.insert(group);
                is_active = true;
            }
        }
        if is_active {
            self.active.insert(id.clone(), group);
        } else {
            self.active.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_group_keeps_no_state() {
        let stream = StreamName::new("a").unwrap();
        let id = GroupId::Stream(stream.clone());
        let turn = Turn { since: Timestamp::default(), ticket: 1 };
        let members = [Member::Waiting(turn), Member::Held(turn), Member::Suspect(turn)];
        for last in members {
            let mut groups = Groups::default();
            let mut old = None;
            for new in members.into_iter().chain([last]).map(Some).chain([None]) {
                groups.change(&id, &stream, old, new);
                old = new;
            }
            assert!(groups.active.is_empty());
            for line in [groups.ordinary, groups.suspects] {
                assert!(line.groups.is_empty() && line.streams.is_empty());
            }
        }
    }
}
