//! Sends and answers requests between nodes, other than forwarded requests of clients. Their format
//! is in [`wire`](crate::peers::wire).
//!
//! ```text
//! ask_owner(shard, question)          the node that serves a shard, whichever it is; waits for one
//! ask(node, None, question)           one node; its response may last as long as both nodes live
//! ask_owners(shards, ask)             the nodes that serve these shards
//! ask_all(ask)                        every live node, until the answers cover all shards
//! ```
//!
//! A request whose response is lost is repeated, so every request must be idempotent. An
//! attempt that was abandoned does not write later, because it is [bound](crate::binding) to the
//! terms of its receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::response::Response;
use futures::future::try_join_all;
use http::Request;
use http::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::membership::state::Location;
use crate::node::Node;
use crate::peers::arrival::Arrival;
use crate::peers::connector::NoDescriptor;
use crate::peers::relay::ForwardError;
use crate::peers::terms::Terms;
use crate::peers::wire::{
    Envelope, PATH, Question, SIGNATURE, ShardReport, Unanswered, answered, ask_again, read,
};

/// Maximum time that a request waits for shards to get owners.
pub(crate) const OWNER_TIMEOUT: Duration = Duration::from_secs(15);

/// Repeats an attempt until it succeeds or `timeout` has passed, at most 300 times.
pub(crate) async fn repeat<T, F: Future<Output = Result<T, Unanswered>>>(
    timeout: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, Unanswered> {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(timeout / 300).await,
            outcome => return outcome,
        }
    }
}

impl Node {
    /// Sends a request to the owner of a shard, which may be this node. Repeats it for up to 15 s
    /// until there is a response.
    pub(crate) async fn ask_owner<A: DeserializeOwned>(
        &self,
        shard: u32,
        question: Question,
    ) -> Result<A, Unanswered> {
        let attempt = || async {
            match self.state(|state, now| state.location(shard, now)) {
                None => Err(Unanswered(format!("no node serves shard {shard}"))),
                Some(Location::Here) => {
                    read(self.answer_as_owner(shard, question.clone(), None).await).await
                }
                Some(Location::There(owner)) => self.ask(&owner.node, Some(shard), &question).await,
            }
        };
        repeat(OWNER_TIMEOUT, attempt).await
    }

    /// Asks each owner of some shards once. Fails unless each of these shards is in exactly one
    /// report: if a shard moves meanwhile, both owners may answer for it, or neither.
    pub(crate) async fn ask_owners<T, E, F>(
        &self,
        shards: &BTreeSet<u32>,
        ask: impl Fn(String) -> F,
    ) -> Result<Vec<ShardReport<T>>, E>
    where
        E: From<Unanswered>,
        F: Future<Output = Result<ShardReport<T>, E>>,
    {
        let owners: Option<BTreeSet<String>> = self.state(|state, now| {
            let owner = |shard: &u32| match state.location(*shard, now)? {
                Location::Here => Some(self.name.clone()),
                Location::There(owner) => Some(owner.node),
            };
            shards.iter().map(owner).collect()
        });
        let owners = owners.ok_or_else(|| Unanswered("a shard has no owner".to_owned()))?;
        let mut reports = try_join_all(owners.into_iter().map(ask)).await?;
        keep_latest(&mut reports);
        let count = |shard| reports.iter().filter(|it| it.terms.contains_key(shard)).count();
        if shards.iter().any(|shard| count(shard) != 1) {
            return Err(Unanswered("a shard is moving".to_owned()).into());
        }
        Ok(reports)
    }

    /// Asks every live node once, this one first. Fails unless the reports cover all shards. A
    /// shard stays only in the report of its latest owner: an earlier one may not know of its loss.
    pub(crate) async fn ask_all<T, F: Future<Output = Result<ShardReport<T>, Unanswered>>>(
        &self,
        ask: impl Fn(String) -> F,
    ) -> Result<Vec<ShardReport<T>>, Unanswered> {
        let nodes: Vec<String> = self.state(|state, now| {
            let others = state.roster.live(now).map(|(node, _)| node).filter(|n| *n != self.name);
            std::iter::once(&*self.name).chain(others).map(str::to_owned).collect()
        });
        let mut reports = try_join_all(nodes.into_iter().map(ask)).await?;
        let latest = keep_latest(&mut reports);
        if latest.len() != self.storage.shard_count() as usize {
            return Err(Unanswered("a shard has no owner".to_owned()));
        }
        Ok(reports)
    }

    /// Asks the other owners for the usage of quotas. Their answers cover all their shards.
    pub(crate) async fn usage_of_others(&self, question: Value) -> Result<Vec<Value>, Unanswered> {
        let question = &Question::Usage(question);
        let shards = self.storage.all_shards();
        let reports = self.ask_owners(&shards, |node| async move {
            if node == self.name {
                return Ok(self.with_terms(async { None }).await);
            }
            let answer = self.ask::<ShardReport<Value>>(&node, None, question).await;
            answer
                .map(|ShardReport { terms, streams }| ShardReport { terms, streams: Some(streams) })
        });
        Ok(reports.await?.into_iter().filter_map(|report| report.streams).collect())
    }

