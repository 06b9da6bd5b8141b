//! The rule for erased and deleted data: once its removal is acknowledged, no response begins to
//! send it.
//!
//! A read may wait for seconds: for memory, for the storage, or for its own search. So a response
//! takes a [`Stamp`] before it reads, and checks it after its last wait. If the stream was deleted
//! meanwhile, the response fails. If messages were erased, it reads again.
//!
//! The check covers whatever the read has passed through, provided that a new read finds no old
//! copy. These places keep messages in memory:
//!
//! | place | why a new read finds no erased message there |
//! |---|---|
//! | the tail cache | only a published view has one, and an erasure first empties it |
//! | shared reads, and their encodings | their key contains the storage's revision |
//! | the HTTP crate's pages, tables and compressed blocks | likewise |
//! | the log's blocks, and the archive's pieces | their key is a file, and an erasure replaces files |
//! | JetStream's groups, on each node | an erasure waits until all nodes have dropped them |
//!
//! What a response has passed to its connection counts as sent. That includes the events that one
//! node of a cluster forwards for another, and the later pieces of a page.

use streamkeeper_protocol::{ReadFrom, StreamName};

use super::follower::same_incarnation;
use crate::stream::Live;
use crate::{Page, ReadError, Streamkeeper};

/// A view, and the number of erasures before its messages were read.
#[derive(Debug)]
pub struct Stamp {
    live: Live,
    erasures: u32,
}

impl Streamkeeper {
    pub(super) fn stamp(&self, live: &Live) -> Stamp {
        Stamp { live: live.clone(), erasures: self.erasures(live) }
    }

    /// See [`ServerExt::is_current`](crate::server::ServerExt::is_current).
    pub(crate) async fn is_current(
        &self,
        name: &StreamName,
        stamp: &Stamp,
    ) -> Result<bool, ReadError> {
        self.is_unchanged(name, &stamp.live, stamp.erasures).await
    }

    /// Like [`reader_page`](Self::reader_page), for a page that a response has not begun to send.
    /// An embedding program has no responses, and receives the page of its view.
    pub(super) async fn current_page(
        &self,
        name: &StreamName,
        live: &Live,
        from: ReadFrom,
        mut max_bytes: u64,
    ) -> Result<Page, ReadError> {
        if self.is_within_epochs {
            let start = live.start(from)?;
            max_bytes = max_bytes.min(live.epochs.end_after(start) - start);
        }
        loop {
            let erasures = self.erasures(live);
            let page = self.reader_page(live, from, max_bytes).await?;
            // Checked without a wait if possible, so that the future need not hold the page.
            let is_certain = live.is_published() && self.erasures(live) == erasures;
            if is_certain || page.chunks.is_empty() || self.account.is_none() {
                return Ok(page);
            }
            let page = Box::new(page);
            if Box::pin(self.is_unchanged(name, live, erasures)).await? {
                return Ok(*page);
            }
        }
    }

    async fn is_unchanged(
        &self,
        name: &StreamName,
        live: &Live,
        erasures: u32,
    ) -> Result<bool, ReadError> {
        // Its actor may only have ended. The storage cannot tell: it keeps a deleted stream for forks.
        if !live.is_published() {
            let (_, latest) = Box::pin(self.find_live(name)).await?;
            same_incarnation(&latest, live.id)?;
        }
        Ok(self.erasures(live) == erasures)
    }

    /// The erasures in a stream and in its ancestors.
    pub(super) fn erasures(&self, live: &Live) -> u32 {
        let counts = &self.system.runtime.erasure_counts;
        let ancestors = live.lineage.as_deref().unwrap_or_default().iter();
        let inherited = ancestors.map(|ancestor| counts.of_ancestor(ancestor.id));
        inherited.fold(counts.of(live.id), u32::wrapping_add)
    }
}
