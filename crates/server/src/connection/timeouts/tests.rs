//! The timeouts of one connection, second by second.

use std::sync::Arc;

use super::super::activity::OpenRequest;
use super::super::state::ConnectionState;
use super::*;

const SECOND: Duration = Duration::from_secs(1);

struct Watched {
    activity: Arc<Activity>,
    timeouts: Timeouts,
    limits: ConnectionLimits,
    /// The queues that the system reports.
    queues: Option<Queues>,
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
        let timeouts = Timeouts::new(Duration::ZERO);
        Self { activity: Arc::default(), timeouts, limits, queues: None }
    }

    /// Checks the connection each second between two times. Returns the first decision and its
    /// time.
    fn watch(&mut self, from: u32, to: u32) -> Option<(u32, Order, CloseReason)> {
        (from..=to).find_map(|second| {
            let Self { activity, timeouts, limits, queues } = self;
            let verdict = timeouts.check(second * SECOND, activity, limits, &|| *queues)?;
            Some((second, verdict.0, verdict.1))
        })
    }

    /// Writes a response of which the client has taken nothing yet.
    fn queue(&mut self, unsent: u64) {
        self.activity.sent(Some(unsent as usize));
        self.queues = Some(Queues { unsent, unread: 0 });
    }

    /// Like `watch` from the start, while the client takes a block of the queue every few seconds.
    fn watch_reader(&mut self, block: u64, every: u32, to: u32) -> Option<(u32, CloseReason)> {
        (0..=to).find_map(|second| {
            let queues = self.queues.as_mut().expect("a response is queued");
            if second > 0 && second % every == 0 {
                queues.unsent = queues.unsent.saturating_sub(block);
            }
            self.watch(second, second).map(|(second, _, cause)| (second, cause))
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
    for drip in [0, 4] {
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
    let verdict = (31..300).find_map(|second| {
        // Meanwhile, other streams of the connection make progress.
        stuck.activity.sent(Some(1 << 20));
        stuck.watch(second, second)
    });
    let (second, order, cause) = verdict.expect("a verdict");
    assert_eq!((order, cause), (Order::Cut, CloseReason::StreamStalled));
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

/// A connection in each state in which data is on its way, with the verdict for a client that
/// takes none.
fn with_queued_data() -> Vec<(Watched, Option<OpenRequest>, (u32, CloseReason))> {
    let mut all = Vec::new();
    for (is_http2, is_open, is_blocked, verdict) in [
        (false, true, true, (60, CloseReason::WriteTimeout)),
        (false, false, true, (60, CloseReason::WriteTimeout)),
        (false, false, false, (75, CloseReason::KeepAlive)),
        (true, true, true, (40, CloseReason::PingTimeout)),
        (true, false, false, (40, CloseReason::PingTimeout)),
    ] {
        let mut watched = Watched::new();
        let request = is_open.then_some(OpenRequest::begin(&watched.activity, true));
        watched.queue(1 << 20);
        if is_blocked {
            watched.activity.sent(None);
        }
        if is_http2 {
            *watched.activity.state() = ConnectionState::Http2;
        }
        if is_http2 && is_open {
            watched.activity.pending().enter();
        }
        all.push((watched, request, verdict));
    }
    all
}

#[test]
fn a_client_that_takes_nothing_gains_no_time_from_queued_data() {
    for (mut watched, _request, verdict) in with_queued_data() {
        assert_eq!(watched.watch_reader(0, 1, 200), Some(verdict));
    }
}

#[test]
fn a_client_at_the_minimum_rate_is_never_cut() {
    for every in 1..=30 {
        for (mut watched, _request, verdict) in with_queued_data() {
            let block = u64::from(every) * watched.limits.min_rate;
            assert_eq!(watched.watch_reader(block, every, 3000), None, "{every}: {verdict:?}");
        }
    }
}

#[test]
fn a_client_below_the_minimum_rate_is_cut() {
    for (mut watched, _request, verdict) in with_queued_data() {
        assert!(watched.watch_reader(9, 1, 600).is_some(), "{verdict:?}");
    }
}

#[test]
fn the_idle_time_begins_when_the_client_has_its_response() {
    let mut slow = Watched::new();
    drop(slow.request());
    slow.queue(2000);
    let (second, cause) = slow.watch_reader(10, 1, 400).expect("a verdict");
    assert_eq!(cause, CloseReason::KeepAlive);
    assert!((200 + 75..=215 + 75).contains(&second), "{second}");
}
