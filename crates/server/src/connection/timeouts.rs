//! Decides when to close idle or stuck connections, from their counters and the time. Has no clock.

use std::time::Duration;

use super::activity::{Activity, Order, Snapshot};
use super::limits::ConnectionLimits;

/// Time after which a connection is cut if it does not follow the order to finish.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Reason why a connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseReason {
    /// A request head did not arrive in time.
    HeaderTimeout,
    /// There was no request for too long.
    KeepAlive,
    /// The client does not receive the data.
    WriteTimeout,
    /// A live read has exceeded the maximum duration.
    LiveTooLong,
    /// The connection did not follow the order to finish.
    Unfinished,
}

impl CloseReason {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::HeaderTimeout => "header_timeout",
            Self::KeepAlive => "keep_alive",
            Self::WriteTimeout => "write_timeout",
            Self::LiveTooLong => "live_too_long",
            Self::Unfinished => "unfinished",
        }
    }
}

/// The history of a connection, as far as it is needed for the decision. Times are relative to the
/// start of the server.
#[derive(Debug)]
pub(super) struct Timeouts {
    begun: Duration,
    seen: Snapshot,
    /// Start of the idle time, and the number of received bytes at that time.
    idle_since: Option<(Duration, u64)>,
    /// Start of an incomplete request head.
    head_since: Option<Duration>,
    /// Time at which the send buffer became full, and the number of sent bytes at that time.
    blocked: Option<(Duration, u64)>,
    pending_checked: Duration,
    live_checked: Duration,
    /// Time of the order to finish.
    finish_requested: Option<Duration>,
}

