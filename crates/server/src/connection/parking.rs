//! Ends hyper between two requests, so that an idle HTTP/1 connection is *parked*: it waits as a
//! bare socket, without hyper's two buffers. The next input starts a new hyper connection.
//!
//! Only hyper knows where a request ends, and whether another may follow. It tells us through its
//! header timeout, which it checks only while it waits for a head. [`ParkingTimer`] lets that
//! timeout expire at once, and hyper then returns the socket with the bytes that it has not used.
//! The real time limits remain those of the sweep.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

use super::activity::{Activity, Order};

/// The size of hyper's first read buffer. It grows for larger requests, and a new hyper connection
/// would need several reads for each of them.
const SMALL_REQUEST_BYTES: u64 = 8 << 10;

/// The timer of one hyper connection. Each of its sleeps ends when the connection can be parked.
#[derive(Clone)]
pub(super) struct ParkingTimer {
    activity: Arc<Activity>,
    /// The number of requests before this hyper connection.
    earlier_requests: u64,
    /// The number of received bytes before this hyper connection.
    earlier_bytes: u64,
}

impl ParkingTimer {
    pub(super) fn new(activity: Arc<Activity>) -> Self {
        let earlier_requests = activity.requests();
        let earlier_bytes = activity.received_bytes();
        Self { activity, earlier_requests, earlier_bytes }
    }

    fn can_park(&self) -> bool {
        let activity = &self.activity;
        // hyper may still hold a part of the last response.
        if activity.has_unflushed() {
            return false;
        }
        // hyper's own shutdown would take half a head for the first request, and wait for it.
        if activity.current_order() >= Order::Finish {
            return activity.requests() > 0;
        }
        // Never before a request: a slow head would be copied and parsed again for each byte.
        let requests = activity.requests() - self.earlier_requests;
        activity.received_bytes() - self.earlier_bytes < requests * SMALL_REQUEST_BYTES
    }
}

impl Timer for ParkingTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(self.clone())
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(self.clone())
    }
}

impl Sleep for ParkingTimer {}

impl Future for ParkingTimer {
    type Output = ();

    /// Needs no waker, because input and orders wake the task anyway.
    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        if self.can_park() { Poll::Ready(()) } else { Poll::Pending }
    }
}
