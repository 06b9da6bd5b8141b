//! A linearizability checker for streams that are created and deleted repeatedly: compares the
//! responses that clients got with the records that became durable.
//!
//! Calls and durable records share one logical clock, the tick. The journal is the order of the
//! writes, and every response must agree with it. An acknowledged write became durable exactly
//! once, during its call. A refused one never did. An observed state existed at some point of the
//! journal: no later than the end of the call, and no earlier than the latest state that any client
//! had observed when the call began.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::Entry;

/// A record that became durable between two ticks.
#[derive(Debug, Clone)]
pub struct Durable {
    /// The tick before it.
    pub from: u64,
    /// The tick after it.
    pub until: u64,
    /// The record.
    pub entry: Entry,
}

/// An observed state of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seen {
    /// It does not exist.
    Absent,
    /// It exists; nothing else is known.
    Present,
    /// It exists and is closed.
    Closed,
    /// The whole content, and whether the stream is closed.
    Content(String, bool),
}

/// The result of a call, as the client knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallResult {
    /// The write of this text succeeded, with the tail after it, if known.
    Wrote(String, Option<u64>),
    /// The stream was deleted.
    Deleted,
    /// The write of this text was refused because of this state.
    Refused(Option<String>, Seen),
    /// A read returned this state.
    Saw(Seen),
    /// The write may have succeeded.
    Unknown(Option<String>),
    /// The write of this text was not done, for a reason that is independent of the stream's state.
    Refrained(Option<String>),
}

/// One call.
#[derive(Debug, Clone)]
pub struct Call {
    /// The tick at which it began.
    pub begin: u64,
    /// The tick after it ended.
    pub end: u64,
    /// The time of the clock when it began, in milliseconds.
    pub at: i64,
    /// The time of the clock after it ended.
    pub until: i64,
    /// The outcome, as the client knows it.
    pub result: CallResult,
}

/// The state of the stream after one record of the journal.
#[derive(Debug, Clone, Copy)]
struct RecordedState {
    /// The record became durable between these ticks.
    from: u64,
    until: u64,
    /// The index of the incarnation; `None` if the stream did not exist.
    incarnation: Option<usize>,
    /// The length of the incarnation's content.
    length: usize,
    closed: bool,
    /// The time of the last recorded use of the incarnation.
    used: i64,
}

/// The history of one name, according to its journal.
struct History {
    moments: Vec<RecordedState>,
    /// The content of each incarnation.
    incarnations: Vec<String>,
    /// The index of the moment at which each text was written.
    written: HashMap<String, usize>,
}

impl History {
    fn of(journal: &[&Durable]) -> Self {
        let absent = RecordedState {
            from: 0,
            until: 0,
            incarnation: None,
            length: 0,
            closed: false,
            used: i64::MIN,
        };
        let mut history =
            Self { moments: vec![absent], incarnations: Vec::new(), written: HashMap::new() };
        let mut id = None;
        for Durable { from, until, entry } in journal {
            let mut moment = history.moments[history.moments.len() - 1];
            (moment.from, moment.until) = (*from, *until);
            match (&entry.record, moment.incarnation) {
                (Record::Created { closed, at, .. }, None) => {
                    history.incarnations.push(String::new());
                    id = Some(entry.id);
                    moment.incarnation = Some(history.incarnations.len() - 1);
                    (moment.closed, moment.used) = (*closed, at.as_millis());
                }
                (Record::Appended { closes, at, .. }, Some(_)) => {
                    assert!(!moment.closed, "an append to a closed stream: {entry:?}");
                    moment.closed = *closes;
                    moment.used = moment.used.max(at.as_millis());
                }
                (Record::Touched { at }, Some(_)) => moment.used = moment.used.max(at.as_millis()),
                (Record::Deleted, Some(_)) => {
                    moment = RecordedState { from: *from, until: *until, ..absent };
                }
                (record, incarnation) => panic!("{record:?} upon {incarnation:?}"),
            }
            assert_eq!(id, Some(entry.id), "a record of another incarnation: {entry:?}");
            history.moments.push(moment);
            history.write(entry);
        }
        history
    }

