//! The state of a run: the disk, the engine, the model, and the current faults.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;

use streamkeeper_storage::{Commit, Entry, Range, StorageError};

use super::busy::{Meanwhile, Work};
use super::chance::Chance;
use super::check::Tolerance;
use super::model::Model;
use super::stats::Stats;
use crate::engine::{Engine, LogOptions, Submission};
use crate::testing::SimEnv;
use crate::testing::sim::Syscall;

/// The directory of the log.
pub(super) const DIR: &str = "/data";

/// The state of a run.
pub(super) struct LogSimulation {
    pub(super) env: SimEnv,
    pub(super) engine: Option<Arc<Engine>>,
    /// Concurrent work while the log compacts or merges.
    pub(super) meanwhile: Arc<Meanwhile>,
    pub(super) model: Model,
    /// Commits with an unknown outcome: the log may contain any prefix of them.
    pub(super) unacked: Vec<Entry>,
    pub(super) options: LogOptions,
    pub(super) chance: Chance,
    pub(super) stats: Stats,
    /// A fault is injected into the current operation.
    pub(super) fault: bool,
    /// A fault was injected since the log was opened.
    pub(super) faulted: bool,
    /// Disk space is limited.
    pub(super) tight: bool,
    /// A bit on the disk is flipped.
    pub(super) rotten: bool,
    pub(super) short_writes: u64,
    /// The operations so far, if they are to be printed.
    pub(super) trace: Option<Vec<String>>,
}

