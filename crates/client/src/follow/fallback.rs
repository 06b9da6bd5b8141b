//! Connections that end at once or hold events back: the pause before the next one, and the switch
//! to long-polling.

use std::time::Duration;

use crate::Client;

/// Connections that end earlier count as short. They suggest a proxy that closes connections.
const SHORT: Duration = Duration::from_secs(1);
/// Number of consecutive short connections after which long-polls take over.
const MAX_SHORT: u32 = 3;

/// The first and the longest time with long-polls, before SSE is tried again.
const FIRST_POLLING: Duration = Duration::from_secs(5);
const LONGEST_POLLING: Duration = Duration::from_secs(300);

/// Counts consecutive connections that were of little use.
#[derive(Debug, Default)]
pub(crate) struct Fallback {
    short: u32,
    /// The last time with long-polls; zero after a connection that has worked.
    polling: Duration,
}

impl Fallback {
    /// Records the lifetime of an ended connection. Returns the time for which to long-poll, if
    /// any.
    pub(crate) fn connection_ended(&mut self, lived: Duration) -> Option<Duration> {
        if lived >= SHORT {
            *self = Self::default();
            return None;
        }
        self.short = self.short.saturating_add(1);
        (self.short >= MAX_SHORT).then(|| self.events_are_missing())
    }

    /// Records that events do not arrive. Returns the time for which to long-poll.
    pub(crate) fn events_are_missing(&mut self) -> Duration {
        self.polling = (self.polling * 4).clamp(FIRST_POLLING, LONGEST_POLLING);
        self.polling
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
    fn three_short_connections_in_a_row_begin_ever_longer_times_with_long_polls() {
        let short = Duration::from_millis(999);
        let long = Duration::from_secs(1);
        let mut fallback = Fallback::default();
        let ends = [short, short, long, short, short, short, short, short, short, short, long];
        let polling =
            ends.map(|lived| fallback.connection_ended(lived).map_or(0, |it| it.as_secs()));
        assert_eq!(polling, [0, 0, 0, 0, 0, 5, 20, 80, 300, 300, 0]);
        assert_eq!(fallback.events_are_missing(), FIRST_POLLING);
    }
}
