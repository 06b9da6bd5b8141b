//! Counts the responses that list streams or subscriptions as memory, until they are received.

use axum::response::Response;
use http::StatusCode;
use streamkeeper::StreamName;

use super::Call;
use super::failure::Failure;
use crate::Problem;
use crate::fairness::budget::assured_bytes;
use crate::response::json;

/// Usual size of a stream's entry in a list without its name, in bytes.
const ENTRY_BYTES: u64 = 200;

impl Call<'_> {
    /// Answers a request that has changed something, and so must not be refused.
    pub(super) fn confirm(&self, body: Vec<u8>) -> Response {
        json(StatusCode::OK, self.api.budget.keep(body))
    }

    /// Answers a request that has changed nothing, or refuses it for lack of memory.
    pub(super) fn report(&self, body: Vec<u8>) -> Result<Response, Failure> {
        let body = self.api.budget.try_keep(self.request.version, body.into_boxed_slice().into());
        Ok(json(StatusCode::OK, body.map_err(Problem::from)?))
    }

    /// Shortens a list of streams to the size that is sent even if the budget is full. The first
    /// stream always remains.
    pub(super) fn shorten<T>(&self, entries: &mut Vec<T>, name: impl Fn(&T) -> &StreamName) {
        let mut room = assured_bytes(self.request.version);
        let fitting = entries.iter().take_while(|entry| {
            room = room.saturating_sub(ENTRY_BYTES + name(entry).as_str().len() as u64);
            room > 0
        });
        let count = fitting.count();
        entries.truncate(count.max(1));
    }
}
