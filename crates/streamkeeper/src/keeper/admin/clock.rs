//! The state of the system's clock, for a server that reports and remembers it.

use crate::runtime::ClockStatus;
use crate::{Streamkeeper, Timestamp};

impl Streamkeeper {
    /// Returns the state of the clock.
    #[doc(hidden)]
    pub fn clock_status(&self) -> ClockStatus {
        self.system.runtime.clock_status()
    }

    /// Returns the time of the machine's clock, for comparison with times that others have set,
    /// such as the expiry of a credential. It differs from [`now`](Self::now) after the machine's
    /// clock has jumped.
    #[doc(hidden)]
    pub fn machine_time(&self) -> Timestamp {
        let clock = &self.system.runtime.clock;
        Timestamp::from_millis(clock.now().as_millis().saturating_add(clock.lag_millis()))
    }
}
