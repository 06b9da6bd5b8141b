//! The loop of a worker: starts a step for each hold, and tells the server how it has ended.

use std::error::Error;
use std::future::{pending, ready};
use std::iter::successors;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use streamkeeper_protocol::subscription::DEFAULT_LEASE_TTL;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::blocking::Blocking;
use super::exchange::{Answer, Failure};
use super::holds::Holds;
use super::link::{Link, Sent};
use super::outputs::{Confirmation, Confirmations};
use super::step::{Ending, Step, Surroundings};
use super::wire::{Grant, HoldResult};
use super::{Worker, WorkerEvent, WorkerExit};
use crate::subscriptions::WorkItem;
use crate::transport::{BoxError, chain};
use crate::{DataBatch, RetryPolicy, StreamOffset, WriterError};

/// The server's longest pause of a failing stream, unless the first pause is longer.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Maximum time that a stopped worker spends on returning its holds.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The least time between two reports of failed requests.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Works with one handler for each stream that may run at the same time. After `stop`, it polls
/// `grace`, at whose end it drops the running calls.
pub(super) async fn run<F>(
    worker: Worker,
    mut handlers: Vec<F>,
    stop: impl Future<Output = ()>,
    grace: impl Future<Output = ()>,
) -> WorkerExit
where
    F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
{
    let (confirmations, mut questions) = mpsc::unbounded_channel();
    let mut state = WorkerLoop::new(worker, handlers.len(), confirmations);
    let mut steps = FuturesUnordered::new();
    let mut stop = pin!(stop.fuse());
    let mut grace = pin!(grace.fuse());
    loop {
        // Before any step is polled, because the process may have been suspended.
        let now = Instant::now();
        if !state.advance(now) {
            return state.exit.unwrap_or(WorkerExit::Stopped);
        }
        while let Some(step) = state.next_step() {
            steps.extend(handlers.pop().map(|handle| step.run(handle)));
        }
        let deadline = state.deadline(now);
        let is_due = state.link.is_due(&state.holds);
        tokio::select! {
            biased;
            () = &mut stop => state.stop(),
            () = &mut grace, if state.holds.is_stopping() => state.holds.abort_running(),
            () = until(deadline) => {}
            (sent, answer) = state.link.answer() => {
                if let Err(exit) = state.receive(sent, answer) {
                    return state.exit.unwrap_or(exit);
                }
            }
            Some((handle, grant, ending)) = steps.next() => {
                handlers.push(handle);
                state.finish(grant, ending);
            }
            Some(question) = questions.recv() => state.ask([question]),
            // Last, so that the steps that end together share a request.
            () = ready(()), if is_due => state.link.send(&mut state.holds),
        }
    }
}

async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}

