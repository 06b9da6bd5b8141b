//! Decides when to close idle or stuck connections, from their counters and the time. Has no clock.

mod delivery;
#[cfg(test)]
mod tests;

use std::time::Duration;

use self::delivery::{Delivery, Moment};
use super::activity::{Activity, Order, Snapshot};
use super::limits::ConnectionLimits;
use crate::platform::Queues;

/// Time after which a connection is cut if it does not follow the order to finish.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Part of the keep-alive time after which an idle connection is checked for undelivered data. With
/// the default limits, a client that takes none is then known before the keep-alive time ends.
const QUIET_PART: u32 = 8;

/// An order to end a connection, and its reason.
type Verdict = Option<(Order, CloseReason)>;

/// Reason why a connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseReason {
    /// A request head did not arrive in time.
    HeaderTimeout,
    /// There was no request for too long.
    KeepAlive,
    /// The client reads more slowly than `--min-rate`.
    WriteTimeout,
    /// An HTTP/2 client has not read one of its responses for `--write-timeout`.
    StreamStalled,
    /// An HTTP/2 client neither answers a ping nor receives the data before it.
    PingTimeout,
    /// A live read has reached its time limit, and the client does not read the remaining data.
    LiveTooLong,
    /// The connection did not follow the order to finish within 5 s.
    Unfinished,
}

impl CloseReason {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::HeaderTimeout => "header_timeout",
            Self::KeepAlive => "keep_alive",
            Self::WriteTimeout => "write_timeout",
            Self::StreamStalled => "stream_stalled",
            Self::PingTimeout => "ping_timeout",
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
    /// The last time at which the client has shown that it is alive.
    heard_at: Duration,
    delivery: Delivery,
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
            heard_at: now,
            delivery: Delivery::default(),
            pending_checked: now,
            live_checked: now,
            finish_requested: None,
        }
    }

    /// Checks a connection. Returns an order and its reason if it must end. `measure` asks the
    /// system for the queues of the socket, and is called rarely.
    pub(super) fn check(
        &mut self,
        now: Duration,
        activity: &Activity,
        limits: &ConnectionLimits,
        measure: &dyn Fn() -> Option<Queues>,
    ) -> Verdict {
        let seen = activity.snapshot();
        let moment = Moment { now, seen: &seen, limits, measure };
        if seen.received != self.seen.received {
            self.heard_at = now;
        }
        let verdict = self
            .check_delivery(moment)
            .or_else(|| self.check_idle(moment))
            .or_else(|| self.check_ping(moment))
            .or_else(|| self.check_streams(moment, activity))
            .or_else(|| self.check_live(moment, activity))
            .or_else(|| self.check_finished(moment));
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

    /// Cuts a connection whose data waits for a client that is too slow. Data in the system's queue
    /// costs the server nothing, so it only delays the other timeouts while the client takes it.
    fn check_delivery(&mut self, moment: Moment<'_>) -> Verdict {
        let Moment { now, seen, limits, .. } = moment;
        let idle = self.idle_since.map(|(since, _)| now.saturating_sub(since));
        let silent = now.saturating_sub(self.heard_at);
        let is_quiet = idle.is_some_and(|idle| idle >= limits.keep_alive / QUIET_PART)
            || (seen.is_http2 && silent >= limits.http2_ping_interval / 2)
            || self.finish_requested.is_some();
        let is_too_slow = self.delivery.update(moment, is_quiet);
        (is_too_slow && seen.is_waiting).then_some((Order::Cut, CloseReason::WriteTimeout))
    }

    fn check_idle(&mut self, moment: Moment<'_>) -> Verdict {
        let Moment { now, seen, limits, .. } = moment;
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
        let (idle_since, received) = *self.idle_since.get_or_insert((now, seen.received));
        // On HTTP/2 the received bytes may be pings.
        let (since, limit, verdict) = if seen.received > received && !seen.is_http2 {
            let since = *self.head_since.get_or_insert(now);
            (since, limits.header_timeout, (Order::Cut, CloseReason::HeaderTimeout))
        } else {
            (idle_since, limits.keep_alive, (Order::Finish, CloseReason::KeepAlive))
        };
        let late = self.has_passed(limit, since, now) && !self.delivery.is_under_way(moment);
        late.then_some(verdict)
    }

    /// hyper sends a ping after one interval of silence. The ping waits behind all earlier data.
    fn check_ping(&mut self, moment: Moment<'_>) -> Verdict {
        let limit = moment.limits.http2_ping_interval.saturating_mul(2);
        if !moment.seen.is_http2 || !self.has_passed(limit, self.heard_at, moment.now) {
            return None;
        }
        if self.delivery.is_being_read(moment) {
            self.heard_at = moment.now;
        }
        let late = self.has_passed(limit, self.heard_at, moment.now);
        late.then_some((Order::Cut, CloseReason::PingTimeout))
    }

    fn check_streams(&mut self, moment: Moment<'_>, activity: &Activity) -> Verdict {
        if moment.now.saturating_sub(self.pending_checked) < moment.limits.write_timeout {
            return None;
        }
        self.pending_checked = moment.now;
        // A client cannot open the window of a stream before it has reached the stream's data.
        let stalled = activity.pending().advance() > 0 && !self.delivery.is_behind();
        stalled.then_some((Order::Cut, CloseReason::StreamStalled))
    }

    fn check_live(&mut self, moment: Moment<'_>, activity: &Activity) -> Verdict {
        if moment.now.saturating_sub(self.live_checked) < moment.limits.max_live {
            return None;
        }
        self.live_checked = moment.now;
        // A live read ends by itself once its client has taken the data that is waiting.
        let late = activity.live().advance() > 0 && !self.delivery.is_being_read(moment);
        late.then_some((Order::Cut, CloseReason::LiveTooLong))
    }

    fn check_finished(&mut self, moment: Moment<'_>) -> Verdict {
        let requested = self.finish_requested?;
        // A running request has its own time limits.
        if self.seen.open > 0 || !self.has_passed(FINISH_TIMEOUT, requested, moment.now) {
            return None;
        }
        if self.delivery.is_being_read(moment) {
            self.finish_requested = Some(moment.now);
            return None;
        }
        Some((Order::Cut, CloseReason::Unfinished))
    }

    /// Whether a time limit has passed since an event, and since the client has last taken data.
    fn has_passed(&self, limit: Duration, since: Duration, now: Duration) -> bool {
        now.saturating_sub(since.max(self.delivery.progressed_at())) >= limit
    }
}
