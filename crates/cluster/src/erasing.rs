//! Erasures across nodes: all nodes empty their caches, and a fork erases in its source.

use std::ops::Range;

use axum::response::Response;
use streamkeeper::StreamName;
use streamkeeper::protocol::stream::{Producers, StreamId, StreamState};
use streamkeeper::server::{Relative, ServerExt};
use streamkeeper_storage::StorageError;
use streamkeeper_storage::codec::{decode_state, encode_state};

use crate::internal::{OWNER_TIMEOUT, repeat};
use crate::node::Node;
use crate::peers::terms::Terms;
use crate::peers::wire::{Question, ShardReport, Unanswered, answered, ask_again};

/// A [`Relative`] as it is sent, with its state encoded.
type Sent = (StreamName, Vec<u8>, bool);

impl From<Unanswered> for StorageError {
    fn from(error: Unanswered) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl Node {
    /// Asks all nodes, until their answers cover all shards. Returns the stream that one has found.
    pub(crate) async fn poll(&self, question: &Question) -> Result<Option<Relative>, StorageError> {
        let ask = |node: String| async move {
            // After a pause, this node may have lost the fork for which it erases in a source.
            if !self.state(|state, now| state.is_sure_of_all(now)) {
                return Err(Unanswered("this node may have lost shards".to_owned()));
            }
            self.ask::<ShardReport<Option<Sent>>>(&node, None, question).await
        };
        for ShardReport { terms, streams } in repeat(OWNER_TIMEOUT, || self.ask_all(ask)).await? {
            // A deposed owner may still have the stream in an earlier state.
            let found = streams.filter(|sent| terms.contains_key(&self.storage.shard_of(&sent.0)));
            if let Some((name, state, is_readable)) = found {
                let state = decode_state(&state).map_err(|error| Unanswered(error.to_string()))?;
                return Ok(Some(Relative { name, state, is_readable }));
            }
        }
        Ok(None)
    }

    /// Answers [`Question::Erased`].
    pub(crate) async fn answer_erased(&self, number: u64) -> Response {
        self.storage.jetstream.note_erasure(number);
        self.keeper.note_erasure_elsewhere();
        answered(&self.with_terms(async { None::<Sent> }).await)
    }

    /// Answers [`Question::Relative`].
    pub(crate) async fn answer_relative(
        &self,
        id: StreamId,
        erase: Vec<Range<u64>>,
        placeholders: Vec<u64>,
        terms: Option<&Terms>,
    ) -> Response {
        let work = async {
            let Some(found) = self.keeper.relative_here(None, id).await? else { return Ok(None) };
            if !erase.is_empty() {
                let shard = self.storage.shard_of(&found.name);
                let term = match terms {
                    Some(terms) => terms.get(&shard).copied(),
                    None => self.terms().remove(&shard),
                };
                let terms = Terms::from([(shard, term.ok_or(StorageError::Fenced)?)]);
                let erasure = self.keeper.erase_here(&found.name, id, erase, placeholders);
                self.fences.run(&terms, erasure).await.ok_or(StorageError::Fenced)??;
            }
            let state = StreamState { producers: Producers::default(), ..found.state };
            Ok::<_, StorageError>(Some((found.name, encode_state(&state), found.is_readable)))
        };
        let ShardReport { terms, streams } = self.with_terms(work).await;
        streams.map_or_else(ask_again, |streams| answered(&ShardReport { terms, streams }))
    }
}
