//! The state of a node: the other nodes, its own shards, and the time until which it may rely on
//! this information.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use tokio::time::Instant;

use crate::membership::roster::{Member, Owner, Roster};

/// Maximum number of sent heartbeats that the node waits to read back.
const MAX_PENDING_HEARTBEATS: usize = 16;

/// A node hands no shard over while this number of shards are without an owner or moving. The new
/// owner scans only a few shards at a time, and their requests wait until then.
const MAX_MOVING_SHARDS: usize = 4;

/// A shard that this node owns.
#[derive(Debug, Clone)]
pub(crate) struct OwnedShard {
    pub(crate) term: u64,
    /// Requests hold a read lock. The handover takes the write lock: it waits for running requests
    /// and blocks new ones.
    pub(crate) requests: Arc<RwLock<()>>,
}

/// The destination of requests for a shard.
#[derive(Debug)]
pub(crate) enum Route {
    /// To this node. The shard stays here while the guard exists, unless another node takes it
    /// over.
    Here {
        guard: OwnedRwLockReadGuard<()>,
        term: u64,
    },
    There(Owner),
}

/// The node that serves a shard.
#[derive(Debug)]
pub(crate) enum Location {
    /// This node. It may hand the shard over at any time.
    Here,
    There(Owner),
}

/// The next steps for the shards.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Steps {
    /// Shards that another node should have.
    pub(crate) hand_over: Vec<u32>,
    /// Shards without an owner that this node should have.
    pub(crate) take_over: Vec<u32>,
    /// Shards that another node has taken over.
    pub(crate) lost: Vec<u32>,
}

#[derive(Debug)]
pub(crate) struct State {
    name: String,
    lease: Duration,
    member: Member,
    pub(crate) roster: Roster,
    pub(crate) owned: BTreeMap<u32, OwnedShard>,
    /// Shards that are being taken over, handed over, or released after they were lost.
    pub(crate) busy: BTreeSet<u32>,
    /// The time at which each recent heartbeat was sent.
    sent: VecDeque<(u64, Instant)>,
    /// The time until which the other nodes consider this node alive.
    valid_until: Option<Instant>,
    /// The start of the current period in which they have done so without a gap.
    valid_since: Option<Instant>,
    /// Shards that other nodes may have owned and released during the last gap, so that no
    /// heartbeat shows it.
    doubtful: BTreeSet<u32>,
    /// Whether the stored data has a format that this node does not know.
    refuses_data: bool,
}

impl State {
    pub(crate) fn new(name: &str, url: &str, lease: Duration, start: u64) -> Self {
        let url = url.to_owned();
        let member = Member {
            url,
            shards: BTreeMap::new(),
            leaving: false,
            start,
            beat: 0,
            idempotency_keys: true,
        };
        Self {
            name: name.to_owned(),
            lease,
            member,
            roster: Roster::new(lease),
            owned: BTreeMap::new(),
            busy: BTreeSet::new(),
            sent: VecDeque::new(),
            valid_until: None,
            valid_since: None,
            doubtful: BTreeSet::new(),
            refuses_data: false,
        }
    }

    /// Creates the next heartbeat, which is about to be sent.
    pub(crate) fn next_heartbeat(&mut self, now: Instant) -> Member {
        self.member.beat += 1;
        self.sent.push_back((self.member.beat, now));
        if self.sent.len() > MAX_PENDING_HEARTBEATS {
            self.sent.pop_front();
        }
        self.member.clone()
    }

    /// Processes a heartbeat from the bucket; `None`: the node has left.
    ///
    /// When this node reads its own heartbeat, it has also read everything that was written before,
    /// and the other nodes have been able to read the heartbeat since it was sent. Only then does
    /// the node consider itself alive.
    pub(crate) fn record_heartbeat(&mut self, node: &str, member: Option<Member>, now: Instant) {
        if node != self.name {
            return self.roster.record(node, member, now);
        }
        let beat = member.filter(|member| member.start == self.member.start);
        let sent = beat.and_then(|member| self.sent.iter().find(|(beat, _)| *beat == member.beat));
        if let Some((_, sent)) = sent {
            if !self.is_valid(now) {
                self.roster.extend_leases(now);
                self.valid_since = Some(now);
                self.doubtful = self.owned.keys().copied().collect();
            }
            self.valid_until = Some(*sent + self.lease);
            self.roster.mark_read(now);
            self.roster.record(&self.name, Some(self.member.clone()), now);
        }
    }

