//! The file `HISTORY`: the identity of a log, and how far each process has written it.
//!
//! Compaction drops the salts and the lengths of journal segments. Without this file, a log could
//! then not be distinguished from an old snapshot of it, or from another log.

use std::io::{self, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::journal::{self, JournalPosition};
use crate::env::Env;

/// The name of the file.
pub(crate) const HISTORY: &str = "HISTORY";
/// The name of the file while it is written.
pub(crate) const NEW_HISTORY: &str = "HISTORY.tmp";
/// Number of runs that are remembered.
const MAX_RUNS: usize = 1000;
/// No version writes a longer file.
const MAX_BYTES: usize = 128 * MAX_RUNS;

/// The identity of a log, and its *runs*: one for each time that it was opened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct History {
    /// A random number, which all copies of the log share.
    pub log: u64,
    /// The run of the last erasure, which is part of all entity tags.
    #[serde(rename = "restore")]
    pub erased_in: Option<u64>,
    /// Whether this is a backup that was never opened.
    #[serde(default)]
    pub(crate) is_backup: bool,
    runs: Vec<Run>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    id: u64,
    /// Segment and offset at which the next run found the end of the journal.
    end: Option<(u64, u64)>,
}

impl History {
    /// The run that stands for all runs of versions that wrote no history.
    pub const EARLIER_RUNS: u64 = 0;

    /// The history of a copy that ends in a run: at a position, or where its journal ends. Opening
    /// removes a record that the position cuts off.
    #[must_use]
    pub fn new(log: u64, erased_in: Option<u64>, run: u64, end: Option<JournalPosition>) -> Self {
        let end = end.map(|end| (end.segment, end.offset));
        Self { log, erased_in, is_backup: false, runs: vec![Run { id: run, end }] }
    }

    /// The history of a log that had none.
    pub(crate) fn first(env: &dyn Env) -> Self {
        Self::new(env.draw(), None, Self::EARLIER_RUNS, None)
    }

    /// The history of a backup of another storage, which has the identity `log`.
    #[doc(hidden)]
    #[must_use]
    pub fn of_snapshot(log: u64, env: &dyn Env) -> Self {
        Self { is_backup: true, ..Self::new(log, None, env.draw(), None) }
    }

    /// Reads the history for a start, after which the log is no longer a backup.
    pub(crate) fn for_start(env: &dyn Env, dir: &Path) -> io::Result<Self> {
        let history = Self::read(env, dir)?.unwrap_or_else(|| Self::first(env));
        Ok(Self { is_backup: false, ..history })
    }

    /// The id of the last run.
    #[must_use]
    pub fn run(&self) -> u64 {
        self.runs.last().map_or(Self::EARLIER_RUNS, |run| run.id)
    }

    /// Whether the log has everything that a run had at a position of the journal. The last run is
    /// taken to have any position.
    #[must_use]
    pub fn contains(&self, run: u64, position: JournalPosition) -> bool {
        let reaches = |end| (position.segment, position.offset) <= end;
        self.runs.iter().any(|known| known.id == run && known.end.is_none_or(reaches))
    }

    /// Ends the last run where the journal ends, and begins the next one.
    pub(crate) fn begin_run(&mut self, id: u64, end: JournalPosition) {
        if let Some(last) = self.runs.last_mut() {
            last.end.get_or_insert((end.segment, end.offset));
        }
        self.runs.push(Run { id, end: None });
        self.runs.drain(..self.runs.len().saturating_sub(MAX_RUNS));
    }

    /// Reads the history of a directory. A damaged file counts as none.
    pub(crate) fn read(env: &dyn Env, dir: &Path) -> io::Result<Option<Self>> {
        match env.open_to_read(&dir.join(HISTORY)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            file => Ok(serde_json::from_slice(&file?.read(0, MAX_BYTES)?).ok()),
        }
    }

    /// Replaces the history of a directory, durably.
    ///
    /// # Errors
    ///
    /// The disk fails. The directory then has the old history or the new one.
    pub fn write(&self, env: &dyn Env, dir: &Path) -> io::Result<()> {
        let temporary = dir.join(NEW_HISTORY);
        // If it exists and stays, creating it fails.
        drop(env.remove(&temporary));
        let file = env.create(&temporary)?;
        journal::write_all(&*file, &serde_json::to_vec(self)?, 0)?;
        file.sync()?;
        env.rename(&temporary, &dir.join(HISTORY))?;
        env.sync_dir(dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::RealEnv;

    #[test]
    fn a_run_is_contained_as_far_as_the_next_one_found_it() {
        let at = JournalPosition::new;
        let mut history = History::new(7, None, 1, None);
        history.begin_run(2, at(3, 200));
        assert!(history.contains(1, at(3, 200)) && history.contains(1, at(2, 900)));
        assert!(!history.contains(1, at(3, 201)) && !history.contains(1, at(4, 64)));
        assert!(history.contains(2, at(9, 64)) && !history.contains(3, at(0, 0)));
    }

    #[test]
    fn the_longest_history_is_read_as_it_was_written() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(History::read(&RealEnv, dir.path()).unwrap(), None);
        let mut history = History::new(u64::MAX, Some(u64::MAX), 1, None);
        for _ in 0..=MAX_RUNS {
            history.begin_run(u64::MAX, JournalPosition::new(u64::MAX, u64::MAX));
        }
        assert_eq!(history.runs.len(), MAX_RUNS);
        history.write(&RealEnv, dir.path()).unwrap();
        assert_eq!(History::read(&RealEnv, dir.path()).unwrap(), Some(history));
        std::fs::write(dir.path().join(HISTORY), "{").unwrap();
        assert_eq!(History::read(&RealEnv, dir.path()).unwrap(), None);
    }
}
