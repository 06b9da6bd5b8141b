//! Sends and answers requests between nodes, other than forwarded requests of clients. Their format
//! is in [`wire`](crate::peers::wire).
//!
//! ```text
//! ask_owner(shard, question)          the node that serves a shard, whichever it is; waits for one
//! ask(node, url, None, question)      one node; its response may last as long as both nodes live
//! ```
//!
//! A request whose response is lost is repeated, so every request must be idempotent.

use std::time::Duration;

use axum::response::Response;
use http::Request;
use http::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::membership::state::Location;
use crate::node::Node;
use crate::peers::arrival::Arrival;
use crate::peers::relay::ForwardError;
use crate::peers::wire::{Envelope, PATH, Question, SIGNATURE, Unanswered, read};

/// Maximum time that a request waits for its shard to get an owner.
const OWNER_TIMEOUT: Duration = Duration::from_secs(15);
/// Delay before a request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl Node {
    /// Sends a request to the owner of a shard, which may be this node. Repeats it for up to 15 s
    /// until there is a response.
    pub(crate) async fn ask_owner<A: DeserializeOwned>(
        &self,
        shard: u32,
        question: Question,
    ) -> Result<A, Unanswered> {
        let deadline = Instant::now() + OWNER_TIMEOUT;
        let mut last = Unanswered(format!("no node serves shard {shard}"));
        loop {
            let location = self.until(deadline, |state, now| state.location(shard, now)).await;
            let Some(location) = location else { return Err(last) };
            let response = match location {
                Location::Here => Ok(self.answer(question.clone()).await),
                Location::There(owner) => {
                    self.ask(&owner.node, &owner.url, Some(shard), &question).await
                }
            };
            last = match read(response).await {
                Ok(answer) => return Ok(answer),
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(error) => error,
            };
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Sends one request to a node. The response is aborted when that node is considered dead.
    pub(crate) async fn ask(
        &self,
        node: &str,
        url: &str,
        shard: Option<u32>,
        question: &Question,
    ) -> Result<Response, Unanswered> {
        let failed = |error: &dyn ToString| Unanswered(format!("{node}: {}", error.to_string()));
        let body = serde_json::to_vec(&Envelope { shard, question }).map_err(|e| failed(&e))?;
        let request = Request::post(PATH)
            .header(CONTENT_TYPE, "application/json")
            .header(SIGNATURE, self.relay.key.seal(&body));
        let (parts, ()) = request.body(()).map_err(|error| failed(&error))?.into_parts();
        let silence = self.silence(node);
        let sent = self.relay.send(url, &parts, body.into(), &Arrival::default(), silence).await;
        sent.map_err(|why| match why {
            ForwardError::NotSent(_, reason) => failed(&format!("it cannot be reached: {reason}")),
            ForwardError::Unknown(reason) => failed(&reason),
        })
    }

    /// Answers a request of another node, or of this one.
    pub(crate) async fn answer(&self, question: Question) -> Response {
        match question {
            Question::Fork(question) => self.answer_forks(question).await,
            Question::Tails(question) => self.answer_tails(question).await,
        }
    }
}
