//! The path that single appends and the entries of a batch share, once they are parsed.

use futures::future::{Either, TryFutureExt};
use http::StatusCode;
use http::request::Parts;
use streamkeeper::server::{PendingAppend, Permit, ServerExt};
use streamkeeper::{AppendError, AppendOutcome, AppendRequest, Appended, StreamId, StreamName};

use super::binding;
use crate::request::authorization::Authorization;
use crate::{Action, Api, Problem, Reservation};

/// An append that its sender is allowed to make.
pub(crate) struct ParsedAppend {
    pub(crate) request: AppendRequest,
    /// The value of `Stream-Incarnation`.
    pub(crate) incarnation: Option<StreamId>,
    pub(crate) permit: Permit,
}

/// An append that has its place in the order of its stream.
pub(crate) struct SubmittedAppend<'a> {
    pending: PendingAppend<'a>,
    sent: Sent,
    /// The room in the quotas, held until the outcome is known.
    reservation: Reservation,
    /// The output of `pending`, if [`release_room`](Self::release_room) has received it.
    answer: Option<Box<Result<Appended, AppendError>>>,
}

/// An append that is durable.
pub(crate) struct AcceptedAppend {
    pub(crate) appended: Appended,
    sent: Sent,
}

/// The parts of a request on which its response depends.
#[derive(Clone, Copy)]
struct Sent {
    incarnation: bool,
    producer: bool,
    body: bool,
}

impl ParsedAppend {
    /// Checks the rate and the quotas of the sender, and submits the append. Without quotas, the
    /// call itself does all of that.
    pub(crate) fn submit<'a, 'r>(
        self,
        api: &'a Api,
        name: &'r StreamName,
        sender: &'r Authorization,
        head: &'r Parts,
    ) -> impl Future<Output = Result<SubmittedAppend<'a>, Problem>> + use<'a, 'r> {
        let admitted = sender.admit_body(Action::Append, name, head, self.request.body.len());
        if admitted.is_ok() && !sender.reserves() && !sender.is_outdated(api) {
            return Either::Left(self.submit_reserved(api, name, None));
        }
        // Boxed, so that the future of the usual case stays small.
        Either::Right(Box::pin(async move {
            admitted?;
            let was_admitted = sender.is_checked();
            let sender = sender.current(api, head).await?;
            if !was_admitted {
                sender.admit_body(Action::Append, name, head, self.request.body.len())?;
            }
            let reservation = sender.reserve_append(name, head, &self.request).await?;
            self.submit_reserved(api, name, reservation).await
        }))
    }

    fn submit_reserved<'a, 'r>(
        self,
        api: &'a Api,
        name: &'r StreamName,
        reservation: Reservation,
    ) -> impl Future<Output = Result<SubmittedAppend<'a>, Problem>> + use<'a, 'r> {
        let sent = Sent {
            incarnation: self.incarnation.is_some(),
            producer: self.request.producer.as_ref().is_some_and(|producer| !producer.id.is_key()),
            body: !self.request.body.is_empty(),
        };
        let submitted = api.keeper.submit_append(name, self.request, self.incarnation, self.permit);
        let submitted = submitted.map_ok(move |pending| SubmittedAppend {
            pending,
            sent,
            reservation,
            answer: None,
        });
        submitted.or_else(move |error| Box::pin(fail(api, name, sent.incarnation, error.into())))
    }
}

impl SubmittedAppend<'_> {
    /// Whether [`outcome`](Self::outcome) need not wait for the stream.
    pub(crate) fn is_answered(&self) -> bool {
        self.answer.is_some() || self.pending.is_answered()
    }

    /// Releases the room in the quotas as soon as the stream has answered. Cancel safe.
    pub(crate) async fn release_room(&mut self) {
        if self.reservation.is_some() {
            self.answer = Some(Box::new((&mut self.pending).await));
            self.reservation = None;
        }
    }

    /// Waits until the append is durable or has failed.
    pub(crate) async fn outcome(
        self,
        api: &Api,
        name: &StreamName,
    ) -> Result<AcceptedAppend, Problem> {
        let Self { pending, sent, reservation: _held, answer } = self;
        let answer = match answer {
            Some(answer) => *answer,
            None => pending.await,
        };
        let problem = match answer {
            Ok(appended) => return Ok(AcceptedAppend { appended, sent }),
            Err(error) => error.into(),
        };
        Box::pin(fail(api, name, sent.incarnation, problem)).await
    }
}

impl AcceptedAppend {
    /// The incarnation to report. A producer that may only append has no other way to learn it.
    pub(crate) fn unknown_incarnation(&self) -> Option<StreamId> {
        (self.sent.producer && !self.sent.incarnation).then_some(self.appended.id)
    }

    /// Whether an earlier append had the same idempotency key.
    pub(crate) fn is_replayed(&self) -> bool {
        self.appended.outcome == AppendOutcome::Duplicate && !self.sent.producer
    }

    /// 200 for new data of a producer, otherwise 204 (section 5.2.1).
    pub(crate) fn status(&self) -> StatusCode {
        let is_new = self.sent.body && self.appended.outcome == AppendOutcome::Appended;
        if is_new && self.sent.producer { StatusCode::OK } else { StatusCode::NO_CONTENT }
    }
}

async fn fail<T>(
    api: &Api,
    name: &StreamName,
    is_bound: bool,
    problem: Problem,
) -> Result<T, Problem> {
    Err(if is_bound { binding::explain(api, name, problem).await } else { problem })
}
