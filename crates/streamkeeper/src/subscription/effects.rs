//! Side effects of a subscription: webhook calls and events in its wake stream. Both run in tasks
//! that send their outcome to the actor as a message.

use std::sync::Arc;

use bytes::Bytes;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    Attempt, Delivery, DeliveryOutcome, SubscriptionEffect, SubscriptionEvent, SubscriptionState,
    Tracker, Wake,
};
use streamkeeper_supervisor::{ExitReason, TaskRef};

use super::call_queue::CallPermit;
use super::context::ActorContext;
use super::message::Message;
use super::wake_event::{WakeEvent, write};
use super::webhooks::{TOKEN_LIFETIME, TokenPurpose, TokenScope, WebhookFailure, WebhookOutcome};
use crate::trace_parent::TraceContext;

/// Number of consecutive failures at which a metric counts a webhook as failing.
const FAILURES_TO_COUNT: u32 = 5;

/// The planned and running side effects. Dropping them cancels the webhook call.
#[derive(Default)]
pub(super) struct Effects {
    /// The generation of the latest wake that is being delivered or was delivered.
    planned: Option<u64>,
    /// The effect to run when the decision is durable.
    next: Option<Next>,
    /// A permit to call the webhook.
    permit: Option<CallPermit>,
    waiting_for_permit: Option<TaskRef>,
    /// The webhook call in progress.
    calling: Option<Calling>,
    /// The trace of the latest stream update.
    latest_trace: Option<Arc<TraceContext>>,
    /// The trace of a wake, by its generation. Retries of its webhook call belong to the same
    /// trace.
    wake: Option<(u64, Arc<TraceContext>)>,
}

struct Calling {
    attempt: Arc<Attempt>,
    task: TaskRef,
}

enum Next {
    Call(Arc<Attempt>, CallPermit),
    Write(WakeEvent),
}

impl Effects {
    /// Sets the trace of the request that changed the streams.
    pub(super) fn set_latest_trace(&mut self, trace: Option<Arc<TraceContext>>) {
        self.latest_trace = trace;
    }

    /// The trace of the wake of a generation.
    fn trace_of(&mut self, generation: u64) -> Option<Arc<TraceContext>> {
        if self.wake.as_ref().is_none_or(|(known, _)| *known != generation) {
            self.wake = self.latest_trace.take().map(|trace| (generation, trace));
        }
        self.wake.as_ref().map(|(_, trace)| trace.clone())
    }

    pub(super) fn take_permit(&mut self, permit: CallPermit) {
        (self.permit, self.waiting_for_permit) = (Some(permit), None);
    }

    pub(super) fn called(&mut self, attempt: &Attempt) {
        self.calling.take_if(|calling| calling.attempt.wake_id == attempt.wake_id);
        // Plan the next call, unless the receiver has taken the work. The state decides when it is
        // due.
        self.planned.take_if(|generation| *generation == attempt.generation);
    }

    pub(super) fn notified(&mut self, generation: u64, written: bool) {
        self.planned.take_if(|planned| *planned == generation && !written);
    }

    /// Plans the next effect. This is part of the decision, because a webhook call starts a lease.
    pub(super) fn plan(
        &mut self,
        context: &ActorContext,
        tracker: &mut Tracker,
        incarnation: StreamId,
    ) {
        let now = context.now();
        match tracker.effect(now, self.planned) {
            SubscriptionEffect::None => self.permit = None,
            SubscriptionEffect::CallWebhook => {
                let permit = self.permit.take();
                let Delivery::Webhook { url } = &tracker.state().config.delivery else { return };
                let failures = tracker.state().failures;
                match permit.or_else(|| context.system().calls.try_acquire(url, failures)) {
                    Some(permit) => {
                        let Some(attempt) = tracker.attempt(now) else { return };
                        self.planned = Some(attempt.generation);
                        self.next = Some(Next::Call(Arc::new(attempt), permit));
                    }
                    None => self.wait_for_permit(context, url.clone(), failures),
                }
            }
            SubscriptionEffect::WriteWakeEvent { wake_stream, stream, generation } => {
                self.planned = Some(generation);
                let event = WakeEvent {
                    wake_stream,
                    subscription: context.id().clone(),
                    life: incarnation,
                    stream,
                    generation,
                    at: now,
                };
                self.next = Some(Next::Write(event));
            }
        }
    }

