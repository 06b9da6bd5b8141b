//! Ends hyper between two requests, so that an idle HTTP/1 connection is *parked*: it waits as a
//! bare socket, without hyper's two buffers. The next input starts a new hyper connection.
//!
//! Only hyper knows where a request ends, and whether another may follow. It tells us through its
//! header timeout, which it checks only while it waits for a head. [`ParkingTimer`] lets that
//! timeout expire at once, and hyper then returns the socket with the bytes that it has not used.
//! The real time limits remain those of the sweep.
//!
//! A new hyper connection adds a tenth to the cost of a small request. So a *busy* connection,
//! whose client sent its last request without a pause, keeps hyper until the next sweep.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

use super::activity::{Activity, Order};

/// The timer of one hyper connection. Each of its sleeps ends when the connection can be parked.
#[derive(Clone)]
pub(super) struct ParkingTimer {
    activity: Arc<Activity>,
    /// The number of requests before this hyper connection.
    earlier_requests: u64,
}

impl ParkingTimer {
    pub(super) fn new(activity: Arc<Activity>) -> Self {
        let earlier_requests = activity.requests();
        Self { activity, earlier_requests }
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
        activity.requests() > self.earlier_requests && !activity.is_busy()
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

    /// Needs no waker, because input, orders and the sweep wake the task anyway.
    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        if self.can_park() { Poll::Ready(()) } else { Poll::Pending }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};

    use super::super::activity::OpenRequest;
    use super::*;

    #[derive(Default)]
    struct WakeUps(AtomicUsize);

    impl Wake for WakeUps {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_connection_without_pauses_keeps_hyper_and_only_until_the_next_sweep() {
        let activity = Arc::new(Activity::new(None, None));
        let wake_ups = Arc::new(WakeUps::default());
        activity.ordered(&Waker::from(wake_ups.clone()));
        let timer = ParkingTimer::new(activity.clone());
        let can_park_after = async |pause_millis| {
            tokio::time::advance(Duration::from_millis(pause_millis)).await;
            activity.record_pause(tokio::time::Instant::now());
            drop(OpenRequest::begin(&activity, false));
            timer.can_park()
        };
        assert!(!timer.can_park(), "before a request");
        assert!(can_park_after(0).await, "the first request");
        assert!(!can_park_after(5).await, "a client that sends as fast as it can");
        assert!(can_park_after(30).await, "the tokens of an answer");
        activity.end_busy();
        assert_eq!(wake_ups.0.load(Ordering::Relaxed), 0, "the sweep wakes no idle connection");

        assert!(!can_park_after(5).await);
        activity.end_busy();
        assert_eq!(wake_ups.0.load(Ordering::Relaxed), 1);
        assert!(timer.can_park());
    }
}
