//! Streams as messages: sends the updates of a listener to an actor of the application.

use std::sync::Arc;

use futures::StreamExt;
use ractor::ActorRef;
use streamkeeper_protocol::ReadFrom;
use streamkeeper_supervisor::{ExitReason, TaskRef};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Listener, Update};
use crate::{IntoStreamName, Streamkeeper};

/// An [`Update`] in the mailbox of an actor ([`Streamkeeper::subscribe_actor`]).
///
/// The next update is sent only after this one was [taken](Self::take) or dropped. So a slow actor
/// has at most one update of a subscription in its mailbox, and the rest remains in the stream.
///
/// An update contains at most 256 KiB of messages, unless a single one is larger.
#[derive(Debug)]
pub struct PendingUpdate {
    update: Update,
    _place: OwnedSemaphorePermit,
}

local_message!(PendingUpdate);

impl PendingUpdate {
    /// Returns the update, and frees its place in the mailbox for the next one.
    pub fn take(self) -> Update {
        self.update
    }
}

/// A handle to the subscription of an actor. Dropping it stops nothing.
#[derive(Debug, Clone)]
pub struct ActorSubscription(TaskRef);

impl ActorSubscription {
    /// Ends the subscription. One more update may already be on its way.
    pub fn cancel(&self) {
        self.0.kill();
    }

    /// Whether the subscription has ended: after its last update, with its actor, or on request.
    pub fn has_ended(&self) -> bool {
        self.0.has_ended()
    }
}

impl Streamkeeper {
    /// Sends the messages of a stream to a ractor actor: each one once and in order, also across
    /// crashes of the stream and restarts of the system. If the stream does not exist yet, the
    /// subscription [waits](Listener::wait_for_stream) for it.
    ///
    /// `message` wraps each update in the actor's message type. The last update is
    /// [`Update::Complete`] or [`Update::Error`]. The subscription also ends with the actor, so
    /// call this in `pre_start`. To continue after a restart of the actor, save the
    /// [`offset`](crate::Message::offset) of each message that it has processed, and pass the last
    /// one as `from`.
    ///
    /// If `from` is an offset, a missing stream counts as deleted. The actor must be on the same
    /// node as the system.
    ///
    /// ```
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::ractor::{Actor, ActorProcessingErr, ActorRef};
    ///
    /// struct Printer;
    ///
    /// enum Command {
    ///     Chat(PendingUpdate),
    /// }
    ///
    /// impl Actor for Printer {
    ///     type Msg = Command;
    ///     type State = ();
    ///     type Arguments = Streamkeeper;
    ///
    ///     async fn pre_start(
    ///         &self,
    ///         myself: ActorRef<Command>,
    ///         keeper: Streamkeeper,
    ///     ) -> Result<(), ActorProcessingErr> {
    ///         keeper.subscribe_actor("chat", ReadFrom::Start, &myself, Command::Chat);
    ///         Ok(())
    ///     }
    ///
    ///     async fn handle(
    ///         &self,
    ///         myself: ActorRef<Command>,
    ///         Command::Chat(update): Command,
    ///         (): &mut (),
    ///     ) -> Result<(), ActorProcessingErr> {
    ///         match update.take() {
    ///             Update::Data(messages) => println!("{} new messages", messages.len()),
    ///             Update::Status(_) => {}
    ///             Update::Complete => myself.stop(None),
    ///             // Do not fail here: after a restart, you would receive the same error.
    ///             Update::Error(error) => myself.stop(Some(error.to_string())),
    ///         }
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let (_, ended) = Actor::spawn(None, Printer, keeper.clone()).await?;
    /// keeper.create("chat", CreateRequest::text().body("hello").closed()).await?;
    /// ended.await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn subscribe_actor<M: ractor::Message>(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
        actor: &ActorRef<M>,
        message: impl Fn(PendingUpdate) -> M + Send + 'static,
    ) -> ActorSubscription {
        let mut listener = self.listener().wait_for_stream();
        listener.listen(name, from);
        listener.send_to(actor, message)
    }
}

impl Listener {
    /// Sends the updates to an actor, for a listener with settings of your choice. Call
    /// [`listen`](Self::listen) first. See [`Streamkeeper::subscribe_actor`].
    ///
    /// If `message` panics, the actor is killed, because it would miss all further updates.
    pub fn send_to<M: ractor::Message>(
        mut self,
        actor: &ActorRef<M>,
        message: impl Fn(PendingUpdate) -> M + Send + 'static,
    ) -> ActorSubscription {
        let tasks = self.keeper.system.runtime.lasting.clone();
        let mailbox = actor.clone();
        let sending = async move {
            let places = Arc::new(Semaphore::new(1));
            while let Ok(place) = places.clone().acquire_owned().await
                && let Some(update) = self.next().await
                && mailbox.cast(message(PendingUpdate { update, _place: place })).is_ok()
            {
            }
        };
        let watched = actor.get_cell();
        let subscription = async move {
            tokio::select! {
                () = sending => {}
                _ = watched.wait(None) => {}
            }
        };
        let actor = actor.get_cell();
        ActorSubscription(tasks.spawn_then("actor_subscription", subscription, move |outcome| {
            if let Err(ExitReason::Panicked(_)) = outcome {
                actor.kill();
            }
        }))
    }
}
