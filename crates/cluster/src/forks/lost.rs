//! References without a fork, which a crash can leave behind. The source finds out that no node has
//! the fork or is still creating it.
//!
//! A source knows its forks only by id, so it asks every node. The result is valid if
//!
//! * all live nodes have answered: any of them may be creating the fork;
//! * the answers cover every shard, each from its latest owner: an earlier owner can write no more.

use std::collections::HashSet;

use streamkeeper::protocol::stream::StreamId;

use crate::node::Node;
use crate::peers::wire::{ForkQuestion, Question, ShardReport, Unanswered, UnknownForks};

/// The forks that one node does not know.
type Answer = ShardReport<HashSet<StreamId>>;

impl Node {
    /// Selects the forks that do not exist and will not. Fails if that is not known now.
    pub(crate) async fn lost_forks(&self, forks: &[StreamId]) -> Result<Vec<StreamId>, Unanswered> {
        let question = &Question::Fork(ForkQuestion::Unknown(forks.to_vec()));
        let answers = self.ask_all(|node| async move {
            let UnknownForks { shards, forks } = if node == self.name {
                self.unknown_forks(forks.to_vec()).await
            } else {
                self.ask(&node, None, question).await?
            };
            Ok(Answer { terms: shards, streams: forks })
        });
        let answers = answers.await?;
        let is_lost = |fork: &StreamId| answers.iter().all(|answer| answer.streams.contains(fork));
        let lost: Vec<StreamId> = forks.iter().copied().filter(is_lost).collect();
        let latest = self.storage.jetstream.latest_terms();
        let is_known = lost.is_empty() || latest.await.is_some_and(|at| covers(&answers, &at));
        is_known.then_some(lost).ok_or_else(|| Unanswered("a shard has a new owner".to_owned()))
    }
}

/// Whether the latest owner of each shard has answered.
fn covers(answers: &[Answer], latest: &[u64]) -> bool {
    let has = |shard, term| answers.iter().any(|answer| answer.terms.get(&shard) == Some(term));
    (0..).zip(latest).all(|(shard, term)| has(shard, term))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_latest_owners_determine_that_a_fork_is_lost() {
        let answer = |shards: &[(u32, u64)]| Answer {
            terms: shards.iter().copied().collect(),
            streams: HashSet::new(),
        };
        let latest = [7, 9];
        assert!(covers(&[answer(&[(0, 7)]), answer(&[(1, 9)])], &latest));
        assert!(covers(&[answer(&[(0, 7), (1, 8)]), answer(&[(1, 9)])], &latest));
        assert!(!covers(&[answer(&[(0, 7), (1, 8)])], &latest), "it was deposed");
        assert!(!covers(&[answer(&[(0, 7)])], &latest), "no node has searched shard 1");
    }
}
