//! Degraded mode: the behaviour of a subscription while storage does not accept writes, as on a
//! full disk or in an outage.
//!
//! The actor loads the stored state and uses it to answer requests for a description. It rejects
//! all other requests at once with the storage error, and retries at growing intervals. This is not
//! a crash: nothing has to be restarted, and no lease is lost.

use ractor::ActorProcessingErr;
use streamkeeper_protocol::subscription::{Description, LinkPage, SubscriptionState, Tracker};
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::ChildFailure;

use super::actor::{Busy, State};
use super::effects::Effects;
use super::log::EventLog;
use super::message::{Message, Refusal, Reply, Request};
use crate::error::Unavailable;
use crate::stream::{is_passing, wait_before};

/// The result of loading a subscription from storage.
pub(crate) type Loaded = Result<Option<(EventLog, SubscriptionState)>, StorageError>;

/// Storage failures, and the requests that wait for the stored state.
#[derive(Default)]
pub(super) struct Degradation {
    /// Number of failures since the last durable commit.
    failures: u32,
    /// The error for rejected write requests.
    why: Option<Unavailable>,
    describing: Vec<(LinkPage, Reply<Description>)>,
}

impl Degradation {
    /// Resets the failure counter after a durable commit.
    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }

    fn why(&self) -> Unavailable {
        self.why.clone().unwrap_or(Unavailable::Restarting)
    }
}

impl State {
    /// Handles a storage failure. The decided and the stored state may differ now.
    pub(super) fn failed(&mut self, error: StorageError) -> Result<(), ActorProcessingErr> {
        if error == StorageError::Fenced {
            // Another system owns the subscription now, with all its durable state.
            self.reject_queue(&error.into());
            self.retire();
            return Ok(());
        }
        if !is_passing(&error) {
            return Err(ChildFailure::new(&error).into());
        }
        self.disarm();
        self.effects = Effects::default();
        self.interest.forget_all(&self.system.patterns);
        self.degradation.why = Some(error.into());
        self.work.reject(&self.degradation.why());
        self.busy = Busy::Reloading;
        for message in std::mem::take(&mut self.queue) {
            self.handle_degraded(message)?;
        }
        self.reload();
        Ok(())
    }

    fn reload(&mut self) {
        let system = self.system.clone();
        let id = self.id.clone();
        // No delay after the first failure, or if storage can still be read.
        let wait = match &self.degradation.why {
            Some(Unavailable::Storage(StorageError::Full | StorageError::TooLarge { .. })) => 0,
            _ => self.degradation.failures,
        };
        let wait = wait_before(wait, system.runtime.next_u64());
        self.degradation.failures = self.degradation.failures.saturating_add(1);
        let load = async move {
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            EventLog::load(&system.runtime, &id).await
        };
        let myself = self.myself.clone();
        self.system.runtime.tasks.spawn_then("subscription_reload", load, move |loaded| {
            let loaded = loaded.unwrap_or_else(|reason| {
                Err(StorageError::Unavailable(format!("loading the subscription: {reason}")))
            });
            // The actor may have ended.
            let _ = myself.cast(Message::Reloaded(Box::new(loaded)));
        });
    }

    pub(super) fn reloaded(&mut self, loaded: Loaded) -> Result<(), ActorProcessingErr> {
        match loaded {
            Ok(Some((log, state))) => {
                let tracker = Tracker::load(state);
                (self.log, self.tracker) = (log, Some(tracker));
                for (page, reply) in std::mem::take(&mut self.degradation.describing) {
                    self.send_description(&page, reply);
                }
                self.busy = Busy::Degraded;
                let attempt = self.degradation.failures.saturating_sub(1);
                let wait = wait_before(attempt, self.system.runtime.next_u64());
                drop(self.myself.send_after(wait, || Message::Resume));
                Ok(())
            }
            Ok(None) => {
                // Either the creation was not written, or the deletion was.
                for (page, reply) in std::mem::take(&mut self.degradation.describing) {
                    drop(Request::Describe { page, reply }.not_found());
                }
                self.retire();
                Ok(())
            }
            Err(error) => {
                let why = error.clone().into();
                for (page, reply) in std::mem::take(&mut self.degradation.describing) {
                    Request::Describe { page, reply }.reject(&why);
                }
                self.failed(error)
            }
        }
    }

    /// Processes a message in degraded mode.
    pub(super) fn handle_degraded(&mut self, message: Message) -> Result<(), ActorProcessingErr> {
        match (message, &self.busy) {
            (Message::Reloaded(loaded), Busy::Reloading) => self.reloaded(*loaded),
            (Message::Resume, Busy::Degraded) => {
                self.busy = Busy::No;
                self.begin(false);
                Ok(())
            }
            (Message::Request(Request::Describe { page, reply }, _), Busy::Degraded) => {
                self.send_description(&page, reply);
                Ok(())
            }
            (Message::Request(Request::Describe { page, reply }, _), _) => {
                self.describe_when_loaded(page, reply);
                Ok(())
            }
            // A deletion frees space.
            (Message::Request(mut request @ Request::Delete { .. }, _), Busy::Degraded) => {
                request.taken();
                match request {
                    Request::Delete { reply } => self.delete(reply),
                    _ => Ok(()),
                }
            }
            (Message::Request(request, _), _) => {
                request.reject(&self.degradation.why());
                Ok(())
            }
            // Other updates are looked up when the subscription resumes.
            _ => Ok(()),
        }
    }

    /// Answers with a description of the durable state.
    pub(super) fn send_description(&self, page: &LinkPage, reply: Reply<Description>) {
        match &self.tracker {
            Some(tracker) => reply.send(Ok(tracker.describe(&self.id, page))),
            None => reply.send(Err(Refusal::NotFound)),
        }
    }

    /// Queues a request for a description until the stored state is loaded.
    pub(super) fn describe_when_loaded(&mut self, page: LinkPage, reply: Reply<Description>) {
        self.degradation.describing.push((page, reply));
    }
}
