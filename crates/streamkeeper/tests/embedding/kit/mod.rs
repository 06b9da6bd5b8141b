//! Shared by all tests: a faulty storage, a clock, and short helpers for the API.

mod words;

use std::time::Duration;

use streamkeeper_testkit::until;
pub(crate) use streamkeeper_testkit_embedded::TestClock;
pub(crate) use streamkeeper_testkit_embedded::faulty::{
    CallFault, Fault, FaultyStorage as Scripted, kind, when,
};
pub(crate) use words::*;

/// Uptimes: none, just before milliseconds exceed 32 bits, 50 days, and 10 years.
pub(crate) const AGES: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_millis((1 << 32) - 3000),
    Duration::from_secs(50 * 86_400),
    Duration::from_secs(3653 * 86_400),
];

/// Polls until the condition is true. It fails after 25 s, before the next retention check or
/// dormancy could make the condition true. With a paused clock, a longer wait would reach those at
/// once, and hide a fault.
pub(crate) async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    until(Duration::from_secs(25), what, async || condition().await.then_some(())).await;
}
