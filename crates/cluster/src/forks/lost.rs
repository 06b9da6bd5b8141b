//! References without a fork, which a crash can leave behind. The source finds out that no node has
//! the fork or is still creating it.
//!
//! A source knows its forks only by id, so it asks every node. The result is valid if
//!
//! * all live nodes have answered: any of them may be creating the fork;
//! * the answers cover every shard, each from its latest owner: an earlier owner can write no more.

use futures::future::join_all;
use streamkeeper::protocol::stream::StreamId;

use crate::node::Node;
use crate::peers::wire::{self, ForkQuestion, Question, UnknownForks};

impl Node {
    /// Selects the forks that do not exist and will not; `None` if that is not known now.
    pub(crate) async fn lost_forks(&self, forks: &[StreamId]) -> Option<Vec<StreamId>> {
        let others: Vec<(String, String)> = self.state(|state, now| {
            let others = state.roster.live(now).filter(|(node, _)| *node != self.name);
            others.map(|(node, member)| (node.to_owned(), member.url.clone())).collect()
        });
        let question = &Question::Fork(ForkQuestion::Unknown(forks.to_vec()));
        let ask = |(node, url): (String, String)| async move {
            wire::read::<UnknownForks>(self.ask(&node, &url, None, question).await).await
        };
        let here = self.unknown_forks(forks.to_vec());
        let (here, there) = futures::join!(here, join_all(others.into_iter().map(ask)));
        let mut answers = vec![here];
        for answer in there {
            answers.push(answer.ok()?);
        }
        let is_lost = |fork: &StreamId| answers.iter().all(|answer| answer.forks.contains(fork));
        let lost: Vec<StreamId> = forks.iter().copied().filter(is_lost).collect();
        if lost.is_empty() {
            return Some(lost);
        }
        let latest = self.storage.jetstream().latest_terms().await?;
        covers(&answers, &latest).then_some(lost)
    }
}

/// Whether the latest owner of each shard has answered.
fn covers(answers: &[UnknownForks], latest: &[u64]) -> bool {
    (0..)
        .zip(latest)
        .all(|(shard, term)| answers.iter().any(|answer| answer.shards.get(&shard) == Some(term)))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn only_latest_owners_determine_that_a_fork_is_lost() {
        let answer = |shards: &[(u32, u64)]| UnknownForks {
            shards: shards.iter().copied().collect(),
            forks: HashSet::new(),
        };
        let latest = [7, 9];
        assert!(covers(&[answer(&[(0, 7)]), answer(&[(1, 9)])], &latest));
        assert!(covers(&[answer(&[(0, 7), (1, 8)]), answer(&[(1, 9)])], &latest));
        assert!(!covers(&[answer(&[(0, 7), (1, 8)])], &latest), "it was deposed");
        assert!(!covers(&[answer(&[(0, 7)])], &latest), "no node has searched shard 1");
    }
}
