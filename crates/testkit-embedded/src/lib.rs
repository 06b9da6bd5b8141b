//! The part of the test kit that runs in the test's own process: a storage with fault injection, a
//! clock controlled by the test, and the clients and the checker of storms.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "in a test, a failed expectation panics with its reason"
)]

pub mod clock;
pub mod faulty;
pub mod history;
pub mod racing;

pub use clock::TestClock;
pub use faulty::FaultyStorage;
