//! The memory limit for bodies that are still arriving: a part of the limit for pending data, and a
//! share of it for each connection.
//!
//! Each client determines how long its body takes. Slow clients with large bodies must not block
//! bodies that arrive at once.

use std::sync::atomic::{AtomicUsize, Ordering};

use streamkeeper::Unavailable;

use super::ConnectionBodies;
use crate::Problem;

/// The bytes that are available for bodies that are still arriving.
#[derive(Debug)]
pub(crate) struct Pool {
    total: usize,
    left: AtomicUsize,
}

/// A body that is arriving. Dropping it releases its memory.
#[derive(Debug)]
pub(crate) struct Arriving<'a> {
    pool: &'a Pool,
    connection: Option<&'a Pool>,
    held: usize,
}

impl Pool {
    pub(crate) fn new(bytes: usize) -> Self {
        Self { total: bytes, left: AtomicUsize::new(bytes) }
    }

    /// Takes `more` bytes for a body that holds `held`. If there are not enough, takes those back
    /// in the same step. Otherwise the last two bodies could refuse each other.
    fn take(&self, more: usize, held: usize) -> bool {
        let take = |left: usize| Some(left.checked_sub(more).unwrap_or_else(|| left + held));
        let before = self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        before.is_ok_and(|left| left >= more)
    }

    fn give_back(&self, bytes: usize) {
        self.left.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl<'a> Arriving<'a> {
    pub(crate) fn new(pool: &'a Pool, connection: Option<&'a ConnectionBodies>) -> Self {
        Self { pool, connection: connection.map(|bodies| &*bodies.pool), held: 0 }
    }

    /// Like [`grow`](Self::grow), for a body that is incomplete. If it alone exceeds a limit, the
    /// refusal asks for no retry.
    pub(crate) fn grow_incomplete(&mut self, length: usize) -> Result<(), Problem> {
        let limit = self.pool.total.min(self.connection.map_or(usize::MAX, |pool| pool.total));
        if length > limit {
            return Err(Problem::body_too_large(limit));
        }
        Ok(self.grow(length)?)
    }

    /// Reserves memory for a body that has grown to `length`. A refused body loses all its memory.
    pub(crate) fn grow(&mut self, length: usize) -> Result<(), Unavailable> {
        let held = std::mem::take(&mut self.held);
        let more = length.saturating_sub(held);
        // The connection is asked first, so that its refusal takes nothing from other connections.
        if self.connection.is_some_and(|connection| !connection.take(more, held)) {
            self.pool.give_back(held);
        } else if !self.pool.take(more, held) {
            self.connection.inspect(|connection| connection.give_back(held + more));
        } else {
            self.held = held + more;
            return Ok(());
        }
        metrics::counter!("streamkeeper_arriving_bodies_refused_total").increment(1);
        Err(Unavailable::Overloaded)
    }
}

impl Drop for Arriving<'_> {
    fn drop(&mut self) {
        self.pool.give_back(self.held);
        if let Some(connection) = self.connection {
            connection.give_back(self.held);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_share_a_pool_and_a_connection_has_its_part() {
        let pool = Pool::new(100);
        let bodies = ConnectionBodies::new(60);
        let mut first = Arriving::new(&pool, Some(&bodies));
        first.grow(30).expect("enough memory");
        first.grow(50).expect("enough memory");
        let mut second = Arriving::new(&pool, Some(&bodies));
        second.grow(11).expect_err("more than the part of a connection");
        second.grow(10).expect("enough memory");
        let mut other = Arriving::new(&pool, None);
        other.grow(41).expect_err("more than is left");
        other.grow(40).expect("enough memory");
        drop((first, second, other));
        assert_eq!(pool.left.load(Ordering::Relaxed), 100);
        assert_eq!(bodies.pool.left.load(Ordering::Relaxed), 60);
    }

    #[test]
    fn of_two_bodies_that_fill_the_pool_one_continues() {
        let pool = Pool::new(100);
        let [mut first, mut second] = [(); 2].map(|()| Arriving::new(&pool, None));
        first.grow(50).expect("enough memory");
        second.grow(50).expect("enough memory");
        first.grow(60).expect_err("nothing is left");
        second.grow(60).expect("the refused body has returned its memory");
        drop((first, second));
        assert_eq!(pool.left.load(Ordering::Relaxed), 100);
    }
}
