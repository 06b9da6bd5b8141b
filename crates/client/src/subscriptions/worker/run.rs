//! The loop of a worker: waits for a wake, claims, works, and ends the lease.

use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::claim::Claim;
use super::event::Interruption;
use super::heartbeat::{retry_interval, until_lease_ends};
use super::unfinished::UnfinishedStreams;
use super::{Worker, WorkerEvent, WorkerExit};
use crate::retry::Backoff;
use crate::subscriptions::{Ack, Lease, Subscription, SubscriptionError, WorkItem};
use crate::transport::BoxError;
use crate::{DataBatch, Live, ReadError, RetryPolicy, StreamOffset};

/// The first and the longest time for which a worker keeps a lease without working. The longest is
/// also the time that new work can wait beside a failing stream.
const FIRST_HOLD: Duration = Duration::from_millis(50);
const MAX_HOLD: Duration = Duration::from_secs(1);

/// The first and the longest pause after an interruption.
const FIRST_RECONNECT: Duration = Duration::from_millis(100);
const MAX_RECONNECT: Duration = Duration::from_secs(10);

/// Maximum time that a stopped worker spends on ending its lease.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a running worker. It outlives a cancelled [`until_exit`](Self::until_exit).
pub(super) struct Run<F> {
    worker: Worker,
    /// The subscription, with a client that does not retry. A hidden retry would leave the start of
    /// a lease unknown, or let one stream delay the others.
    without_retries: Subscription,
    /// One handler for each stream that may run at the same time.
    handlers: Vec<F>,
    unfinished: Mutex<UnfinishedStreams>,
    lease: Option<Lease>,
    /// Number of consecutive claims in which no cursor has moved.
    idle_claims: u32,
    /// The pauses after consecutive interruptions.
    reconnects: Backoff,
}

impl<F> Run<F>
where
    F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
{
    pub(super) fn new(worker: Worker, handlers: Vec<F>) -> Self {
        Self {
            without_retries: worker.subscription.without_retries(),
            unfinished: Mutex::new(UnfinishedStreams::new(worker.retry_pause)),
            worker,
            handlers,
            lease: None,
            idle_claims: 0,
            reconnects: Backoff::new(RetryPolicy::doubling(FIRST_RECONNECT, MAX_RECONNECT)),
        }
    }

    /// Works until `stop` completes, and then releases the work.
    pub(super) async fn until(mut self, stop: impl Future<Output = ()>) -> WorkerExit {
        tokio::select! {
            biased;
            () = stop => {}
            exit = self.until_exit() => return exit,
        }
        self.stop().await;
        WorkerExit::Stopped
    }

    async fn until_exit(&mut self) -> WorkerExit {
        loop {
            let connected_at = Instant::now();
            match self.follow_wakes().await {
                Ok(()) => return WorkerExit::WakeStreamClosed,
                Err(Interruption::Final(exit)) => return exit,
                Err(Interruption::Temporary(reason)) => {
                    self.worker.report(&WorkerEvent::Interrupted { reason });
                }
            }
            if connected_at.elapsed() >= MAX_RECONNECT {
                self.reconnects.reset();
            }
            sleep(self.reconnects.next_pause(&self.worker.subscription.client.0.random)).await;
        }
    }

    /// Acknowledges finished work and ends the lease, after the worker was stopped.
    async fn stop(&mut self) {
        let Some(lease) = self.lease.take() else { return };
        let acks = self.unfinished.lock().missing_acks(lease.items());
        let reason = match timeout(STOP_TIMEOUT, end_lease(&lease, &acks)).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => error.to_string(),
            Err(timeout) => timeout.to_string(),
        };
        let subscription = self.worker.subscription.id();
        tracing::warn!(subscription, reason, "claimed work was not released; its lease will end");
    }

    /// Claims work after each wake, until the wake stream is closed.
    async fn follow_wakes(&mut self) -> Result<(), Interruption> {
        let info = self.without_retries.get().await?;
        let Some(path) = info.wake_stream else {
            return Err(WorkerExit::NotPullWake(info.id).into());
        };
        // The first batch is empty and resolves `now`, so no wake after the first claim is missed.
        // That claim finds the work of earlier wakes.
        let wakes = self.worker.subscription.stream(&path).follow(StreamOffset::now(), Live::Auto);
        let mut wakes = wakes.skip_ahead();
        while let Some(wake) = wakes.next().await {
            match wake {
                // The server has lost some wakes. The first claim after the pause finds their work.
                Err(lost @ ReadError::Replaced { .. }) => {
                    return Err(Interruption::Temporary(lost.into()));
                }
                wake => drop(wake.map_err(WorkerExit::WakeStream)?),
            }
            while self.claim_and_work().await? {}
        }
        Ok(())
    }

    /// Claims and processes work once. Returns whether to claim again immediately.
    async fn claim_and_work(&mut self) -> Result<bool, Interruption> {
        let claimed_at = Instant::now();
        let lease = match self.without_retries.claim(&self.worker.name).await {
            Ok(lease) => &*self.lease.insert(lease),
            // The next wake announces further work.
            Err(
                SubscriptionError::AlreadyClaimed { .. } | SubscriptionError::NoPendingWork { .. },
            ) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let claim = Claim::new(&self.worker, lease, &self.unfinished);
        let hold = RetryPolicy::doubling(FIRST_HOLD, MAX_HOLD).backoff(self.idle_claims, 1.0);
        let work = async {
            claim.work(&mut self.handlers).await?;
            if !claim.has_progressed() {
                // The server wakes all workers as soon as the lease ends, so they would spin.
                let next_retry = self.unfinished.lock().next_retry(lease.items(), Instant::now());
                sleep(next_retry.map_or(hold, |next_retry| next_retry.min(hold))).await;
            }
            end_lease(lease, &[]).await
        };
        let outcome = tokio::select! {
            biased;
            reason = until_lease_ends(lease, claimed_at) => Err(reason),
            has_more = work => has_more.map_err(BoxError::from),
        };
        if claim.has_progressed() {
            self.idle_claims = 0;
            self.reconnects.reset();
        } else {
            self.idle_claims = self.idle_claims.saturating_add(1);
        }
        self.lease = None;
        // Errors may concern only this lease, as with an expired token. The next claim reveals a
        // permanent one.
        outcome.map_err(Interruption::Temporary)
    }
}

/// Acknowledges data and ends the lease, with retries. Returns whether more work may be pending.
async fn end_lease(lease: &Lease, acks: &[Ack]) -> Result<bool, SubscriptionError> {
    loop {
        match lease.finish(acks).await {
            Err(error) if error.is_retryable() => sleep(retry_interval(lease)).await,
            // An attempt whose response was lost may have ended the lease.
            Err(SubscriptionError::Fenced { .. }) => return Ok(true),
            answer => return answer,
        }
    }
}
