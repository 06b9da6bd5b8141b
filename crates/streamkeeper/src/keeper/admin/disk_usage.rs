//! The data below a prefix, summed up for each next path segment.
//!
//! The streams of one segment are neighbours in the order of names. So one pass over the storage
//! produces the sums in that order, a [page](UsagePage) at a time, and only the largest are kept.
//! Memory does not grow with the number of streams, and a cluster can merge the pages of its nodes.

mod page;

use std::cmp::Reverse;
use std::ops::AddAssign;

use serde::{Deserialize, Serialize};
use streamkeeper_protocol::StreamName;
use streamkeeper_storage::is_memo;

pub use self::page::UsagePage;
use crate::{Streamkeeper, Unavailable};

/// Number of streams per call of the storage.
const BATCH: usize = 1024;

/// The data below a prefix: the result of [`Streamkeeper::disk_usage`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DiskUsage {
    /// The prefix.
    pub prefix: String,
    /// The sum of all streams with the prefix.
    pub total: UsageTotals,
    /// The largest entries, by bytes, then by streams. Equal ones are sorted by name.
    pub entries: Vec<UsageEntry>,
    /// The sum of the entries beyond the limit.
    pub others: UsageTotals,
}

/// One stream, or all streams that share the next path segment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsageEntry {
    /// The prefix and the next segment. It ends with a slash if it stands for a folder of streams.
    pub name: String,
    /// The sum of its streams.
    #[serde(flatten)]
    pub totals: UsageTotals,
}

/// The sum of the [sizes](streamkeeper_storage::StreamSize) of some streams.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsageTotals {
    /// Number of streams.
    pub streams: u64,
    /// Number of messages.
    pub messages: u64,
    /// Size of the messages in bytes, without the overhead of the storage.
    pub bytes: u64,
}

impl AddAssign for UsageTotals {
    fn add_assign(&mut self, more: Self) {
        self.streams = self.streams.saturating_add(more.streams);
        self.messages = self.messages.saturating_add(more.messages);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

impl DiskUsage {
    /// Creates the usage of a prefix without streams.
    #[doc(hidden)]
    pub fn new(prefix: &str) -> Self {
        Self { prefix: prefix.to_owned(), ..Self::default() }
    }

    /// Adds the next page, and keeps the `limit` largest entries. Returns the name after which the
    /// next page begins; `None` after the last page.
    #[doc(hidden)]
    pub fn add(&mut self, page: UsagePage, limit: usize) -> Option<StreamName> {
        let next = page.next();
        for entry in page.into_entries() {
            self.total += entry.totals;
            self.entries.push(entry);
        }
        // The sort is stable, and the entries arrive in the order of their names.
        self.entries.sort_by_key(|entry| Reverse((entry.totals.bytes, entry.totals.streams)));
        for entry in self.entries.drain(limit.min(self.entries.len())..) {
            self.others += entry.totals;
        }
        next
    }
}

impl Streamkeeper {
    /// Sums up the streams whose names begin with `prefix`, for each next path segment. Returns the
    /// `limit` largest entries, and the sum of the others.
    ///
    /// Counts all streams that the storage keeps: also those of subscriptions below `__ds/`, and
    /// deleted streams that forks still need. Data that forks share counts once, for its source.
    /// Starts no actor and renews no TTL. Writes during the call may or may not be included. In a
    /// cluster, it covers only the streams of this node. Cancel safe.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("logs/build/1", CreateRequest::text().body("hello")).await?;
    /// let usage = keeper.disk_usage("logs/", 10).await?;
    /// assert_eq!(usage.entries[0].name, "logs/build/");
    /// assert_eq!(usage.total.bytes, 5);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The system has stopped, or the storage fails.
    pub async fn disk_usage(&self, prefix: &str, limit: usize) -> Result<DiskUsage, Unavailable> {
        let mut usage = DiskUsage::new(prefix);
        let mut after = None;
        loop {
            after = usage.add(self.usage_page(prefix, after).await?, limit);
            if after.is_none() {
                return Ok(usage);
            }
        }
    }

    /// See [`ServerExt::usage_page`](crate::server::ServerExt::usage_page).
    pub(crate) async fn usage_page(
        &self,
        prefix: &str,
        mut after: Option<StreamName>,
    ) -> Result<UsagePage, Unavailable> {
        let mut page = UsagePage::default();
        loop {
            self.system.runtime.check_running()?;
            let sizes = self.system.runtime.storage.sizes(prefix, after.as_ref(), BATCH).await?;
            for (name, size) in sizes.iter().filter(|it| !is_memo(it.0.as_str())) {
                page.push(prefix, name.as_str(), *size);
            }
            if sizes.len() < BATCH || page.end_if_full() {
                return Ok(page);
            }
            after = sizes.into_iter().next_back().map(|(name, _)| name);
            // A storage in memory never waits.
            tokio::task::yield_now().await;
        }
    }
}
