//! The accepted commits that are not durable yet, in order, by stream.

use std::collections::{HashMap, VecDeque};

use streamkeeper_protocol::StreamName;
use streamkeeper_storage::{Commit, Completer, Entry};
use tokio::sync::oneshot;

use super::Fault;

/// No queue is empty.
#[derive(Default)]
pub(super) struct PendingCommits(HashMap<StreamName, VecDeque<PendingCommit>>);

/// A commit with the loads that wait for it.
pub(super) struct PendingCommit {
    pub(super) entry: Entry,
    pub(super) fault: Fault,
    pub(super) completer: Completer,
    loads: Vec<oneshot::Sender<()>>,
}

impl PendingCommits {
    pub(super) fn len(&self, name: &StreamName) -> usize {
        self.0.get(name).map_or(0, VecDeque::len)
    }

    pub(super) fn names(&self) -> Vec<StreamName> {
        self.0.keys().cloned().collect()
    }

    pub(super) fn is_hanging(&self, name: &StreamName) -> bool {
        let last = self.0.get(name).and_then(VecDeque::back);
        last.is_some_and(|commit| commit.fault == Fault::Hang)
    }

    pub(super) fn hold(&mut self, entry: Entry, fault: Fault) -> Commit {
        let (completer, commit) = Commit::pending();
        let commits = self.0.entry(entry.name.clone()).or_default();
        commits.push_back(PendingCommit { entry, fault, completer, loads: Vec::new() });
        commit
    }

    /// Removes the oldest commit of a stream.
    pub(super) fn take(&mut self, name: &StreamName) -> Option<PendingCommit> {
        let commits = self.0.get_mut(name)?;
        let commit = commits.pop_front();
        if commits.is_empty() {
            self.0.remove(name);
        }
        commit
    }

    /// Removes all commits of a stream.
    pub(super) fn take_all(&mut self, name: &StreamName) -> VecDeque<PendingCommit> {
        self.0.remove(name).unwrap_or_default()
    }

    /// Returns a receiver that resolves, with an error, once all currently held commits are done.
    /// `None` if there are none.
    pub(super) fn barrier(&mut self, name: &StreamName) -> Option<oneshot::Receiver<()>> {
        let last = self.0.get_mut(name)?.back_mut()?;
        let (sender, barrier) = oneshot::channel();
        last.loads.push(sender);
        Some(barrier)
    }
}
