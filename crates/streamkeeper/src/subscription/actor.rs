//! The gen_server of one subscription.
//!
//! It processes one message after the other in four steps: apply the updates of its streams,
//! decide, make the events durable, then answer and run the side effects of the new state. While a
//! commit is in flight, messages wait in an inbox; the actor itself never blocks. During a
//! temporary storage failure it is degraded. After any other failure it crashes on purpose, and its
//! supervisor restarts it.
//!
//! # Parts
//!
//! Each part changes only its own fields, and calls the parts that are indented below it.
//!
//! ```text
//! state.rs            the order of messages, lookups and commits
//!   inbox.rs          the messages that wait; the requests `work` share the next decision
//!   log.rs            the records of events and snapshots
//!   commit.rs         commits and their outcomes
//!   degraded.rs       the retries after a storage failure
//!   decider.rs        the tracker, and all that must follow its decisions
//!     operations.rs   the decision and the answer for each request
//!     tails.rs        the updates and lookups of tails
//!     work.rs         the open requests of workers
//!     effects.rs      webhook calls and wake events
//!     timer.rs        the next deadline
//! ```
//!
//! # Invariants
//!
//! * At most one lookup, commit or reload is in progress, and no decision begins during it.
//! * A decision's answer, responses and side effects wait until its events are durable.

use std::sync::Arc;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_protocol::subscription::{SubscriptionId, SubscriptionState};

use super::SubscriptionSystem;
use super::context::ActorContext;
use super::handle::{ActorEnd, EndGuard};
use super::log::EventLog;
use super::message::Message;
use super::state::State;
use crate::error::Unavailable;

/// Arguments for starting a subscription's actor.
pub(crate) struct Arguments {
    pub(crate) system: Arc<SubscriptionSystem>,
    pub(crate) id: SubscriptionId,
    /// The stored log and state; `None` if the subscription is to be created.
    pub(crate) loaded: Option<(EventLog, SubscriptionState)>,
    /// Whether the subscription may be missing, because it is about to be created.
    pub(crate) may_be_absent: bool,
    /// Notifies callers that the actor has ended.
    pub(crate) end: Arc<ActorEnd>,
}

/// The actor type. Its data is in [`State`].
pub(crate) struct Subscription;

local_message!(Message);

#[async_trait]
impl Actor for Subscription {
    type Msg = Message;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<Message>,
        arguments: Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let Arguments { system, id, loaded, may_be_absent, end } = arguments;
        let context = ActorContext::new(system, id, myself);
        let mut state = State::new(context, loaded, EndGuard::new(end));
        state.begin(may_be_absent);
        Ok(state)
    }

    async fn handle(
        &self,
        _: ActorRef<Message>,
        message: Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let handled = state.handle(message);
        if handled.is_err() {
            // The restarted actor subscribes again and reads in storage what it has missed.
            state.stop(&Unavailable::Restarting);
        }
        handled
    }

    async fn post_stop(
        &self,
        _: ActorRef<Message>,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.shut_down().await
    }
}
