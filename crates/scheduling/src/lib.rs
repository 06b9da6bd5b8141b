//! Streamkeeper's assumptions about tokio's scheduler, and the [signals](shutdown_signal) that stop
//! a program.
//!
//! tokio does not promise the order in which it runs tasks, and a program that embeds Streamkeeper
//! chooses its own version of tokio. So all code that relies on this order goes through this crate
//! or refers to it, and `assumptions.rs` tests each of these statements:
//!
//! 1. **A task that wakes itself runs again after the tasks that are ready**, but before tokio asks
//!    the operating system for new events. [`requeue`] and [`yield_once`] rely on it. The log uses
//!    them to gather commits for one sync, and a busy actor uses them to let others run.
//! 2. **`yield_now` calls its waker only after the ready tasks have run, and after tokio has asked
//!    for new events.** [`OthersFirst`] relies on it. It keeps large responses from delaying small
//!    requests.
//! 3. **The task that was woken last runs next**, in a runtime with worker threads. So an actor
//!    wakes its followers first and the waiting writer afterwards.
//! 4. **A worker's count of parks and unparks is odd while it is parked.** [`Round`] relies on it.
//!    An actor uses it to learn that the predecessors of an early append are not merely unread.
//! 5. **A task that always finds its channel ready is made to yield**, unless it is
//!    `unconstrained`. A batch lifts that limit while it collects its results.
//!
//! Neither order nor durability depends on these statements. If one of them stopped being true, the
//! server would be slower or less fair. With the fourth, a producer that pipelines its appends
//! could also receive a sequence gap sooner, and would have to send them again.

#[cfg(test)]
mod assumptions;
mod others_first;
mod requeue;
mod round;
mod shutdown_signal;
mod wake_flag;

pub use self::others_first::OthersFirst;
pub use self::requeue::{requeue, yield_once};
pub use self::round::Round;
pub use self::shutdown_signal::shutdown_signal;
pub use self::wake_flag::WakeFlag;
