//! Producer ids that Streamkeeper's own programs invent, and the rule by which a stream forgets
//! them (decision 018).
//!
//! Such a producer exists for one run of a program, so a stream that remembered them all would grow
//! without limit. The stream keeps them in the order of their last use, and forgets the oldest.
//!
//! The epoch of a *temporary* producer is the server's time at which it began. So the epochs of all
//! forgotten ones are at most the last use of the oldest that remains, and the stream can refuse
//! their retries without storing anything about them.
//!
//! An [idempotency key](crate::IdempotencyKey) is a producer that appends once. Its stored sequence
//! number is the position of that append, which orders the keys whatever the clock does.

use std::time::Duration;

use super::ProducerState;
use crate::stream::StreamId;
use crate::stream::shared_map::SharedMap;
use crate::{ProducerId, Timestamp};

/// Number of the most recently used producers of each kind that a stream always remembers.
pub(super) const ALWAYS_KEPT: usize = 1_000;

/// Maximum lead of a temporary producer's epoch over the server's time: a year in milliseconds. A
/// new producer must exceed the epochs of others, so they must not reach the highest number.
pub(super) const MAX_EPOCH_LEAD: u64 = 365 * 24 * 60 * 60 * 1000;

const TEMPORARY_PREFIX: &str = "sk-temporary-";
const SUBSCRIPTION_PREFIX: &str = "sk-subscription-";
const KEY_PREFIX: &str = "sk-key-";
/// Stored streams have such producers of `streamkeeper append`, always with epoch 0.
const COMMAND_PREFIX: &str = "cli-";

impl ProducerId {
    /// The id of a temporary producer, from a random number. A stream forgets such a producer when
    /// it is idle, and then rejects its epoch as stale.
    ///
    /// The producer must get its epoch from the server, with the first step of a
    /// [claim](crate::stream::ClaimDecision).
    pub fn temporary(random: u64) -> Self {
        Self::trusted(&format!("{TEMPORARY_PREFIX}{random:016x}"))
    }

    /// The id with which a subscription writes to its wake stream.
    #[doc(hidden)]
    pub fn of_subscription(incarnation: StreamId) -> Self {
        Self::trusted(&format!("{SUBSCRIPTION_PREFIX}{incarnation}"))
    }

    /// The id that stands for an idempotency key with this hash.
    pub(crate) fn of_key(hash: u128) -> Self {
        Self::trusted(&format!("{KEY_PREFIX}{hash:032x}"))
    }

    /// Whether the id stands for an [idempotency key](crate::IdempotencyKey).
    #[doc(hidden)]
    pub fn is_key(&self) -> bool {
        has_form(self, KEY_PREFIX, 32)
    }
}

/// The kind of an invented producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Its epoch is a time. Forgetting it cannot lead to a duplicate.
    Temporary,
    /// Its epoch is no time. Once forgotten, it looks like a new producer, so it is kept longer.
    Undated,
    /// It stands for an idempotency key. Once forgotten, the key is new again.
    Key,
}

impl Kind {
    const ALL: [Self; 3] = [Self::Temporary, Self::Undated, Self::Key];

    /// The kind of a producer; `None` if a user has chosen its id.
    pub(super) fn of(id: &ProducerId, epoch: u64) -> Option<Self> {
        if id.is_key() {
            return Some(Self::Key);
        }
        if has_form(id, TEMPORARY_PREFIX, 16) {
            return Some(Self::Temporary);
        }
        let is_command = epoch == 0 && has_form(id, COMMAND_PREFIX, 16);
        (is_command || has_form(id, SUBSCRIPTION_PREFIX, 32)).then_some(Self::Undated)
    }

    /// Idle time after which a producer may be forgotten.
    fn max_idle(self) -> Duration {
        match self {
            Self::Temporary => Duration::from_secs(60 * 60),
            Self::Undated | Self::Key => Duration::from_secs(7 * 24 * 60 * 60),
        }
    }

    /// Number of producers beyond which the oldest is forgotten although it is not idle.
    fn max_count(self) -> usize {
        match self {
            Self::Temporary | Self::Key => 100_000,
            Self::Undated => super::MAX_PRODUCERS,
        }
    }

    /// The time by which a producer is ordered. For a temporary one it is never before the epoch,
    /// whatever epoch a client has sent.
    pub(super) fn last_use(self, state: ProducerState, seen: Timestamp) -> Timestamp {
        match self {
            Self::Temporary => {
                seen.max(Timestamp::from_millis(i64::try_from(state.epoch).unwrap_or(i64::MAX)))
            }
            Self::Undated | Self::Key => seen,
        }
    }

    pub(super) fn is_idle(self, last_use: Timestamp, now: Timestamp) -> bool {
        now.since(last_use) >= self.max_idle()
    }
}

/// Whether an id consists of the prefix and this number of lower-case hexadecimal digits.
fn has_form(id: &ProducerId, prefix: &str, digits: usize) -> bool {
    let Some(rest) = id.as_str().strip_prefix(prefix) else { return false };
    rest.len() == digits && rest.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The last use of an invented producer. The order of the fields is that of forgetting.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Use {
    /// The position of a key's append; 0 for the other kinds.
    position: u64,
    time: Timestamp,
    id: ProducerId,
}

impl Use {
    fn new(kind: Kind, id: &ProducerId, state: ProducerState, seen: Timestamp) -> Self {
        let position = if kind == Kind::Key { state.last_seq } else { 0 };
        Self { position, time: kind.last_use(state, seen), id: id.clone() }
    }
}

/// The invented producers of a stream, for each kind in the order of their last use.
#[derive(Debug, Clone, Default)]
pub(super) struct UseOrder([SharedMap<Use, ()>; Kind::ALL.len()]);

impl UseOrder {
    pub(super) fn len(&self) -> usize {
        self.0.iter().map(SharedMap::len).sum()
    }

    pub(super) fn count(&self, kind: Kind) -> usize {
        self.0[kind as usize].len()
    }

    pub(super) fn insert(
        &mut self,
        kind: Kind,
        id: &ProducerId,
        state: ProducerState,
        seen: Timestamp,
    ) {
        self.0[kind as usize].insert(Use::new(kind, id, state, seen), ());
    }

    pub(super) fn remove(
        &mut self,
        kind: Kind,
        id: &ProducerId,
        state: ProducerState,
        seen: Timestamp,
    ) {
        self.0[kind as usize].remove(&Use::new(kind, id, state, seen));
    }

    /// Removes and returns a producer that is to be forgotten.
    pub(super) fn pop_forgotten(&mut self, now: Timestamp) -> Option<ProducerId> {
        for kind in Kind::ALL {
            let producers = &mut self.0[kind as usize];
            if producers.len() > ALWAYS_KEPT
                && let Some(oldest) = producers.first_key()
                && (kind.is_idle(oldest.time, now) || producers.len() > kind.max_count())
            {
                let oldest = oldest.clone();
                producers.remove(&oldest);
                return Some(oldest.id);
            }
        }
        None
    }

    /// The highest epoch that a forgotten temporary producer can have had; `None` if none was
    /// forgotten. It never decreases, because a new producer must have a higher epoch.
    pub(super) fn highest_forgotten_epoch(&self) -> Option<u64> {
        let producers = &self.0[Kind::Temporary as usize];
        if producers.len() < ALWAYS_KEPT {
            return None;
        }
        producers.first_key().map(|oldest| oldest.time.as_millis().unsigned_abs())
    }
}
