//! The state of the system's clock, for a server that reports and remembers it.

use streamkeeper_protocol::Timestamp;

use crate::Streamkeeper;
use crate::runtime::ClockDoubt;

/// The relation between the system's clock and the machine's.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockStatus {
    /// The lead of the machine's clock in milliseconds. Negative if it is behind.
    pub lag_millis: i64,
    /// The recent steps that earlier processes, or other nodes, have seen.
    pub doubts: Vec<ClockDoubt>,
    /// The number of steps by which stored times are corrected.
    pub corrections: usize,
    /// The start of this system. `None` until it has stored what it knows about earlier clocks.
    pub began: Option<Timestamp>,
}

impl Streamkeeper {
    /// Returns the state of the clock.
    #[doc(hidden)]
    pub fn clock_status(&self) -> ClockStatus {
        let runtime = &self.system.runtime;
        let doubts = runtime.attached.corrections.doubts(runtime.clock.now());
        let corrections = runtime.attached.corrections.count();
        let began = runtime.clock_history.settled();
        ClockStatus { lag_millis: runtime.clock.lag_millis(), doubts, corrections, began }
    }
}
