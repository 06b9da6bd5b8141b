//! The messages that a subscription's actor has received, but not processed yet.

use std::collections::VecDeque;

use super::message::{Message, Request};
use super::work::{WorkCall, WorkReply};
use crate::error::Unavailable;
use crate::runtime::Permit;

/// A request `work` that no decision has taken yet.
pub(super) type ArrivedWork = (WorkCall, WorkReply, Permit);

/// The waiting messages. The permits of requests limit their number.
///
/// Each message has a decision of its own, in the order of arrival. Only the requests `work` have
/// none: the next decision takes them all, so they share its commit, and no earlier message can
/// end a lease that they extend.
#[derive(Default)]
pub(super) struct Inbox {
    messages: VecDeque<Message>,
    work: Vec<ArrivedWork>,
}

impl Inbox {
    pub(super) fn push(&mut self, message: Message) {
        match message {
            Message::Request(Request::Work { call, reply }, permit) => {
                self.work.push((call, reply, permit));
            }
            message => self.messages.push_back(message),
        }
    }

    /// The oldest message that is not a request `work`.
    pub(super) fn pop(&mut self) -> Option<Message> {
        self.messages.pop_front()
    }

    pub(super) fn has_work(&self) -> bool {
        !self.work.is_empty()
    }

    pub(super) fn take_work(&mut self) -> Vec<ArrivedWork> {
        std::mem::take(&mut self.work)
    }

    /// Empties the inbox, and returns the requests in it.
    pub(super) fn take_requests(&mut self) -> impl Iterator<Item = Request> + use<> {
        let Self { messages, work } = std::mem::take(self);
        let work = work.into_iter().map(|(call, reply, _)| Request::Work { call, reply });
        work.chain(messages.into_iter().filter_map(|message| match message {
            Message::Request(request, _) => Some(request),
            _ => None,
        }))
    }

    /// Empties the inbox, and answers its requests with an error.
    pub(super) fn reject(&mut self, why: &Unavailable) {
        for request in self.take_requests() {
            request.reject(why);
        }
    }

    /// Empties the inbox, and answers that the subscription does not exist.
    pub(super) fn not_found(&mut self) {
        for request in self.take_requests() {
            // For a creation the reply is dropped, so its sender looks the name up again.
            drop(request.not_found());
        }
    }
}
