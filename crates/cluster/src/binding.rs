//! Binds forwarded writes to the terms of their shards.
//!
//! A node abandons a forwarded write when the owner is silent, and its client receives
//! `outcome_unknown`. If the owner was only paused, it finds the write in its socket when it
//! resumes. By then the client may have read the stream, and acted on what it saw.
//!
//! ```text
//! first node                                   owner
//!   sends the write with the term -----------> runs it, if it serves the shard in that term
//!   waits for the next owner <---------------- or refuses it, and never forwards it
//!   sends it again, with the next term ------> next owner
//! ```
//!
//! # Parts
//!
//! ```text
//! peers/terms.rs         the headers
//! peers/body.rs          keeps the body for the next attempt
//! routing/bound.rs       runs or refuses the write of a client
//! internal.rs            does the same for a request of a node
//! membership/fences.rs   stops a write that is still running when its term ends
//! ```
//!
//! # Invariants
//!
//! * Only the node that answers the client repeats a write, and only if nothing was done.
//! * A bound write reaches the storage only in its term, and JetStream refuses the records of a
//!   term once the next one has begun. So a later owner finds the write, or it is never stored.

use tokio::time::{Instant, timeout_at};

use crate::membership::state::Route;
use crate::node::Node;
use crate::peers::terms::Terms;

impl Node {
    /// The route of a bound write: to this node if it serves the shard in one of `terms`, and
    /// never to another one.
    pub(crate) async fn route_bound(
        &self,
        shard: u32,
        terms: &Terms,
        deadline: Instant,
    ) -> Option<Route> {
        let bound = *terms.get(&shard)?;
        let is_in_term =
            |route: &Route| matches!(route, Route::Here { term, .. } if *term == bound);
        // During a handover, `route` would wait for the next owner.
        if !self.state(|state, now| state.route(shard, now).as_ref().is_some_and(is_in_term)) {
            return None;
        }
        self.route(shard, deadline).await.filter(is_in_term)
    }

    /// Waits until a shard has left a term, at most until `deadline`.
    pub(crate) async fn until_term_ends(&self, shard: u32, term: u64, deadline: Instant) {
        let ended = self.until(deadline, |state, now| {
            state.roster.owner(shard, now).is_none_or(|owner| owner.term != term).then_some(())
        });
        ended.await;
    }

    /// Whether this node holds a shard in a term, according to its own information.
    pub(crate) fn holds(&self, shard: u32, term: u64) -> bool {
        self.state(|state, _| state.terms().get(&shard) == Some(&term))
    }

    /// Whether a term of this node certainly lasts until now. After missed heartbeats, this checks
    /// the log of the shard, at most until `deadline`.
    pub(crate) async fn still_owns(&self, shard: u32, term: u64, deadline: Instant) -> bool {
        let is_sure = self.state(|state, now| state.is_sure_of(shard, now))
            || timeout_at(deadline, self.prove(shard)).await == Ok(true);
        is_sure && self.holds(shard, term)
    }
}