impl Timeouts {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            begun: now,
            seen: Snapshot::default(),
            idle_since: None,
            head_since: None,
            blocked: None,
            pending_checked: now,
            live_checked: now,
            finish_requested: None,
        }
    }

    /// Checks a connection. Returns an order and its reason if it must end.
    pub(super) fn check(
        &mut self,
        now: Duration,
        activity: &Activity,
        limits: &ConnectionLimits,
    ) -> Option<(Order, CloseReason)> {
        let seen = activity.snapshot();
        let verdict = self
            .check_idle(now, &seen, limits)
            .or_else(|| self.check_blocked(now, &seen, limits))
            .or_else(|| self.check_pending(now, activity, limits))
            .or_else(|| self.check_finished(now));
        self.seen = seen;
        if let Some((Order::Finish, _)) = verdict {
            self.finish_requested = Some(now);
        }
        verdict
    }

    /// Records that the connection was ordered to finish, for any reason.
    pub(super) fn finish_requested(&mut self, now: Duration) {
        self.finish_requested.get_or_insert(now);
    }

    fn check_idle(
        &mut self,
        now: Duration,
        seen: &Snapshot,
        limits: &ConnectionLimits,
    ) -> Option<(Order, CloseReason)> {
        if seen.requests == 0 {
            let late = now.saturating_sub(self.begun) >= limits.header_timeout;
            return late.then_some((Order::Cut, CloseReason::HeaderTimeout));
        }
        if seen.open > 0 || seen.requests != self.seen.requests || self.finish_requested.is_some() {
            self.idle_since = None;
            self.head_since = None;
        }
        if seen.open > 0 || self.finish_requested.is_some() {
            return None;
        }
        let (since, received) = *self.idle_since.get_or_insert((now, seen.received));
        // On HTTP/2 the received bytes may be pings.
        if seen.received > received && !seen.is_http2 {
            let since = *self.head_since.get_or_insert(now);
            let late = now.saturating_sub(since) >= limits.header_timeout;
            return late.then_some((Order::Cut, CloseReason::HeaderTimeout));
        }
        let idle = now.saturating_sub(since) >= limits.keep_alive;
        idle.then_some((Order::Finish, CloseReason::KeepAlive))
    }

    fn check_blocked(
        &mut self,
        now: Duration,
        seen: &Snapshot,
        limits: &ConnectionLimits,
    ) -> Option<(Order, CloseReason)> {
        if !seen.is_blocked {
            self.blocked = None;
            return None;
        }
        let (since, sent) = *self.blocked.get_or_insert((now, seen.sent));
        if now.saturating_sub(since) < limits.write_timeout {
            return None;
        }
        self.blocked = Some((now, seen.sent));
        let stuck = seen.sent - sent < limits.least_progress();
        stuck.then_some((Order::Cut, CloseReason::WriteTimeout))
    }

    fn check_pending(
        &mut self,
        now: Duration,
        activity: &Activity,
        limits: &ConnectionLimits,
    ) -> Option<(Order, CloseReason)> {
        if now.saturating_sub(self.pending_checked) >= limits.write_timeout {
            self.pending_checked = now;
            if activity.pending().advance() > 0 {
                return Some((Order::Cut, CloseReason::WriteTimeout));
            }
        }
        if now.saturating_sub(self.live_checked) >= limits.max_live {
            self.live_checked = now;
            if activity.live().advance() > 0 {
                return Some((Order::Cut, CloseReason::LiveTooLong));
            }
        }
        None
    }

    fn check_finished(&self, now: Duration) -> Option<(Order, CloseReason)> {
        let finish_requested = self.finish_requested?;
        // A running request has its own time limits.
        let late = self.seen.open == 0 && now.saturating_sub(finish_requested) >= FINISH_TIMEOUT;
        late.then_some((Order::Cut, CloseReason::Unfinished))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::activity::OpenRequest;
    use super::super::state::ConnectionState;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    struct Watched {
        activity: Arc<Activity>,
        timeouts: Timeouts,
        limits: ConnectionLimits,
    }

    impl Watched {
        fn new() -> Self {
            let limits = ConnectionLimits {
                header_timeout: 30 * SECOND,
                keep_alive: 75 * SECOND,
                write_timeout: 60 * SECOND,
                max_live: 100 * SECOND,
                min_rate: 10,
                ..ConnectionLimits::default()
            };
            Self { activity: Arc::default(), timeouts: Timeouts::new(Duration::ZERO), limits }
        }

        /// Checks the connection each second between two times. Returns the first decision and its
        /// time.
        fn watch(&mut self, from: u32, to: u32) -> Option<(u32, Order, CloseReason)> {
            (from..=to).find_map(|second| {
                let verdict = self.timeouts.check(second * SECOND, &self.activity, &self.limits)?;
                Some((second, verdict.0, verdict.1))
            })
        }

        fn request(&self) -> OpenRequest {
            OpenRequest::begin(&self.activity, false)
        }
    }

    #[test]
    fn the_first_head_has_its_time_from_the_connection_on_whatever_arrives() {
        let mut silent = Watched::new();
        assert_eq!(silent.watch(0, 90), Some((30, Order::Cut, CloseReason::HeaderTimeout)));
        let mut dripping = Watched::new();
        for second in 0..30 {
            dripping.activity.received(1);
            assert_eq!(dripping.watch(second, second), None);
        }
        assert_eq!(dripping.watch(30, 90), Some((30, Order::Cut, CloseReason::HeaderTimeout)));
    }

    #[test]
    fn an_idle_connection_is_closed_in_order_and_then_cut() {
        let mut idle = Watched::new();
        drop(idle.request());
        assert_eq!(idle.watch(0, 200), Some((75, Order::Finish, CloseReason::KeepAlive)));
        assert_eq!(idle.watch(76, 200), Some((80, Order::Cut, CloseReason::Unfinished)));
    }

    #[test]
    fn a_request_that_lasts_is_not_silence() {
        let mut busy = Watched::new();
        let request = busy.request();
        assert_eq!(busy.watch(0, 1000), None);
        drop(request);
        assert_eq!(busy.watch(1001, 2000), Some((1076, Order::Finish, CloseReason::KeepAlive)));
    }

    #[test]
    fn requests_keep_a_connection() {
        let mut used = Watched::new();
        for second in 0..500 {
            if second % 70 == 0 {
                drop(used.request());
            }
            assert_eq!(used.watch(second, second), None);
        }
    }

    #[test]
    fn a_later_head_has_its_time_from_its_first_byte_on() {
        let mut slow = Watched::new();
        drop(slow.request());
        assert_eq!(slow.watch(0, 50), None);
        slow.activity.received(1);
        assert_eq!(slow.watch(51, 200), Some((81, Order::Cut, CloseReason::HeaderTimeout)));
    }

    #[test]
    fn bytes_of_http_2_are_no_head() {
        let mut pinging = Watched::new();
        drop(pinging.request());
        *pinging.activity.state() = ConnectionState::Http2;
        for second in 0..75 {
            pinging.activity.received(17);
            assert_eq!(pinging.watch(second, second), None);
        }
        assert_eq!(pinging.watch(75, 75), Some((75, Order::Finish, CloseReason::KeepAlive)));
    }

    #[test]
    fn a_socket_that_takes_nothing_or_next_to_nothing_is_cut() {
        for drip in [0, 9] {
            let mut stuck = Watched::new();
            let _request = stuck.request();
            let verdict = (0..200).find_map(|second| {
                stuck.activity.sent(Some(drip));
                stuck.activity.sent(None);
                stuck.watch(second, second)
            });
            assert_eq!(verdict, Some((60, Order::Cut, CloseReason::WriteTimeout)), "{drip}");
        }
    }

    #[test]
    fn a_slow_reader_that_reads_is_served() {
        let mut slow = Watched::new();
        let _request = slow.request();
        for second in 0..500 {
            slow.activity.sent(Some(11));
            slow.activity.sent(None);
            assert_eq!(slow.watch(second, second), None);
        }
    }

    #[test]
    fn a_piece_that_an_http_2_client_does_not_take_ends_the_connection() {
        let mut stuck = Watched::new();
        let _request = OpenRequest::begin(&stuck.activity, false);
        assert_eq!(stuck.watch(0, 30), None);
        let _piece = stuck.activity.pending().enter();
        // Meanwhile, other streams of the connection make progress.
        stuck.activity.sent(Some(1 << 20));
        let (second, order, cause) = stuck.watch(31, 300).expect("a verdict");
        assert_eq!((order, cause), (Order::Cut, CloseReason::WriteTimeout));
        assert!((90..=150).contains(&second), "{second}");
    }

    #[test]
    fn a_live_read_that_outlasts_the_longest_ends_the_connection() {
        let mut stuck = Watched::new();
        let _request = OpenRequest::begin(&stuck.activity, true);
        let (second, order, cause) = stuck.watch(0, 300).expect("a verdict");
        assert_eq!((order, cause), (Order::Cut, CloseReason::LiveTooLong));
        assert!((100..=200).contains(&second), "{second}");
    }
}
