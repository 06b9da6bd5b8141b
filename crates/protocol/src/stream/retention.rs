//! Retention, our extension: limits on the size and age of a stream, and planning of compactions.
//!
//! A policy limits the age, the number of messages and the number of bytes. The oldest messages are
//! dropped as soon as any limit is reached. Messages carry no times, so a stream keeps a few
//! [`Mark`]s: positions with the time and the number of the messages before them. Reads from a time
//! start at a mark.

use std::num::NonZeroU64;
use std::time::Duration;

use super::{StreamId, StreamState};
use serde::{Deserialize, Serialize};

use crate::header::MAX_RETENTION_LIMIT;
use crate::{MaxAge, Timestamp};

/// The retention limits of a stream. The limits are independent; without any, all messages are
/// kept.
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_protocol::stream::Retention;
///
/// let day = Duration::from_secs(24 * 60 * 60);
/// let policy = Retention::max_messages(1_000).and(Retention::max_age(day));
/// assert_eq!(policy.max_age.map(|age| age.duration()), Some(day));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Retention {
    /// Drops messages that are older than this.
    pub max_age: Option<MaxAge>,
    /// Drops the oldest messages beyond this number. For a fork, only its own messages count.
    pub max_messages: Option<NonZeroU64>,
    /// Drops the oldest messages beyond this many bytes, but never the newest message.
    pub max_bytes: Option<NonZeroU64>,
}

/// Number of marks per limit: the resolution at which a limit is enforced.
const STEPS: u64 = 32;
/// Maximum number of marks. Beyond it, up to every other mark is dropped.
const MAX_MARKS: usize = 256;
/// Maximum number of marks of a stream without a policy. They only serve reads from a time. With
/// two for each step of the stream's age, one of them can always be dropped.
const MAX_SPARE_MARKS: usize = 2 * STEPS as usize;
/// Minimum time between the marks that no limit needs. Shorter-lived streams have none.
const SPARE_STEP: Duration = Duration::from_secs(60);

/// Whether the clock has gone back between two records, by more than clocks usually differ.
pub(super) fn is_step_back(earlier: Timestamp, later: Timestamp) -> bool {
    earlier.since(later) > Duration::from_secs(2)
}

impl Retention {
    /// Keeps the newest `count` messages, at least one and at most [`MAX_RETENTION_LIMIT`].
    pub fn max_messages(count: u64) -> Self {
        Self { max_messages: limit(count), ..Self::default() }
    }

    /// Keeps the newest messages up to this many bytes, at least one and at most
    /// [`MAX_RETENTION_LIMIT`]. The newest message remains even if it is larger.
    pub fn max_bytes(bytes: u64) -> Self {
        Self { max_bytes: limit(bytes), ..Self::default() }
    }

    /// Keeps messages for this time, from one millisecond to a hundred years.
    pub fn max_age(age: Duration) -> Self {
        Self { max_age: Some(MaxAge::saturating(age)), ..Self::default() }
    }

    /// Combines two policies: limits that are not set are taken from `other`.
    pub fn and(self, other: Self) -> Self {
        Self {
            max_age: self.max_age.or(other.max_age),
            max_messages: self.max_messages.or(other.max_messages),
            max_bytes: self.max_bytes.or(other.max_bytes),
        }
    }

    /// Whether nothing is ever dropped.
    pub fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }

    /// The policy of a fork: the requested one, or else that of its source.
    pub fn of_fork(requested: Option<Self>, source: Self) -> Self {
        requested.unwrap_or(source)
    }
}

fn limit(number: u64) -> Option<NonZeroU64> {
    NonZeroU64::new(number.clamp(1, MAX_RETENTION_LIMIT))
}

/// A position, with the number and time of the messages before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// A message boundary.
    pub position: u64,
    /// Number of messages of this incarnation before the position, including dropped ones.
    pub messages: u64,
    /// Time at which the last of them was appended.
    pub at: Timestamp,
}

/// The marks of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Marks {
    /// Sorted by position; all are past the earliest position.
    pub marks: Vec<Mark>,
    /// Time at which the first message after the last mark was appended.
    pub since: Timestamp,
}