    fn write(&mut self, entry: &Entry) {
        let index = self.moments.len() - 1;
        let moment = &mut self.moments[index];
        if let (Some(batch), Some(incarnation)) = (entry.record.batch(), moment.incarnation) {
            let text = String::from_utf8(batch.payload().to_vec()).expect("texts are written");
            self.incarnations[incarnation].push_str(&text);
            moment.length = self.incarnations[incarnation].len();
            let before = self.written.insert(text.clone(), index);
            assert_eq!(before, None, "{text} was written twice");
        }
    }

    fn agrees(&self, index: usize, seen: &Seen) -> bool {
        let moment = self.moments[index];
        match (seen, moment.incarnation) {
            (Seen::Absent, incarnation) => incarnation.is_none(),
            (Seen::Present, incarnation) => incarnation.is_some(),
            (Seen::Closed, incarnation) => incarnation.is_some() && moment.closed,
            (Seen::Content(text, closed), Some(incarnation)) => {
                moment.closed == *closed && self.incarnations[incarnation][..moment.length] == *text
            }
            (Seen::Content(..), None) => false,
        }
    }

    /// Returns the last moment that can have happened by this tick.
    fn by(&self, tick: u64) -> usize {
        self.moments.partition_point(|moment| moment.from <= tick) - 1
    }
}

/// Checks calls in the order of their ends.
struct Sweep {
    history: History,
    ttl: Option<Duration>,
    /// The latest moment that any client is known to have observed.
    known: usize,
    /// Uses of incarnations: the index, the tick at the end of the call, and the clock at its
    /// begin.
    uses: Vec<(usize, u64, i64)>,
    claimed: HashSet<usize>,
    /// The last calls with their places, to explain a failure.
    recent: VecDeque<(Call, usize)>,
}

/// Returns the part of a journal that belongs to one name.
pub fn records_of<'a>(name: &StreamName, journal: &'a [Durable]) -> Vec<&'a Durable> {
    journal.iter().filter(|durable| durable.entry.name == *name).collect()
}

/// Checks the calls of one name against its part of the journal.
///
/// `ttl` is the TTL of all incarnations.
///
/// # Panics
///
/// If the result of a call contradicts the journal.
pub fn check(ttl: Option<Duration>, journal: &[&Durable], calls: &[Call]) {
    let history = History::of(journal);
    let mut sweep = Sweep {
        history,
        ttl,
        known: 0,
        uses: Vec::new(),
        claimed: HashSet::new(),
        recent: VecDeque::new(),
    };
    let begins = calls.iter().enumerate().map(|(i, call)| (call.begin, false, i));
    let ends = calls.iter().enumerate().map(|(i, call)| (call.end, true, i));
    let mut events: Vec<_> = begins.chain(ends).collect();
    events.sort_unstable();
    let mut known = vec![0; calls.len()];
    for (_, ended, i) in events {
        if !ended { known[i] = sweep.known } else { sweep.place(&calls[i], known[i]) }
    }
}

