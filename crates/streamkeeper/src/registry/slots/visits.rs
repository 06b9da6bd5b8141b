//! The slots as callers see them: finds a stream's actor, or adds a visitor to its queue.

use std::sync::Arc;
use std::time::Duration;

use dashmap::mapref::entry::Entry;
use streamkeeper_protocol::StreamName;
use tokio_util::sync::CancellationToken;

use super::queue::{Source, Suspension, Visitor, WaitQueue};
use super::{Slot, SlotState, Slots};
use crate::stream::{Handle, Message, StreamKey};

/// The step that the caller of [`Slots::enqueue`] must take, outside the lock of the map.
pub(in crate::registry) enum Route {
    Done,
    /// Start the first actor of a new slot.
    Start(StreamKey),
    /// Limit the wait for a restart, until this token is cancelled.
    Wait(CancellationToken),
    /// Serve the visitor without an actor.
    Suspended(Box<Suspension>, Visitor),
}

impl Slots {
    /// Returns the running actor of a stream, and records its use.
    pub(in crate::registry) fn running_actor(&self, name: &StreamName) -> Option<Arc<Handle>> {
        self.with_actor(name, Arc::clone)
    }

    /// Sends a message to the running actor of a stream. Returns the message if there is none.
    pub(in crate::registry) fn send_to_actor(
        &self,
        name: &StreamName,
        message: Message,
    ) -> Option<Message> {
        let mut message = Some(message);
        self.with_actor(name, |handle| message = message.take().and_then(|it| handle.send(it)));
        message
    }

    fn with_actor<T>(&self, name: &StreamName, visit: impl FnOnce(&Arc<Handle>) -> T) -> Option<T> {
        let slot = self.slots.get(name)?;
        let SlotState::Running(handle) = &slot.state else { return None };
        handle.use_at(self.active.now());
        Some(visit(handle))
    }

    /// Passes a visitor to the actor of a stream, or adds it to the queue for the next actor.
    pub(in crate::registry) fn enqueue(&self, name: &StreamName, visitor: Visitor) -> Route {
        let mut entry = match self.slots.entry(name.clone()) {
            Entry::Occupied(entry) => entry,
            Entry::Vacant(entry) => {
                let mut queue = Box::<WaitQueue>::default();
                queue.push(visitor);
                // Counted before another thread can remove it.
                self.active.increment();
                let slot = entry.insert(self.new_slot(name, queue));
                return Route::Start(slot.value().key(name));
            }
        };
        let slot = entry.get_mut();
        let Some(visitor) = slot.pass_to_actor(visitor) else { return Route::Done };
        if let Some(suspension) = slot.suspension(self.restart_timeout) {
            return Route::Suspended(suspension, visitor);
        }
        slot.queue().push(visitor);
        // The first start has a deadline of its own.
        let timer = if slot.has_run { slot.queue().start_timer() } else { None };
        timer.map_or(Route::Done, Route::Wait)
    }

    /// Marks a stream as starting, when a reader finds that its actor accepts no more messages.
    pub(crate) fn found_dead(&self, name: &StreamName, dead: &Arc<Handle>) {
        if let Some(mut slot) = self.slots.get_mut(name)
            && matches!(&slot.state, SlotState::Running(handle) if Arc::ptr_eq(handle, dead))
        {
            slot.enter(SlotState::Starting);
        }
    }

    /// Whether a request waits that creates the stream.
    pub(in crate::registry) fn awaits_creation(&self, key: &StreamKey) -> bool {
        self.change(key, |slot| slot.queue().has_creation()).unwrap_or(false)
    }

    /// See [`WaitQueue::longest_use_wait`].
    pub(in crate::registry) fn longest_use_wait(&self, key: &StreamKey) -> Option<Duration> {
        self.change(key, |slot| slot.queue.as_ref()?.longest_use_wait())?
    }

    /// Takes the visitors of a stream that does not exist. A creation may have arrived meanwhile;
    /// it stays, with all later requests.
    pub(in crate::registry) fn take_queue_until_creation(&self, key: &StreamKey) -> WaitQueue {
        self.change(key, |slot| slot.queue().take_until_creation()).unwrap_or_default()
    }

    pub(in crate::registry) fn take_queue(&self, key: &StreamKey) -> WaitQueue {
        self.change(key, Slot::take_queue).unwrap_or_default()
    }

    /// Takes the visitors whose wait `timer` limits.
    pub(in crate::registry) fn take_timed_queue(
        &self,
        name: &StreamName,
        timer: &CancellationToken,
    ) -> WaitQueue {
        let slot = self.slots.get_mut(name).filter(|_| !timer.is_cancelled());
        slot.map_or_default(|mut slot| slot.take_queue())
    }
}

impl Slot {
    /// Returns the visitor unless a running actor has received it.
    fn pass_to_actor(&mut self, visitor: Visitor) -> Option<Visitor> {
        let SlotState::Running(handle) = &self.state else { return Some(visitor) };
        let request = match visitor {
            Visitor::Request(request) => handle.send(request)?,
            Visitor::Reader(reply, _) => {
                reply.send(Ok(Source::Actor(handle.clone())));
                return None;
            }
        };
        // The mailbox is closed, so the actor is about to end.
        self.enter(SlotState::Starting);
        Some(Visitor::Request(request))
    }

    fn take_queue(&mut self) -> WaitQueue {
        let mut queue = self.queue.take().map_or_default(|queue| *queue);
        queue.stop_timer();
        queue
    }
}
