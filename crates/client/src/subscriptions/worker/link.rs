//! The requests of a worker: when the next one is sent, and which response counts.
//!
//! One request is *current*. A request that waits is replaced as soon as the worker has news. It is
//! not cancelled, which would close its connection: the server ends it, and its answer is ignored.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::Instant;

use super::exchange::{self, Answer, Failure};
use super::holds::Holds;
use super::outputs::Confirmation;
use super::step::retry_after;
use super::wire::{Body, Request, Settings};
use crate::retry::Backoff;
use crate::subscriptions::{Subscription, SubscriptionError};
use crate::{RequestError, RetryPolicy};

const SECOND: Duration = Duration::from_secs(1);

/// The first and the longest pause after a failed request.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The pause between two requests that ask whether the subscription is idle.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The longest time for which the server keeps a request open.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The longest time for a response, at first and after consecutive timeouts.
const MAX_FIRST_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TIMEOUT: Duration = Duration::from_secs(30);

/// The current request.
pub(super) struct Sent {
    pub(super) request: Request,
    pub(super) at: Instant,
    /// The questions that were asked before it was sent, so that its response can answer them.
    pub(super) confirmations: Vec<Confirmation>,
}

pub(super) struct Link {
    /// The subscription, with a client that does not retry. A hidden retry would leave the start of
    /// a lease unknown.
    subscription: Subscription,
    settings: Settings,
    current: Option<Sent>,
    /// The current and the replaced requests, with their numbers. Their timeouts bound them.
    open: FuturesUnordered<BoxFuture<'static, (u64, Answer)>>,
    /// The questions for the next request.
    confirmations: Vec<Confirmation>,
    has_connected: bool,
    pauses: Backoff,
    paused_until: Option<Instant>,
    /// The number of consecutive timeouts.
    timeouts: u32,
}

impl Link {
    pub(super) fn new(subscription: Subscription, settings: Settings) -> Self {
        Self {
            subscription,
            settings,
            current: None,
            open: FuturesUnordered::new(),
            confirmations: Vec::new(),
            has_connected: false,
            pauses: Backoff::new(RetryPolicy::doubling(FIRST_PAUSE, MAX_PAUSE)),
            paused_until: None,
            timeouts: 0,
        }
    }

    /// Whether the next request is to be sent now.
    pub(super) fn is_due(&self, holds: &Holds) -> bool {
        match &self.current {
            // A stop has less time than the timeout of a request that an outage has swallowed.
            Some(sent) if holds.is_stopping() && sent.request.capacity > 0 => true,
            Some(sent) => sent.request.wait && holds.is_urgent(),
            None => self.paused_until.is_none(),
        }
    }

    pub(super) fn send(&mut self, holds: &mut Holds) {
        let request = holds.request();
        let timeout = self.timeout(holds.lease(), request.wait);
        let body = Body { settings: &self.settings, request: &request };
        let call = exchange::call(&self.subscription, &body, timeout, self.has_connected);
        let subscription = self.subscription.clone();
        let seq = request.seq;
        let answer = async move {
            let call = call.map_err(|error| Failure::Final(SubscriptionError::from(error).into()));
            exchange::send(&subscription, &call?).await
        };
        self.open.push(answer.map(move |answer| (seq, answer)).boxed());
        let mut confirmations = std::mem::take(&mut self.confirmations);
        confirmations.extend(self.current.take().into_iter().flat_map(|sent| sent.confirmations));
        self.current = Some(Sent { request, at: Instant::now(), confirmations });
    }

    /// Leaves time for further requests within the lease, unless the server is always that slow.
    fn timeout(&self, lease: Duration, waits: bool) -> Duration {
        let first = (lease / 4).clamp(SECOND, MAX_FIRST_TIMEOUT);
        let waiting = if waits { (lease / 6).min(MAX_WAIT) } else { Duration::ZERO };
        waiting + RetryPolicy::doubling(first, MAX_TIMEOUT).backoff(self.timeouts, 1.0)
    }

    /// Waits for the answer to the current request. Cancel safe.
    pub(super) async fn answer(&mut self) -> (Sent, Answer) {
        while let Some((seq, answer)) = self.open.next().await {
            if let Some(sent) = self.current.take_if(|sent| sent.request.seq == seq) {
                return (sent, answer);
            }
        }
        std::future::pending().await
    }

    /// Lets the next request answer these questions.
    pub(super) fn ask(&mut self, confirmations: impl IntoIterator<Item = Confirmation>) {
        self.confirmations.extend(confirmations);
    }

    pub(super) fn note_success(&mut self, request: &Request) {
        self.has_connected = true;
        self.timeouts = 0;
        // A draining server answers at once, and refuses only the requests that wait.
        if request.wait || !request.results.is_empty() {
            self.pauses.reset();
        }
    }

    /// Begins the pause after a request without a response.
    pub(super) fn pause(&mut self, error: Option<&SubscriptionError>, holds: &Holds) {
        let mut pause = self.pauses.next_pause(&self.subscription.client.0.random);
        if holds.has_deadline() {
            pause = pause.min(holds.lease() / 20).min(SECOND);
        }
        if let Some(SubscriptionError::Request(error)) = error {
            pause = pause.max(retry_after(error).unwrap_or_default());
            let is_timeout = matches!(error, RequestError::Timeout { .. });
            self.timeouts = if is_timeout { self.timeouts.saturating_add(1) } else { 0 };
        }
        self.paused_until = Some(Instant::now() + pause);
    }

    /// Begins the pause after a response that has brought a polling worker no work.
    pub(super) fn pause_polling(&mut self) {
        self.paused_until = Some(Instant::now() + POLL_INTERVAL);
    }

    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    pub(super) fn end_pause(&mut self) {
        self.paused_until = None;
    }
}