    /// Whether this node has read all heartbeats that were written before `time`.
    pub(crate) fn has_read_since(&self, time: Instant) -> bool {
        self.valid_until.is_some_and(|until| until >= time + self.lease)
    }

    /// Whether the other nodes consider this node alive.
    pub(crate) fn is_valid(&self, now: Instant) -> bool {
        self.valid_until.is_some_and(|until| now < until)
    }

    /// Whether this node certainly owns a shard that it holds, without a check of the log.
    pub(crate) fn is_sure_of(&self, shard: u32, now: Instant) -> bool {
        self.is_valid(now) && !self.doubtful.contains(&shard)
    }

    /// Whether this node certainly owns all shards that it holds.
    pub(crate) fn is_sure_of_all(&self, now: Instant) -> bool {
        self.is_valid(now) && self.doubtful.is_empty()
    }

    /// The shards that this node holds, each with the term in which it owns it.
    pub(crate) fn terms(&self) -> &BTreeMap<u32, u64> {
        &self.member.shards
    }

    /// The shards that this node may answer for only after a check of the log. `None` if there are
    /// none, or if the other nodes do not receive its heartbeats.
    pub(crate) fn doubtful_shards(&self, now: Instant) -> Option<Vec<u32>> {
        let doubtful = self.doubtful.iter().copied().collect();
        (self.is_valid(now) && !self.doubtful.is_empty()).then_some(doubtful)
    }

    /// Records that the log has confirmed the ownership of a shard, in response to a request sent
    /// at `asked`. Returns whether this removes a doubt.
    pub(crate) fn proved(&mut self, shard: u32, asked: Instant, now: Instant) -> bool {
        let is_late = self.is_valid(now) && self.valid_since.is_some_and(|since| since <= asked);
        is_late && self.doubtful.remove(&shard)
    }

    /// Records that a shard was taken over or released.
    pub(crate) fn set_owned(&mut self, shard: u32, owned: Option<OwnedShard>, now: Instant) {
        match owned {
            Some(owned) => drop(self.owned.insert(shard, owned)),
            None => drop(self.owned.remove(&shard)),
        }
        self.doubtful.remove(&shard);
        self.update_member(now);
    }

    /// Whether the other nodes considered this node alive within the time `ago`.
    pub(crate) fn was_valid(&self, now: Instant, ago: Duration) -> bool {
        self.valid_until.is_some_and(|until| now < until + ago)
    }

    /// Gives up all shards for good, even without a successor. Returns `true` the first time.
    pub(crate) fn refuse_data(&mut self, now: Instant) -> bool {
        self.set_leaving(now);
        !std::mem::replace(&mut self.refuses_data, true)
    }

    pub(crate) fn set_leaving(&mut self, now: Instant) {
        self.member.leaving = true;
        self.update_member(now);
    }

    /// Updates the heartbeat's list of shards.
    fn update_member(&mut self, now: Instant) {
        self.member.shards = self.owned.iter().map(|(shard, owned)| (*shard, owned.term)).collect();
        if self.is_valid(now) {
            self.roster.record(&self.name, Some(self.member.clone()), now);
        }
    }

    /// The destination of requests for a shard; `None` while no node accepts them.
    pub(crate) fn route(&self, shard: u32, now: Instant) -> Option<Route> {
        match self.owned.get(&shard) {
            Some(owned) => {
                let guard = owned.requests.clone().try_read_owned().ok()?;
                Some(Route::Here { guard, term: owned.term })
            }
            None => self.owner(shard, now).map(Route::There),
        }
    }

    /// The node that serves a shard; `None` while that is uncertain. During a handover it is still
    /// the old one.
    pub(crate) fn location(&self, shard: u32, now: Instant) -> Option<Location> {
        if self.owned.contains_key(&shard) {
            return self.is_sure_of(shard, now).then_some(Location::Here);
        }
        self.owner(shard, now).map(Location::There)
    }

    fn owner(&self, shard: u32, now: Instant) -> Option<Owner> {
        self.roster.owner(shard, now).filter(|owner| owner.node != self.name)
    }

