//! Forks whose sources are on other nodes: requests to the owners of the sources, and their
//! responses.
//!
//! The owner of the fork's name works like a single node. It asks the owner of the source only for
//! the steps that need the source. Inherited data is read from JetStream directly.
//!
//! ```text
//! owner of the fork                     owner of the source
//!   point ------------------------------> finds where the fork branches off
//!   refer ------------------------------> writes the reference
//!   writes the fork
//!   ... the fork ends
//!   release ----------------------------> drops the reference; the last one ends a deleted source
//! ```
//!
//! A crash in between leaves a reference without a fork, see `lost` and `checks`.

mod checks;
pub(crate) mod lost;
pub(crate) mod sources;

use axum::response::Response;
use serde::Serialize;
use streamkeeper::CreateError;
use streamkeeper::protocol::stream::StreamId;
use streamkeeper::server::ForkSources;

use crate::node::Node;
use crate::peers::wire::{ForkQuestion, Refusal, ShardReport, UnknownForks, answered, ask_again};

fn decided(outcome: Result<impl Serialize, CreateError>) -> Response {
    match outcome {
        Ok(found) => answered(&Ok::<_, Refusal>(found)),
        Err(error) => match Refusal::of(&error) {
            Some(refusal) => answered(&Err::<(), _>(refusal)),
            None => ask_again(error),
        },
    }
}

impl Node {
    /// Answers a request of another node, or of this one.
    pub(crate) async fn answer_forks(&self, question: ForkQuestion) -> Response {
        let keeper = &self.keeper;
        match question {
            ForkQuestion::Point(from) => decided(keeper.point(&from).await),
            ForkQuestion::Refer(fork) => decided(keeper.refer(fork).await),
            ForkQuestion::Release { source, fork } => match keeper.release(&source, fork).await {
                Ok(()) => answered(&()),
                Err(why) => ask_again(why),
            },
            ForkQuestion::Unknown(forks) => answered(&self.unknown_forks(forks).await),
        }
    }

    /// Selects the forks that are neither on this node nor about to be.
    pub(crate) async fn unknown_forks(&self, forks: Vec<StreamId>) -> UnknownForks {
        let ShardReport { terms, streams } = self.with_terms(self.keeper.lost(forks)).await;
        UnknownForks { shards: terms, forks: streams.into_iter().flatten().collect() }
    }
}