    /// Reports the result of some work, for the shards that this node certainly owned all the time.
    pub(crate) async fn with_terms<T>(&self, work: impl Future<Output = T>) -> ShardReport<T> {
        let mut report = ShardReport { terms: self.terms(), streams: work.await };
        report.restrict(&self.terms());
        report
    }

    /// The URL of a live node.
    pub(crate) fn url_of(&self, node: &str) -> Result<String, Unanswered> {
        let url = self.state(|state, now| {
            let mut live = state.roster.live(now);
            live.find(|(name, _)| *name == node).map(|(_, member)| member.url.clone())
        });
        url.ok_or_else(|| Unanswered(format!("{node} is silent or has left")))
    }

    /// Sends one request to a node. The response is aborted when that node is considered dead.
    /// Without a `shard`, a request to this node is answered here.
    pub(crate) async fn ask<A: DeserializeOwned>(
        &self,
        node: &str,
        shard: Option<u32>,
        question: &Question,
    ) -> Result<A, Unanswered> {
        if shard.is_none() && node == self.name {
            return read(self.answer(question.clone(), None).await).await;
        }
        let failed = |error: &dyn ToString| Unanswered(format!("{node}: {}", error.to_string()));
        let terms = Some(self.state(|state, _| state.roster.terms_of(node)));
        let body =
            serde_json::to_vec(&Envelope { shard, terms, question }).map_err(|e| failed(&e))?;
        let request = Request::post(PATH)
            .header(CONTENT_TYPE, "application/json")
            .header(SIGNATURE, self.relay.key.seal(&body));
        let (parts, ()) = request.body(()).map_err(|error| failed(&error))?.into_parts();
        let url = self.url_of(node)?;
        let silence = self.silence(node);
        match self.relay.send(&url, &parts, body.into(), &Arrival::default(), silence).await {
            Ok(response) => read(response).await,
            Err(ForwardError::NotSent(_, why) | ForwardError::Unknown(why)) => Err(failed(&why)),
            Err(ForwardError::NoDescriptor(_)) => Err(failed(&NoDescriptor)),
            Err(ForwardError::TermEnded(_)) => Err(failed(&"its term has ended")),
        }
    }

    /// Answers a request about a shard, if this node owns it from the beginning to the end of the
    /// request. With `terms`, it must own the shard in one of them.
    pub(crate) async fn answer_as_owner(
        &self,
        shard: u32,
        question: Question,
        terms: Option<&Terms>,
    ) -> Response {
        let own = self.state(|state, now| {
            state.terms().get(&shard).copied().filter(|_| state.is_sure_of(shard, now))
        });
        let is_expected = |term: &u64| terms.is_none_or(|terms| terms.get(&shard) == Some(term));
        let Some(term) = own.filter(is_expected) else {
            return ask_again("this node does not own the shard");
        };
        let terms = Terms::from([(shard, term)]);
        let answer = self.fences.run(&terms, self.answer(question, Some(&terms))).await;
        let is_owner = self.still_owns(shard, term, Instant::now() + self.lease).await;
        let answer = answer.filter(|_| is_owner);
        answer.unwrap_or_else(|| ask_again("this node may have lost the shard"))
    }

    /// Answers a request of another node, or of this one. With `terms`, it erases only in these.
    pub(crate) async fn answer(&self, question: Question, terms: Option<&Terms>) -> Response {
        match question {
            Question::Fork(question) => self.answer_forks(question).await,
            Question::DiskUsage { prefix, after } => {
                self.answer_disk_usage(&prefix, after.as_deref()).await
            }
            Question::Erased(number) => self.answer_erased(number).await,
            Question::Relative { id, erase, placeholders } => {
                self.answer_relative(id, erase, placeholders, terms).await
            }
            Question::EndLive(node) => {
                self.forwarders.end(&node);
                answered(&())
            }
            Question::Tails(question) => self.answer_tails(question).await,
            Question::Command(command) => match self.commands.get() {
                Some(answer) => answered(&answer(command).await),
                None => ask_again("this node takes no commands"),
            },
            Question::Usage(question) => match self.usage.get() {
                Some(answer) => answered(&self.with_terms(answer(question)).await),
                None => answered(&self.with_terms(async { Value::Null }).await),
            },
        }
    }
}

/// Leaves each shard only in the reports with its latest term. Returns these terms.
fn keep_latest<T>(reports: &mut [ShardReport<T>]) -> BTreeMap<u32, u64> {
    let mut latest = BTreeMap::new();
    for (shard, term) in reports.iter().flat_map(|report| &report.terms) {
        latest.insert(*shard, *term.max(latest.get(shard).unwrap_or(term)));
    }
    reports.iter_mut().for_each(|report| report.restrict(&latest));
    latest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_counts_only_in_the_report_of_its_latest_owner() {
        let report = |terms: &[(u32, u64)]| ShardReport {
            terms: terms.iter().copied().collect(),
            streams: (),
        };
        let mut reports = [report(&[(0, 7), (1, 8)]), report(&[(1, 9)]), report(&[(0, 6)])];
        assert_eq!(keep_latest(&mut reports), [(0, 7), (1, 9)].into());
        assert_eq!(
            reports.map(|report| report.terms),
            [[(0, 7)].into(), [(1, 9)].into(), [].into()]
        );
    }
}