    /// The next steps for the shards now.
    pub(crate) fn steps(&self, count: u32, now: Instant) -> Steps {
        let mut steps = Steps::default();
        if !self.is_valid(now) {
            return steps;
        }
        let plan: Vec<_> = (0..count).zip(self.roster.plan(count, now)).collect();
        let is_moving = |(shard, (_, owner)): &&(u32, (_, Option<Owner>))| {
            self.busy.contains(shard) || owner.is_none()
        };
        let moving = plan.iter().filter(is_moving).count();
        let plan = plan.into_iter();
        for (shard, (wanted, owner)) in plan.filter(|(shard, _)| !self.busy.contains(shard)) {
            let is_wanted = wanted.as_ref() == Some(&self.name);
            let must_go = wanted.is_some() || self.refuses_data;
            match (self.owned.get(&shard), owner) {
                (Some(owned), Some(owner)) if owner.term > owned.term => steps.lost.push(shard),
                (Some(_), _) if !is_wanted && must_go => steps.hand_over.push(shard),
                (None, None) if is_wanted => steps.take_over.push(shard),
                _ => {}
            }
        }
        if !self.refuses_data {
            steps.hand_over.truncate(MAX_MOVING_SHARDS.saturating_sub(moving));
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const LEASE: Duration = Duration::from_secs(4);

    fn alive(now: Instant) -> State {
        let mut state = State::new("a", "http://a", LEASE, 1);
        let beat = state.next_heartbeat(now);
        state.record_heartbeat("a", Some(beat), now);
        state
    }

    fn set_owned(state: &mut State, shard: u32, term: u64, now: Instant) {
        state.set_owned(shard, Some(OwnedShard { term, requests: Arc::default() }), now);
    }

    fn other(shards: &[(u32, u64)]) -> Option<Member> {
        let shards = shards.iter().copied().collect();
        Some(Member {
            url: "http://b".to_owned(),
            shards,
            leaving: false,
            start: 2,
            beat: 1,
            idempotency_keys: true,
        })
    }

    #[test]
    fn a_node_serves_only_while_the_others_know_that_it_lives() {
        let now = Instant::now();
        let mut state = State::new("a", "http://a", LEASE, 1);
        assert_eq!(state.steps(2, now), Steps::default());
        let beat = state.next_heartbeat(now);
        // It comes late; the time counts from when it was sent.
        state.record_heartbeat("a", Some(beat), now + LEASE / 2);
        assert_eq!(state.steps(2, now + LEASE / 2).take_over, [0, 1]);
        set_owned(&mut state, 0, 5, now + LEASE / 2);
        assert_matches!(state.route(0, now + LEASE / 2), Some(Route::Here { term: 5, .. }));
        assert!(state.location(0, now + LEASE).is_none());
    }

    /// While its heartbeats were missing, another node may have taken the shard over and released
    /// it.
    #[test]
    fn after_missed_heartbeats_a_node_is_sure_of_its_shards_only_after_a_proof() {
        let now = Instant::now();
        let mut state = alive(now);
        set_owned(&mut state, 0, 5, now);
        assert!(state.is_sure_of(0, now));
        let later = now + 2 * LEASE;
        assert!(!state.is_sure_of(0, later));
        assert_eq!(state.terms(), &BTreeMap::from([(0, 5)]), "what it wrote before is still news");
        let beat = state.next_heartbeat(later);
        state.record_heartbeat("a", Some(beat), later);
        assert!(state.is_valid(later) && !state.is_sure_of(0, later));
        assert!(state.location(0, later).is_none(), "the owner is unknown");
        assert_eq!(state.doubtful_shards(later), Some(vec![0]));
        let early = state.proved(0, now + LEASE, later);
        assert!(
            !early && !state.is_sure_of(0, later),
            "the other nodes had not received a heartbeat again"
        );
        assert!(state.proved(0, later, later) && state.is_sure_of(0, later));
        assert_matches!(state.location(0, later), Some(Location::Here));
        assert_eq!(state.doubtful_shards(later), None);
        set_owned(&mut state, 1, 9, later);
        assert!(state.is_sure_of(1, later));
    }

    #[test]
    fn an_earlier_start_under_the_same_name_proves_nothing() {
        let now = Instant::now();
        let mut state = State::new("a", "http://a", LEASE, 1);
        let beat = state.next_heartbeat(now);
        state.record_heartbeat("a", Some(Member { start: 9, ..beat }), now);
        assert!(!state.is_valid(now));
    }

    #[test]
    fn a_node_that_was_cut_off_considers_no_other_node_dead() {
        let now = Instant::now();
        let mut state = alive(now);
        state.record_heartbeat("b", other(&[(0, 1)]), now);
        // JetStream was away for both.
        let later = now + 10 * LEASE;
        let beat = state.next_heartbeat(later);
        state.record_heartbeat("a", Some(beat), later);
        assert_eq!(state.steps(1, later), Steps::default());
        let later = later + LEASE / 2;
        assert_eq!(state.steps(1, later), Steps::default(), "it has not looked since");
        let beat = state.next_heartbeat(later);
        state.record_heartbeat("a", Some(beat), later);
        assert_eq!(state.steps(1, later).take_over, [0]);
    }

    #[test]
    fn a_dead_node_returns_with_its_next_heartbeat_and_not_after_a_stall() {
        let mut now = Instant::now();
        let mut state = alive(now);
        state.record_heartbeat("b", other(&[]), now);
        (0..2).for_each(|shard| set_owned(&mut state, shard, 1, now));
        // The lease of `b` ends during the first two pauses. JetStream stalls during the others.
        for pause in [LEASE / 2, LEASE / 2, LEASE, 10 * LEASE] {
            now += pause;
            let beat = state.next_heartbeat(now);
            state.record_heartbeat("b", other(&[]), now);
            state.record_heartbeat("a", Some(beat), now);
            assert!(pause < LEASE || state.steps(2, now) == Steps::default(), "{pause:?}");
        }
        state.record_heartbeat("b", other(&[]).map(|member| Member { beat: 2, ..member }), now);
        assert_eq!(state.steps(2, now).hand_over.len(), 1);
    }

    #[test]
    fn a_new_node_gets_its_quota_and_takes_no_owned_shard() {
        let now = Instant::now();
        let mut state = alive(now);
        (0..4).for_each(|shard| set_owned(&mut state, shard, 1, now));
        state.record_heartbeat("b", other(&[]), now);
        let steps = state.steps(4, now);
        assert_eq!((steps.hand_over.len(), steps.take_over.len(), steps.lost.len()), (2, 0, 0));

        let mut newcomer = alive(now);
        newcomer.record_heartbeat("b", other(&[(0, 1), (1, 1), (2, 1), (3, 1)]), now);
        assert_eq!(newcomer.steps(4, now), Steps::default(), "it waits until they are free");
    }

    /// The requests for a shard wait for its next owner, which scans a few shards at a time.
    #[test]
    fn shards_are_given_away_a_few_at_a_time() {
        let now = Instant::now();
        let mut state = alive(now);
        (0..9).for_each(|shard| set_owned(&mut state, shard, 1, now));
        state.set_leaving(now);
        state.record_heartbeat("b", other(&[]), now);
        let mut taken = Vec::new();
        for expected in [4, 4, 1, 0] {
            let given = state.steps(9, now).hand_over;
            assert_eq!(given.len(), expected);
            for shard in given {
                state.set_owned(shard, None, now);
                taken.push((shard, 2));
            }
            assert_eq!(state.steps(9, now).hand_over.len(), 0);
            state.record_heartbeat("b", other(&taken), now);
        }
    }

    #[test]
    fn a_later_term_deposes_the_owner_and_a_handover_blocks_new_requests() {
        let now = Instant::now();
        let mut state = alive(now);
        set_owned(&mut state, 0, 5, now);
        let Some(Route::Here { guard, .. }) = state.route(0, now) else { panic!("it is here") };
        let requests = state.owned[&0].requests.clone();
        assert!(requests.try_write().is_err());
        drop(guard);
        let closed = requests.try_write().unwrap();
        assert!(state.route(0, now).is_none());
        drop(closed);
        state.record_heartbeat("b", other(&[(0, 7)]), now);
        assert_eq!(state.steps(1, now).lost, [0]);
    }

    #[test]
    fn the_last_node_keeps_its_shards_though_it_leaves() {
        let now = Instant::now();
        let mut state = alive(now);
        set_owned(&mut state, 0, 5, now);
        state.set_leaving(now);
        assert_eq!(state.steps(1, now), Steps::default());
        state.record_heartbeat("b", other(&[]), now);
        assert_eq!(state.steps(1, now).hand_over, [0]);
    }
}
