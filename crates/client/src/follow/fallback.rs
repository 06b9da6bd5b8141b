//! Connections that end at once: the pause before the next one, and the switch to long-polling.

use std::time::Duration;

use crate::Client;

/// Connections that end earlier count as short. They suggest a proxy that buffers responses or
/// closes connections.
const SHORT: Duration = Duration::from_secs(1);
/// Number of consecutive short connections after which SSE is given up.
const MAX_SHORT: u32 = 3;

/// Counts consecutive short connections.
#[derive(Debug, Default)]
pub(crate) struct Fallback {
    short: u32,
}

impl Fallback {
    /// Records the lifetime of an ended connection. Returns whether to switch to long-polling.
    pub(crate) fn connection_ended(&mut self, lived: Duration) -> bool {
        self.short = if lived < SHORT { self.short + 1 } else { 0 };
        self.short >= MAX_SHORT
    }

    /// The pause before the next connection. There is none after a connection that has lasted.
    pub(crate) fn pause(&self, Client(client): &Client) -> Duration {
        match self.short {
            0 => Duration::ZERO,
            short => client.retry.backoff(short, client.random.fraction()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_short_connections_in_a_row_end_it() {
        let short = Duration::from_millis(999);
        let long = Duration::from_secs(1);
        let mut fallback = Fallback::default();
        let ends = [short, short, long, short, short, short];
        let given_up: Vec<_> = ends.map(|lived| fallback.connection_ended(lived)).into();
        assert_eq!(given_up, [false, false, false, false, false, true]);
    }
}
