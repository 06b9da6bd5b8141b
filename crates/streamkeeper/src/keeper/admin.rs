//! Monitoring: the supervision tree, the streams as processes, and the quarantine.

mod crashes;
pub(super) mod details;
pub(super) mod disk_usage;
pub(super) mod node;
mod nodes;
pub(super) mod observation;
pub(super) mod retention;
mod rules;

use streamkeeper_protocol::StreamName;

use self::observation::{Process, ProcessPage, QuarantinedStream, StreamProcess, Tree};
use super::Streamkeeper;
use crate::registry::SlotSnapshot;

impl Streamkeeper {
    /// Returns the live supervision tree. Queries only supervisors, no stream.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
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

    /// Returns a page of the streams as processes: those that are up, restarting or quarantined,
    /// sorted by name, after `after`, at most `limit` of them. Start with `None` and continue with
    /// [`ProcessPage::next`]. Queries no actor, so it includes actors that hang.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamActivity, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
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
        let streams = page.into_iter().map(|(name, slot)| self.process_of(name, slot));
        ProcessPage { streams: streams.collect(), next }
    }

    fn process_of(&self, name: StreamName, slot: SlotSnapshot) -> StreamProcess {
        let mut process = StreamProcess::of(name, slot);
        process.followers += self.system.subscriptions.watches().of(&process.name);
        process
    }

    /// Returns the number of live readers of this stream alone; zero if it has no actor.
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
    /// let keeper = Streamkeeper::builder().memory().start().await?;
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
    /// let keeper = streamkeeper::Streamkeeper::builder().memory().start().await?;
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
