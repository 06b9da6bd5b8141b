//! Monitoring: the supervision tree, the streams as processes, and the quarantine.

mod crashes;
pub(super) mod details;
pub(super) mod disk_usage;
mod handover;
pub(super) mod node;
mod nodes;
pub(super) mod observation;
pub(super) mod retention;
mod rules;

use std::time::Duration;

use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::StandardPolicy;

use self::observation::{Process, ProcessPage, QuarantinedStream, StreamProcess, Tree};
use super::Streamkeeper;

impl Streamkeeper {
    /// Replaces the restart policies and the quarantine times of all prefixes, for the reload of a
    /// server. They apply from each stream's next crash.
    #[doc(hidden)]
    pub fn set_prefix_policies(&self, by_prefix: Vec<(String, StandardPolicy, Duration)>) {
        self.system.registry.set_prefix_policies(by_prefix);
    }

    /// Returns the live supervision tree. Queries only supervisors, no stream.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().start().await?;
    /// keeper.create(StreamName::new("chat/1")?, CreateRequest::text()).await?;
    /// let tree = keeper.tree().await;
    /// assert_eq!(tree.processes[0].name, "stream_supervisor");
    /// assert_eq!(tree.streams.running, 1);
    /// assert_eq!(tree.root.children[0].children[0].path, "stream_supervisor/chat/1");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn tree(&self) -> Tree {
        let root = self.tree_root().await;
        Tree {
            processes: root.children.iter().map(Process::of).collect(),
            streams: self.system.registry.slots.count(),
            root,
        }
    }

    /// Describes the restart policy of a stream in one line, such as
    /// `5 restarts in 60s, then quarantine`. The stream need not exist.
    pub fn describe_policy(&self, name: &StreamName) -> String {
        self.system.registry.describe_policy(name)
    }

    /// Returns the number of [quarantined](Self::quarantined) streams. Cheap enough for a health
    /// check: its cost does not grow with the number of streams.
    pub fn quarantined_count(&self) -> usize {
        let supervisor = self.system.registry.supervisor();
        supervisor.map_or(0, |supervisor| supervisor.count_quarantined())
    }

    /// Returns the number of producers of each stream that has reached a fifth of
    /// [`MAX_PRODUCERS`](crate::protocol::stream::MAX_PRODUCERS). Only streams that were active
    /// since the start are included. A warning in the log names each of them.
    pub fn high_producer_counts(&self) -> Vec<usize> {
        self.system.runtime.many_producers.counts()
    }

    /// Returns the bytes in the tail caches of all streams, out of
    /// [`SystemConfig::recent_bytes`](crate::SystemConfig::recent_bytes).
    pub fn tail_cache_bytes(&self) -> u64 {
        self.system.runtime.tail_caches.used()
    }

    /// Sets the byte limit of all tail caches together. Data above the limit is evicted at once.
    /// The initial limit is [`SystemConfig::recent_bytes`](crate::SystemConfig::recent_bytes).
    pub fn set_tail_cache_bytes(&self, most: usize) {
        self.system.runtime.tail_caches.set_limit(most);
    }

    /// Returns a page of the streams as processes: those that are up, restarting or quarantined,
    /// sorted by name, after `after`, at most `limit` of them. Start with `None` and continue with
    /// [`ProcessPage::next`]. Queries no actor, so it includes actors that hang.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamActivity, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().start().await?;
    /// let request = CreateRequest::text().body("hello");
    /// keeper.create(StreamName::new("chat/1")?, request).await?;
    /// let page = keeper.processes(None, 100);
    /// assert_eq!(page.streams[0].state, StreamActivity::Running);
    /// assert_eq!(page.streams[0].bytes, Some(5));
    /// assert_eq!(page.next, None);
    /// # Ok(())
    /// # }
    /// ```
    pub fn processes(&self, after: Option<&StreamName>, limit: usize) -> ProcessPage {
        let (page, more) = self.system.registry.slots.snapshot(after, limit.max(1));
        let next = page.last_key_value().filter(|_| more).map(|(name, _)| name.clone());
        let streams = page.into_iter().map(|(name, slot)| StreamProcess::of(name, slot));
        ProcessPage { streams: streams.collect(), next }
    }

    /// Returns the number of live readers of a stream; zero if it has no actor.
    pub(crate) fn readers_of(&self, name: &StreamName) -> usize {
        let handle = self.system.registry.slots.peek(name);
        handle.map_or(0, |handle| {
            let gauge = handle.gauge();
            gauge.waiters().saturating_add(gauge.followers())
        })
    }

    /// Returns the streams that are quarantined after repeated crashes, sorted by name, each with
    /// the reason. [`lift_quarantine`](Self::lift_quarantine) restarts one.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::Streamkeeper;
    ///
    /// let keeper = Streamkeeper::builder().start().await?;
    /// assert!(keeper.quarantined().is_empty());
    /// # Ok(())
    /// # }
    /// ```
    pub fn quarantined(&self) -> Vec<QuarantinedStream> {
        let all = self.system.registry.slots.in_quarantine().into_iter();
        all.map(|(name, (reason, until))| QuarantinedStream { name, reason, until }).collect()
    }

    /// Returns the streams that refuse appends although they are not in quarantine, sorted by name.
    /// Their restart is further away than
    /// [`restart_patience`](crate::SystemConfig::restart_patience). The call is cheap enough for a
    /// health check.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let keeper = streamkeeper::Streamkeeper::builder().start().await?;
    /// assert!(keeper.delayed().is_empty());
    /// # Ok(())
    /// # }
    /// ```
    pub fn delayed(&self) -> Vec<QuarantinedStream> {
        let now = self.now();
        let stream = |(name, reason, left)| {
            let until = Some(now.plus(left));
            QuarantinedStream { name, reason, until }
        };
        self.system.registry.slots.delayed().into_iter().map(stream).collect()
    }
}