    fn wait_for_permit(&mut self, context: &ActorContext, url: String, failures: u32) {
        if self.waiting_for_permit.is_some() {
            return;
        }
        metrics::counter!("streamkeeper_webhook_calls_queued_total").increment(1);
        let waiter = context.clone();
        let wait = async move {
            if let Some(permit) = waiter.system().calls.acquire(&url, failures).await {
                waiter.send(Message::CallPermit(permit));
            }
        };
        let waiting = context.system().runtime.tasks.spawn("webhook_permit", wait);
        self.waiting_for_permit = Some(waiting);
    }

    /// Runs the planned effect, now that the decision is durable. `wake` is the current wake.
    pub(super) fn execute(
        &mut self,
        context: &ActorContext,
        wake: Option<&Wake>,
        incarnation: StreamId,
    ) {
        // A call whose wake has ended is obsolete.
        let is_obsolete =
            |calling: &mut Calling| wake.is_none_or(|wake| wake.id != calling.attempt.wake_id);
        if let Some(calling) = self.calling.take_if(is_obsolete) {
            // Either the receiver has called back, or its lease has expired.
            calling.task.kill();
        }
        match self.next.take() {
            None => {}
            Some(Next::Call(attempt, permit)) => self.call(context, attempt, permit, incarnation),
            Some(Next::Write(event)) => write_event(context, event),
        }
    }

    fn call(
        &mut self,
        context: &ActorContext,
        attempt: Arc<Attempt>,
        permit: CallPermit,
        incarnation: StreamId,
    ) {
        let Some(webhooks) = context.system().webhooks.clone() else {
            let subscription = context.id();
            tracing::warn!(%subscription, "webhook not called: webhooks are not enabled");
            return;
        };
        let scope = TokenScope {
            subscription: context.id().clone(),
            life: incarnation,
            generation: attempt.generation,
            purpose: TokenPurpose::Callback,
        };
        let expires_at = context.now().plus(TOKEN_LIFETIME);
        let id = context.id().clone();
        let calling = attempt.clone();
        let trace = self.trace_of(attempt.generation);
        let system = context.system().clone();
        let call = async move {
            let token = webhooks.issue_token(&scope, expires_at);
            let body = Bytes::from(attempt.body(&id, &token));
            let outcome = match webhooks.deliver(&attempt.url, body, trace.as_deref()).await {
                WebhookOutcome::Done => DeliveryOutcome::Done,
                WebhookOutcome::Accepted => DeliveryOutcome::Accepted,
                WebhookOutcome::Failed(why) => {
                    let generation = scope.generation;
                    tracing::warn!(subscription = %id, generation, why, "webhook failed");
                    let at = system.runtime.clock.now();
                    system.actor_table.failed(&id, WebhookFailure { at, cause: why });
                    DeliveryOutcome::Failed
                }
            };
            let label = match outcome {
                DeliveryOutcome::Done => "done",
                DeliveryOutcome::Accepted => "accepted",
                DeliveryOutcome::Failed => "failed",
            };
            metrics::counter!("streamkeeper_webhook_deliveries_total", "outcome" => label)
                .increment(1);
            drop(permit);
            outcome
        };
        let attempt = calling.clone();
        let call = context.spawn("webhook_call", call, move |called| {
            let outcome = match called {
                Ok(outcome) => outcome,
                Err(ExitReason::Panicked(_)) => DeliveryOutcome::Failed,
                // The call was cancelled, so its outcome is not needed.
                Err(_) => return None,
            };
            Some(Message::Called { attempt, outcome })
        });
        self.calling = Some(Calling { attempt: calling, task: call });
    }
}

impl Drop for Effects {
    fn drop(&mut self) {
        if let Some(calling) = &self.calling {
            calling.task.kill();
        }
        if let Some(waiting) = &self.waiting_for_permit {
            waiting.kill();
        }
    }
}

fn write_event(context: &ActorContext, event: WakeEvent) {
    let system = context.system().clone();
    let generation = event.generation;
    let write = async move {
        let written = write(&system, &event).await;
        if let Err(why) = &written {
            let subscription = &event.subscription;
            let wake_stream = &event.wake_stream;
            tracing::warn!(%subscription, %wake_stream, why, "wake event not written");
        }
        written.is_ok()
    };
    context.spawn("wake_event", write, move |written| {
        Some(Message::Notified { generation, written: written.unwrap_or(false) })
    });
}

/// Counts the webhook if the events of a decision contain its fifth failure in a row.
pub(super) fn count_failing_webhook(state: &SubscriptionState, events: &[SubscriptionEvent]) {
    let is_failure = |event| matches!(event, &SubscriptionEvent::Failed { .. });
    if state.failures == FAILURES_TO_COUNT
        && state.config.is_webhook()
        && events.iter().any(is_failure)
    {
        metrics::counter!("streamkeeper_webhook_circuits_opened_total").increment(1);
    }
}