impl Marks {
    /// Records that a message is appended at `tail.position` at the time `now`. `tail` describes
    /// the messages before it.
    pub(super) fn note(&mut self, policy: &Retention, earliest: Mark, tail: Mark, now: Timestamp) {
        let last = self.marks.last().unwrap_or(&earliest);
        if tail.position == last.position {
            self.since = now;
            return;
        }
        let waited = now.since(self.since);
        // Otherwise no mark would be due until the clock has caught up.
        let went_back = is_step_back(self.since.max(tail.at), now);
        // Fast path: most streams have no policy, and most appends follow another one soon.
        if policy.is_unlimited() && waited <= SPARE_STEP && !went_back {
            return;
        }
        let age = policy.max_age.map(|age| age.duration() / STEPS as u32);
        let far = |limit: Option<NonZeroU64>, distance: u64| {
            limit.is_some_and(|limit| distance >= (limit.get() / STEPS).max(1))
        };
        let due = went_back
            || (waited > SPARE_STEP && waited > self.spare_step(now))
            || age.is_some_and(|step| waited > step)
            || far(policy.max_bytes, tail.position - last.position)
            || far(policy.max_messages, tail.messages - last.messages);
        if !due {
            return;
        }
        self.marks.push(tail);
        self.since = now;
        let most = if policy.is_unlimited() { MAX_SPARE_MARKS } else { MAX_MARKS };
        if self.marks.len() > most {
            self.thin(SPARE_STEP.max(now.since(earliest.at) / STEPS as u32));
        }
    }

    /// Drops every other mark, except where its neighbours are more than `step` apart. Reads from
    /// a time then start at most that much too early.
    fn thin(&mut self, step: Duration) {
        let mut kept: Vec<Mark> = self.marks.first().copied().into_iter().collect();
        let mut has_dropped = false;
        for (index, mark) in self.marks.iter().enumerate().skip(1) {
            let previous = self.marks[index - 1];
            let is_close = |next: &Mark| next.at.since(previous.at) <= step;
            has_dropped = !has_dropped && self.marks.get(index + 1).is_some_and(is_close);
            if !has_dropped {
                kept.push(*mark);
            }
        }
        // Only a clock that has jumped back and forth can keep all marks far apart.
        if kept.len() == self.marks.len() {
            kept.remove(1);
        }
        self.marks = kept;
    }

    /// Time between the marks that serve reads from a time. It grows with the age of the stream.
    fn spare_step(&self, now: Timestamp) -> Duration {
        let age = self.marks.first().map_or(Duration::ZERO, |first| now.since(first.at));
        SPARE_STEP.max(age / STEPS as u32)
    }

    pub(super) fn truncate_before(&mut self, position: u64) {
        let dropped = self.marks.partition_point(|mark| mark.position <= position);
        self.marks.drain(..dropped);
    }
}

/// A planned compaction. It drops the messages before the first one that satisfies both bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compaction {
    /// The incarnation of the stream.
    pub id: StreamId,
    /// Start of the search: the cut is at this position or after it.
    pub from: Mark,
    /// Lower bound of the cut's position.
    pub min_position: u64,
    /// Minimum number of messages of this incarnation before the cut.
    pub min_messages: u64,
    /// The end of a message that remains in spite of these bounds: the newest one.
    pub spared_end: Option<u64>,
}

/// A message boundary. All messages before it are dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cut {
    /// Position of the first message that is kept.
    pub before: u64,
    /// Number of messages of this incarnation before the cut.
    pub messages: u64,
}

impl StreamState {
    /// Time at which the stream next has messages to drop; the earliest possible time if it has
    /// some now. `None` if no compaction is foreseeable.
    pub fn compaction_due(&self) -> Option<Timestamp> {
        self.compaction_due_under(self.config.retention)
    }

    pub(super) fn compaction_due_under(&self, policy: Retention) -> Option<Timestamp> {
        // A folded table would lose rows.
        let keeps_all = policy.is_unlimited() || self.config.folded;
        if self.soft_deleted || keeps_all || self.earliest == self.tail {
            return None;
        }
        let over = |limit: Option<NonZeroU64>, kept: u64| limit.is_some_and(|max| kept > max.get());
        let has_only_newest = self.message_count() == Some(1);
        if over(policy.max_bytes, self.tail - self.earliest) && !has_only_newest
            || over(policy.max_messages, self.messages - self.dropped)
        {
            return Some(Timestamp::MIN);
        }
        let first = self.marks.marks.first().copied().unwrap_or(self.tail_mark());
        policy.max_age.map(|age| first.at.plus(age.duration()))
    }

    /// Plans the compaction that is due now, if any. To find the cut, look at the messages from
    /// [`Compaction::from`] on.
    pub fn plan_compaction(&self, now: Timestamp) -> Option<Compaction> {
        self.plan_compaction_under(self.config.retention, now)
    }

