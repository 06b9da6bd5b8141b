//! The disk usage of a whole cluster: each node sums up its own streams, a page at a time.

use axum::response::Response;
use streamkeeper::server::{ServerExt, UsagePage};
use streamkeeper::storage::StorageError;
use streamkeeper::{DiskUsage, StreamName, Unavailable};

use crate::Cluster;
use crate::internal::{OWNER_TIMEOUT, repeat};
use crate::node::Node;
use crate::peers::wire::{Question, ShardReport, answered, ask_again};

impl Cluster {
    /// Like [`Streamkeeper::disk_usage`](streamkeeper::Streamkeeper::disk_usage), for the streams
    /// of all nodes. A shard that moves during the call may be counted twice.
    ///
    /// # Errors
    ///
    /// For 15 s, a shard has no owner or its owner does not answer.
    pub async fn disk_usage(&self, prefix: &str, limit: usize) -> Result<DiskUsage, Unavailable> {
        let mut usage = DiskUsage::new(prefix);
        let mut after = None;
        loop {
            after = usage.add(self.node.usage_page_of_all(prefix, after).await?, limit);
            if after.is_none() {
                return Ok(usage);
            }
        }
    }
}

impl Node {
    async fn usage_page_of_all(
        &self,
        prefix: &str,
        after: Option<StreamName>,
    ) -> Result<UsagePage, Unavailable> {
        let after = after.map(|name| name.to_string());
        let question = &Question::DiskUsage { prefix: prefix.to_owned(), after };
        let ask = |node: String| async move { self.ask(&node, None, question).await };
        let reports = repeat(OWNER_TIMEOUT, || self.ask_all(ask)).await;
        let reports = reports.map_err(|error| StorageError::NotReady(error.to_string()))?;
        // A node without current shards may still have the streams of those that it has lost.
        let owners = reports.into_iter().filter(|report| !report.terms.is_empty());
        Ok(UsagePage::merge(owners.map(|report| report.streams).collect()))
    }

    /// Answers with the next page of this node's streams.
    pub(crate) async fn answer_disk_usage(&self, prefix: &str, after: Option<&str>) -> Response {
        let after = match after.map(StreamName::stored).transpose() {
            Ok(after) => after,
            Err(error) => return ask_again(error),
        };
        let ShardReport { terms, streams } =
            self.with_terms(self.keeper.usage_page(prefix, after)).await;
        match streams {
            Ok(streams) => answered(&ShardReport { terms, streams }),
            Err(error) => ask_again(error),
        }
    }
}