impl LogSimulation {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            env: SimEnv::new(seed),
            engine: None,
            meanwhile: Arc::default(),
            model: Model::default(),
            unacked: Vec::new(),
            options: LogOptions {
                segment_bytes: 4096,
                merge_width: 2,
                max_filed_bytes: 1 << 20,
                max_awake_streams: 3,
                prepared_bytes: 64 << 10,
                has_reserve: false,
                ..LogOptions::default()
            },
            chance: Chance::new(seed ^ 0xdead_beef),
            stats: Stats { runs: 1, ..Stats::default() },
            fault: false,
            faulted: false,
            tight: false,
            rotten: false,
            short_writes: 0,
            trace: None,
        }
    }

    pub(super) fn note(&mut self, what: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("call {}: {}", self.env.syscalls(), what()));
        }
    }

    /// Whether the log is open and the power is on.
    pub(super) fn is_up(&self) -> bool {
        self.engine.is_some() && !self.env.is_down()
    }

    /// Whether an operation may fail now.
    pub(super) fn may_fail(&self) -> bool {
        self.fault || self.tight || self.rotten || self.env.is_down()
    }

    /// Submits a batch of commits and compares the outcomes with the model.
    pub(super) fn commit(&mut self, entries: Vec<Entry>) {
        self.note(|| entries.iter().map(describe).collect::<Vec<_>>().join("; "));
        let Some(engine) = self.engine.as_ref().filter(|_| !self.env.is_down()) else { return };
        let poisoned = engine.health().is_err();
        let (mut submissions, commits) = submissions(&entries);
        engine.commit(&mut submissions, || ());
        self.judge(entries, commits, poisoned);
    }

    /// Compacts or merges, with concurrent reads and then commits.
    pub(super) fn commit_meanwhile(
        &mut self,
        ranges: Vec<Range>,
        entries: Vec<Entry>,
        operate: impl FnOnce(&mut Self),
    ) {
        let Some(engine) = self.engine.clone().filter(|_| !self.env.is_down()) else { return };
        let at = self.chance.below(12);
        self.note(|| entries.iter().map(describe).collect::<Vec<_>>().join("; "));
        self.note(|| format!("  meanwhile, at {at}:"));
        let poisoned = engine.health().is_err();
        let (submissions, commits) = submissions(&entries);
        self.meanwhile.plan(Work { engine, at, ranges, submissions });
        operate(self);
        let Some(reads) = self.meanwhile.finish() else { return };
        self.stats.meanwhile += 1;
        for (range, read) in reads {
            self.check_page(range, read, Tolerance::None);
        }
        self.judge(entries, commits, poisoned);
    }

    /// Compares the outcomes of a batch with the model.
    fn judge(&mut self, entries: Vec<Entry>, commits: Vec<Commit>, poisoned: bool) {
        let outcome = |commit: Commit| commit.try_outcome().expect("a commit has an outcome");
        let outcomes: Vec<_> = commits.into_iter().map(outcome).collect();
        if self.options.has_reserve && outcomes.contains(&Err(StorageError::Full)) {
            self.judge_full(entries, outcomes);
            return self.check_health();
        }
        let mut ahead = self.model.states.clone();
        let mut fate = None;
        let mut valid = Vec::new();
        for (entry, outcome) in entries.into_iter().zip(outcomes) {
            let expected = ahead.apply(&entry);
            if poisoned {
                // The commit was never started, so it must not exist. That is checked when the log
                // is opened.
                assert_matches!(outcome, Err(StorageError::NotReady(_)));
                self.stats.not_begun += 1;
                continue;
            }
            match expected {
                Err(error) => {
                    self.stats.refused += 1;
                    assert_eq!(outcome, Err(error), "of {}", describe(&entry));
                }
                Ok(()) => {
                    let fate = fate.get_or_insert_with(|| outcome.clone());
                    assert_eq!(outcome, *fate, "a batch is done as one: {}", describe(&entry));
                    valid.push(entry);
                }
            }
        }
        self.stats.commits += 1;
        self.settle(fate, valid);
        self.check_health();
    }

    /// Handles a full disk: commits that free space must succeed, and those that depend on refused
    /// data must be refused.
    fn judge_full(&mut self, entries: Vec<Entry>, outcomes: Vec<Result<(), StorageError>>) {
        self.note(|| "  full".into());
        self.stats.full_commits += 1;
        self.stats.commits += 1;
        let expected = self.tight || self.fault || self.faulted || self.env.is_down();
        assert!(expected, "full, although there is space");
        let mut uncertain = Vec::new();
        for (entry, outcome) in entries.into_iter().zip(outcomes) {
            match outcome {
                Ok(()) => {
                    assert!(entry.frees_space(), "full, and yet: {}", describe(&entry));
                    self.stats.freed_when_full += 1;
                    self.model.adopt(&entry);
                }
                Err(StorageError::Full) => {}
                Err(StorageError::Conflict | StorageError::NotFound) => self.stats.refused += 1,
                Err(StorageError::Unavailable(_)) => uncertain.push(entry),
                Err(StorageError::NotReady(_)) if self.fault || self.env.is_down() => {}
                Err(error) => panic!("{}: {error}", describe(&entry)),
            }
        }
        if !uncertain.is_empty() {
            assert!(self.fault || self.env.is_down(), "a commit fails");
            self.unacked = uncertain;
        }
    }

    /// Records the outcome of the valid commits of a batch.
    fn settle(&mut self, fate: Option<Result<(), StorageError>>, valid: Vec<Entry>) {
        match fate {
            None => {}
            Some(Ok(())) => {
                self.stats.acknowledged += valid.len() as u64;
                valid.iter().for_each(|entry| self.model.adopt(entry));
            }
            Some(Err(StorageError::Full)) => {
                self.note(|| "  full".into());
                self.stats.full_commits += 1;
                assert!(self.tight, "full, although there is space");
            }
            Some(Err(StorageError::Unavailable(error))) => {
                self.note(|| format!("  unavailable: {error}"));
                assert!(self.fault || self.env.is_down(), "a commit fails: {error}");
                assert!(self.health().is_err(), "a failed write poisons the log: {error}");
                assert!(self.unacked.is_empty(), "a poisoned log has written");
                self.unacked = valid;
            }
            Some(Err(StorageError::NotReady(error))) => {
                self.note(|| format!("  not begun: {error}"));
                assert!(self.fault || self.env.is_down(), "a commit is not begun: {error}");
                self.stats.not_begun += 1;
            }
            Some(Err(error)) => panic!("a valid commit is refused: {error}"),
        }
    }

    pub(super) fn seal(&mut self) {
        self.note(|| "seal".into());
        let Some(engine) = self.engine.as_ref().filter(|_| !self.env.is_down()) else { return };
        if engine.health().is_ok() {
            let sealed = engine.seal().is_some();
            assert!(sealed || self.may_fail(), "a segment is not sealed");
            self.stats.seals += u64::from(sealed);
        }
        self.check_health();
    }

    /// Compacts the oldest sealed segments. Returns whether any were compacted.
    pub(super) fn compact(&mut self) -> bool {
        self.note(|| "file".into());
        let Some(engine) = self.engine.as_ref().filter(|_| !self.env.is_down()) else {
            return false;
        };
        let waiting = engine.sealed();
        let compacted = engine.compact_oldest();
        // More segments may have been sealed in the meantime.
        let left = engine.sealed();
        match &compacted {
            Ok(compacted) => {
                let gone = waiting.iter().filter(|number| !left.contains(number)).count();
                assert_eq!(*compacted, !waiting.is_empty(), "of {waiting:?} some are compacted");
                assert_eq!(*compacted, gone > 0, "of {waiting:?} {left:?} are left");
                self.stats.grouped += u64::from(gone > 1);
                self.stats.compactions += u64::from(*compacted);
                self.stats.spares += u64::from(engine.spare_bytes() > 0);
            }
            Err(error) => self.failed("compaction", &error.clone()),
        }
        self.check_health();
        compacted.is_ok_and(|compacted| compacted)
    }

    /// Merges the next candidates. Returns whether there were any and the merge succeeded.
    pub(super) fn merge(&mut self) -> bool {
        let Some(engine) = self.engine.as_ref().filter(|_| !self.env.is_down()) else {
            return false;
        };
        let Some(covers) = engine.merge_candidates() else { return false };
        let merged = engine.merge(&covers);
        self.note(|| format!("merge {covers:?}"));
        match &merged {
            Ok(()) => self.stats.merges += 1,
            Err(error) => self.failed("merging", error),
        }
        self.check_health();
        merged.is_ok()
    }

    /// Takes a step of the last resort for a full disk, whether the disk is full or not.
    pub(super) fn reclaim_without_space(&mut self) {
        let Some(engine) = self.engine.as_ref().filter(|_| !self.env.is_down()) else { return };
        let has_freed = engine.reclaim_in_place();
        self.note(|| format!("reclaim without space: {has_freed:?}"));
        match &has_freed {
            Ok(has_freed) => self.stats.last_resorts += u64::from(*has_freed),
            Err(error) => self.failed("reclaiming", error),
        }
        self.check_health();
    }

    /// Compacts and merges until nothing is left to do.
    pub(super) fn tidy(&mut self) {
        let mut steps = 0;
        while self.compact() || self.merge() {
            steps += 1;
            assert!(steps < 1000, "compaction and merging come to an end");
        }
    }

    fn failed(&mut self, what: &str, error: &StorageError) {
        self.note(|| format!("  {what} fails: {error}"));
        assert!(self.may_fail(), "{what} fails: {error}");
        self.stats.failed_steps += 1;
        if *error == StorageError::Full {
            self.stats.full_steps += 1;
            assert!(self.tight, "{what}: full, although there is space");
        }
    }

    /// Makes the `nth` call of a kind fail while an operation runs.
    pub(super) fn with_fault(&mut self, call: Syscall, nth: u64, operate: impl FnOnce(&mut Self)) {
        self.note(|| format!("fault: {call:?} {nth}"));
        self.env.fail(call, nth);
        (self.fault, self.faulted) = (true, true);
        self.stats.faults += 1;
        operate(self);
        self.env.clear_faults();
        self.env.set_short_writes(self.short_writes);
        self.fault = false;
    }

    /// Limits the free disk space to `bytes`; `None` removes the limit.
    pub(super) fn space(&mut self, bytes: Option<u64>) {
        self.note(|| format!("space: {bytes:?}"));
        self.env.set_capacity(bytes.map(|bytes| self.env.used() + bytes));
        self.tight = bytes.is_some();
    }

    pub(super) fn health(&self) -> Result<(), StorageError> {
        self.engine.as_ref().map_or(Ok(()), |engine| engine.health())
    }

    /// Whether data would be accepted now.
    pub(super) fn health_of_writes(&self) -> Result<(), StorageError> {
        self.engine.as_ref().map_or(Ok(()), |engine| engine.problems().writable())
    }

    /// Submits a commit without adding it to the model, and returns its outcome.
    pub(super) fn outcome(&self, entry: Entry) -> Result<(), StorageError> {
        let (mut submissions, commits) = submissions(&[entry]);
        self.engine.as_ref().expect("it is open").commit(&mut submissions, || ());
        let commit = commits.into_iter().next().and_then(|commit| commit.try_outcome().ok());
        commit.expect("a commit has an outcome")
    }

    fn check_health(&mut self) {
        if let Err(error) = self.health() {
            assert!(self.faulted || self.env.is_down(), "poisoned without a fault: {error}");
            self.stats.poisoned += u64::from(!self.env.is_down());
        }
    }
}

pub(super) fn dir() -> &'static Path {
    Path::new(DIR)
}

pub(super) fn submissions(entries: &[Entry]) -> (Vec<Submission>, Vec<Commit>) {
    let submit = |entry: &Entry| {
        let (completer, commit) = Commit::pending();
        (Submission { entry: entry.clone(), completer, stream: None }, commit)
    };
    entries.iter().map(submit).unzip()
}

/// Describes a commit briefly.
pub(super) fn describe(entry: &Entry) -> String {
    let kind = format!("{:?}", entry.record);
    let kind = kind.split([' ', '{']).next().unwrap_or_default();
    let size = entry.record.batch().map_or(0, |batch| batch.size());
    let id = entry.id.to_string();
    format!("{kind} {} {} follows {} bytes {size}", entry.name, &id[..6], entry.follows)
}
