//! The state of the system's clock, for a server that reports and remembers it.

use crate::Streamkeeper;
use crate::runtime::ClockStatus;

impl Streamkeeper {
    /// Returns the state of the clock.
    #[doc(hidden)]
    pub fn clock_status(&self) -> ClockStatus {
        self.system.runtime.clock_status()
    }
}