/// Whether a handler has used its output in a way that every attempt would repeat.
fn is_wrong_use(error: &(dyn Error + 'static)) -> bool {
    successors(Some(error), |&error| error.source())
        .any(|error| matches!(error.downcast_ref(), Some(WriterError::CountOrReplay { .. })))
}

/// The state of a running worker, apart from its handlers.
struct WorkerLoop {
    worker: Worker,
    surroundings: Arc<Surroundings>,
    holds: Holds,
    link: Link,
    blocking: Blocking,
    /// The time at which a stopped worker ends, even if it still has holds.
    gives_up_at: Option<Instant>,
    /// The time of the last report of a failed request.
    reported_at: Option<Instant>,
    /// The reason why the worker has stopped by itself.
    exit: Option<WorkerExit>,
}

impl WorkerLoop {
    fn new(worker: Worker, concurrency: usize, confirmations: Confirmations) -> Self {
        let subscription = worker.subscription.without_retries();
        let settings = worker.settings();
        let surroundings = Surroundings {
            subscription: subscription.clone(),
            output_client: worker.subscription.client.clone(),
            page_size: settings.page_size,
            unit: worker.unit,
            timeout: worker.timeout,
            confirmations,
        };
        let lease = worker.lease.unwrap_or(DEFAULT_LEASE_TTL);
        Self {
            holds: Holds::new(concurrency, lease).polling(worker.until_idle),
            link: Link::new(subscription, settings),
            blocking: Blocking::default(),
            surroundings: Arc::new(surroundings),
            worker,
            gives_up_at: None,
            reported_at: None,
            exit: None,
        }
    }

    fn deadline(&mut self, now: Instant) -> Option<Instant> {
        let lease = self.holds.lease();
        let has_work = self.holds.has_steps() || self.holds.has_results();
        let check_at = has_work.then(|| self.blocking.next_check(now, lease));
        [self.holds.deadline(), self.link.paused_until(), self.gives_up_at, check_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Does what is due. Returns whether the worker continues.
    fn advance(&mut self, now: Instant) -> bool {
        self.blocking.note_turn(now);
        if self.holds.advance(now) {
            self.report_end_of_lease();
        }
        if self.link.paused_until().is_some_and(|until| until <= now) {
            self.link.end_pause();
        }
        if self.holds.has_stopped() {
            return false;
        }
        let is_returning = self.holds.is_stopping() && !self.holds.has_steps();
        if is_returning && *self.gives_up_at.get_or_insert(now + STOP_TIMEOUT) <= now {
            let subscription = self.worker.subscription.id();
            tracing::warn!(
                subscription,
                "the server has not confirmed the stop; holds will expire"
            );
            return false;
        }
        true
    }

    fn report_end_of_lease(&self) {
        let lease = self.holds.lease();
        let why = if self.blocking.explains(lease) {
            "this program was blocked or suspended, and could not extend it. Move blocking calls to \
             another thread, or choose a longer `lease`"
        } else if self.holds.has_steps() {
            "the server did not extend it"
        } else {
            return;
        };
        let reason = format!("the lease of {lease:?} has ended: {why}");
        self.worker.report(&WorkerEvent::Interrupted { reason: reason.into() });
    }

    fn stop(&mut self) {
        self.holds.stop();
        self.link.end_pause();
    }

    /// Stops for a reason of its own. The first reason counts.
    fn stop_with(&mut self, exit: WorkerExit) {
        self.exit.get_or_insert(exit);
        self.stop();
    }

    fn next_step(&mut self) -> Option<Step> {
        let grant = self.holds.next_grant()?;
        let fence = grant.fence;
        let (step, aborts) = Step::new(self.surroundings.clone(), grant);
        self.holds.begin(fence, aborts);
        Some(step)
    }

    /// Sends the next request at once. Its response answers these questions.
    fn ask(&mut self, questions: impl IntoIterator<Item = Confirmation>) {
        let holds = &self.holds;
        self.link.ask(questions.into_iter().filter(|question| holds.is_valid(question.fence)));
        self.holds.hurry();
    }

    fn receive(&mut self, sent: Sent, answer: Answer) -> Result<(), WorkerExit> {
        let Sent { request, at, confirmations } = sent;
        let is_idle = matches!(&answer, Ok(Some(response)) if response.idle);
        let notices = match answer {
            Ok(Some(response)) => self.holds.receive(&request, at, response, Instant::now()),
            Ok(None) => {
                self.link.pause(None, &self.holds);
                None
            }
            Err(Failure::Temporary(error)) => {
                self.link.pause(Some(&error), &self.holds);
                self.holds.note_failure(&request);
                self.report_outage(error.into());
                None
            }
            Err(Failure::Final(exit)) => return Err(exit),
        };
        let Some(notices) = notices else {
            self.ask(confirmations);
            return Ok(());
        };
        self.link.note_success(&request);
        self.blocking.note_extension(at);
        for question in confirmations.into_iter().filter(|it| self.holds.is_valid(it.fence)) {
            // The handler may have stopped waiting.
            let _ = question.confirmed.send(());
        }
        for mut notice in notices {
            let end = notice.removed.take().unwrap_or_default();
            self.skip(notice, end.into());
        }
        if self.holds.is_polling() {
            if is_idle {
                self.stop_with(WorkerExit::Idle);
            } else {
                self.link.pause_polling();
            }
        }
        Ok(())
    }

    fn finish(&mut self, grant: Grant, ending: Ending) {
        let fence = grant.fence;
        match ending {
            Ending::Handled { end, has_output, duration } => {
                self.holds.note_duration(Some(duration));
                self.holds.finish(HoldResult::handled(fence, &end, has_output));
            }
            Ending::Deferred(pause) => self.holds.finish(HoldResult::deferred(fence, pause)),
            Ending::Empty(end) => self.holds.finish(HoldResult::acknowledged(fence, &end)),
            Ending::Trimmed(end) => self.skip(grant, end),
            Ending::Unavailable(error) => {
                // With its own offset, the stream rests, and no failure is counted.
                self.holds.finish(HoldResult::acknowledged(fence, &grant.offset));
                self.report_outage(error.into());
            }
            // A failure would count, and a handler that gives up after some attempts would drop
            // each message.
            Ending::Failed(error) if is_wrong_use(&*error) => {
                self.holds.finish(HoldResult::unfinished(fence));
                self.stop_with(WorkerExit::Failed { path: grant.stream, error });
            }
            Ending::Failed(error) => self.fail(grant, error),
            Ending::NotBegun => self.holds.finish(HoldResult::returned(fence)),
            Ending::Unfinished => self.holds.finish(HoldResult::unfinished(fence)),
        }
    }

    /// Reports removed data, and acknowledges it, or it would remain pending.
    fn skip(&mut self, grant: Grant, to: StreamOffset) {
        let Grant { stream: path, fence, offset: from, others, .. } = grant;
        let result = HoldResult::acknowledged(fence, &to);
        self.worker.report(&WorkerEvent::Skipped { path, from, to, others });
        self.holds.finish(result);
    }

    fn fail(&mut self, grant: Grant, error: BoxError) {
        self.holds.note_duration(None);
        self.holds.finish(HoldResult::failed(grant.fence, chain(&*error)));
        let first = self.worker.retry_pause;
        let pauses = RetryPolicy::doubling(first, MAX_RETRY_PAUSE.max(first));
        let failures = grant.attempt;
        let pause = pauses.backoff(failures.saturating_sub(1), 1.0);
        let event = WorkerEvent::Failed { path: grant.stream, error, failures, pause };
        self.worker.report(&event);
        if self.worker.until_idle
            && let WorkerEvent::Failed { path, error, .. } = event
        {
            self.stop_with(WorkerExit::Failed { path, error });
        }
    }

    fn report_outage(&mut self, reason: BoxError) {
        if self.reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            self.reported_at = Some(Instant::now());
            self.worker.report(&WorkerEvent::Interrupted { reason });
        }
    }
}