    pub(super) fn plan_compaction_under(
        &self,
        policy: Retention,
        now: Timestamp,
    ) -> Option<Compaction> {
        self.compaction_due_under(policy).filter(|due| *due <= now)?;
        let marks = || self.marks.marks.iter().copied().chain([self.tail_mark()]);
        let too_old =
            |mark: &Mark| policy.max_age.is_some_and(|age| mark.at.plus(age.duration()) <= now);
        let aged = marks().take_while(too_old).last().map_or(self.earliest, |mark| mark.position);
        let beyond = |limit: Option<NonZeroU64>, all: u64| {
            limit.map_or(0, |max| all.saturating_sub(max.get()))
        };
        let min_position = aged.max(beyond(policy.max_bytes, self.tail));
        let min_messages = self.dropped.max(beyond(policy.max_messages, self.messages));
        // Only its age drops the newest message.
        let spared_end = (aged < self.tail).then_some(self.tail);
        Some(Compaction { spared_end, ..self.plan_cut(min_position, min_messages) })
    }

    /// Plans a trim: to drop the messages before the first one that is at or after a position and
    /// has at least `min_messages` messages of this incarnation before it. `None` if there are
    /// none.
    pub fn plan_trim(&self, min_position: u64, min_messages: u64) -> Option<Compaction> {
        let drops = min_position > self.earliest || min_messages > self.dropped;
        (drops && !self.soft_deleted).then(|| self.plan_cut(min_position, min_messages))
    }

    fn plan_cut(&self, min_position: u64, min_messages: u64) -> Compaction {
        let marks = self.marks.marks.iter().copied().chain([self.tail_mark()]);
        let short = |mark: &Mark| mark.position < min_position || mark.messages < min_messages;
        let from = marks.take_while(short).last().unwrap_or(self.earliest_mark());
        Compaction { id: self.id, from, min_position, min_messages, spared_end: None }
    }

    /// Position from which a read returns all messages appended at `time` or later. All messages
    /// before it are older. Some after it may be older too: by at most a minute or a thirtieth of
    /// the stream's age, whichever is greater.
    pub fn position_at(&self, time: Timestamp) -> u64 {
        let marks = self.marks.marks.iter().copied().chain([self.tail_mark()]);
        marks.take_while(|mark| mark.at < time).last().map_or(self.earliest, |mark| mark.position)
    }

    /// Skips up to `count` messages from a position on, as far as the numbers of messages are known
    /// without reading any. Returns the new position and the number of messages that are left.
    pub fn skip_messages(&self, position: u64, count: u64) -> (u64, u64) {
        let begin = self.numbered_marks().find(|mark| mark.position == position);
        let Some(begin) = begin else { return (position, count) };
        let number = begin.messages.saturating_add(count);
        let marks = self.numbered_marks().take_while(|mark| mark.messages <= number);
        let last = marks.last().unwrap_or(begin);
        (last.position, number - last.messages)
    }

    /// The next position with a known number of messages before it. `None` at the tail.
    pub fn next_mark(&self, position: u64) -> Option<u64> {
        self.numbered_marks().map(|mark| mark.position).find(|mark| *mark > position)
    }

    /// The marks, sorted. The beginning of inherited messages is none, because they are not
    /// counted.
    pub(super) fn numbered_marks(&self) -> impl Iterator<Item = Mark> {
        let earliest = self.message_count().map(|_| self.earliest_mark());
        earliest.into_iter().chain(self.marks.marks.iter().copied()).chain([self.tail_mark()])
    }

    pub(super) fn earliest_mark(&self) -> Mark {
        Mark { position: self.earliest, messages: self.dropped, at: self.created_at }
    }

    pub(super) fn tail_mark(&self) -> Mark {
        Mark { position: self.tail, messages: self.messages, at: self.appended_at }
    }
}

impl Compaction {
    /// Returns the cut if it lies among these messages. Otherwise advances [`from`](Self::from),
    /// where the search continues.
    ///
    /// `ends` are the end positions of the messages from [`from`](Self::from) on. `own` is the
    /// position at which the stream's own messages begin: inherited messages of a fork do not
    /// count.
    pub fn look(&mut self, own: u64, ends: impl IntoIterator<Item = u64>) -> Option<Cut> {
        let mut ends = ends.into_iter();
        loop {
            let at = self.from;
            let cut = Cut { before: at.position, messages: at.messages };
            if at.position >= self.min_position && at.messages >= self.min_messages {
                return Some(cut);
            }
            let end = ends.next()?;
            if Some(end) == self.spared_end {
                return Some(cut);
            }
            self.from.messages += u64::from(end > own);
            self.from.position = end;
        }
    }
}

/// Maximum delay in enforcing an age limit: a message may be this much older than `max_age` before
/// it is due.
pub fn age_slack(max_age: MaxAge) -> Duration {
    max_age.duration() / STEPS as u32
}