impl Sweep {
    /// Finds the earliest moment at which a call can have happened; `low` was known when it began.
    fn place(&mut self, call: &Call, low: usize) {
        let high = self.history.by(call.end).max(low);
        let place = match &call.result {
            CallResult::Refrained(text) => {
                let written = text.as_ref().is_some_and(|t| self.history.written.contains_key(t));
                assert!(!written, "refused and written: {call:?}");
                return;
            }
            CallResult::Wrote(text, tail) => Some(self.wrote(call, text, *tail)),
            CallResult::Unknown(text) => {
                let index = text.as_ref().and_then(|text| self.history.written.get(text));
                let early = index.is_some_and(|i| self.history.moments[*i].from < call.begin);
                assert!(!early, "written before it was sent: {call:?}");
                return;
            }
            CallResult::Deleted => self.deletion(call, low, high),
            CallResult::Refused(Some(text), _) if self.history.written.contains_key(text) => {
                panic!("refused and written: {call:?}")
            }
            CallResult::Refused(_, seen) | CallResult::Saw(seen) => {
                let found = (low..=high).find(|i| self.history.agrees(*i, seen));
                found.or_else(|| self.expired(call, seen, low, high))
            }
        };
        let Some(place) = place else {
            let last = (high + 3).min(self.history.moments.len());
            let moments = &self.history.moments[low.saturating_sub(3)..last];
            panic!(
                "{call:?} fits nowhere in {low}..={high}: {moments:#?}, after {:#?}",
                self.recent
            )
        };
        assert!(place >= low, "{call:?} happened at {place}, but {low} was known");
        if let Some(incarnation) = self.history.moments[place].incarnation
            && matches!(call.result, CallResult::Wrote(..) | CallResult::Saw(Seen::Content(..)))
        {
            self.uses.push((incarnation, call.end, call.at));
        }
        self.known = self.known.max(place);
        self.recent.push_back((call.clone(), place));
        if self.recent.len() > 8 {
            self.recent.pop_front();
        }
    }

    fn wrote(&self, call: &Call, text: &str, tail: Option<u64>) -> usize {
        let index = self.history.written.get(text);
        let index = *index.unwrap_or_else(|| panic!("lost: {call:?}"));
        let moment = self.history.moments[index];
        assert!(tail.is_none_or(|tail| tail == moment.length as u64), "{call:?}: {moment:?}");
        let within = call.begin < moment.from && moment.until < call.end;
        assert!(within, "durable at another time: {call:?}, {moment:?}");
        index
    }

    fn deletion(&mut self, call: &Call, low: usize, high: usize) -> Option<usize> {
        let ends = |i: &usize| {
            let moment = self.history.moments[*i];
            moment.incarnation.is_none() && moment.from > call.begin && !self.claimed.contains(i)
        };
        let found = (low..=high).find(ends)?;
        self.claimed.insert(found);
        Some(found)
    }

    /// Finds an incarnation past its deadline: it is absent even before its end is recorded.
    fn expired(&self, call: &Call, seen: &Seen, low: usize, high: usize) -> Option<usize> {
        let ttl = i64::try_from(self.ttl?.as_millis()).ok().filter(|_| *seen == Seen::Absent)?;
        let moments = &self.history.moments;
        let over = |i: &usize| {
            let Some(incarnation) = moments[*i].incarnation else { return false };
            let used = self.uses.iter().filter(|use_| use_.0 == incarnation && use_.1 < call.begin);
            let used = used.map(|use_| use_.2).max().unwrap_or(i64::MIN).max(moments[*i].used);
            used.saturating_add(ttl) <= call.until
        };
        let found = (low..=high).find(over)?;
        // An expired stream never returns, so from now on its recorded end counts as known.
        let end = (found..moments.len()).find(|i| moments[*i].incarnation.is_none());
        Some(end.unwrap_or(found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(begin: u64, end: u64, result: CallResult) -> Call {
        Call { begin, end, at: 0, until: 0, result }
    }

    #[test]
    fn an_empty_history_is_consistent() {
        check(None, &[], &[call(1, 2, CallResult::Saw(Seen::Absent))]);
    }

    #[test]
    #[should_panic(expected = "lost")]
    fn a_lost_write_is_found() {
        check(None, &[], &[call(1, 2, CallResult::Wrote("x".into(), None))]);
    }

    #[test]
    #[should_panic(expected = "fits nowhere")]
    fn a_ghost_is_found() {
        check(None, &[], &[call(1, 2, CallResult::Saw(Seen::Present))]);
    }
}
