//! Splits the body of a live batch into lines.

use std::future::pending;

use bytes::Bytes;

use crate::fairness::budget::{Pacer, Work};
use crate::request::lease::Lease;
use crate::request::target::Target;
use crate::write::live::{BoxedBody, LiveBody};
use crate::{Api, Problem};

/// What a client does after the end of its live batch.
const ADVICE: &str = "lines that are neither answered nor running were not run: send them again";

/// The lines of a body that is arriving.
pub(super) struct Lines<'a> {
    api: &'a Api,
    body: LiveBody<'a, BoxedBody>,
    /// The part of the last piece that is not split yet.
    rest: Bytes,
    /// The beginning of the next line, from earlier pieces.
    begun: Vec<u8>,
    pacer: Pacer,
}

impl<'a> Lines<'a> {
    pub(super) fn new(api: &'a Api, batch: &Target, body: BoxedBody) -> Self {
        let lease = Lease::new(api, &batch.authorization);
        // A live batch is never forwarded, so no other server ends it.
        let body = LiveBody::new(api, body, lease, None, Box::pin(pending()), ADVICE);
        Self { api, body, rest: Bytes::new(), begun: Vec::new(), pacer: Pacer::default() }
    }

    /// Returns the next line without its line feed, or `None` at the proper end of the body.
    ///
    /// # Errors
    ///
    /// The line is too large or incomplete, or the request must [end](LiveBody::has_more).
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        loop {
            let end = self.rest.iter().position(|byte| *byte == b'\n');
            let length = end.unwrap_or(self.rest.len());
            let limit = self.api.options.max_body_bytes;
            if self.begun.len() + length > limit {
                return Err(Problem::body_too_large(limit));
            }
            self.pacer.spend(&self.api.budget, Work::Move, length).await;
            if end.is_some() {
                return self.take_line(length).map(Some);
            }
            self.body.reserve(self.begun.len() + length)?;
            self.begun.extend_from_slice(&std::mem::take(&mut self.rest));
            match self.body.next_piece().await? {
                Some(piece) => self.rest = piece,
                None if self.begun.is_empty() => return Ok(None),
                None => {
                    let detail = "the last line has no line feed, and was not run";
                    return Err(Problem::invalid("incomplete_body", detail));
                }
            }
        }
    }

    /// Removes the line that ends `length` bytes into the rest of the piece.
    fn take_line(&mut self, length: usize) -> Result<Bytes, Problem> {
        let end = self.rest.split_to(length + 1).slice(..length);
        if self.begun.is_empty() {
            return Ok(end);
        }
        self.body.reserve(0)?;
        self.begun.extend_from_slice(&end);
        Ok(std::mem::take(&mut self.begun).into())
    }
}
