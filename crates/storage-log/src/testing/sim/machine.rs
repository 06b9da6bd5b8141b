//! The machine around the disk. It counts calls, injects faults and loses power.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::disk::{Disk, FileId};
use super::fault::{Faults, Syscall};
use super::rng::Rng;

/// Number of calls shown in a dump.
const RECENT: usize = 24;

/// Identifies a process. A crash or a restart ends it, and the next one starts.
pub(super) type Process = u64;

/// The shared state of a `SimEnv`.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) disk: Disk,
    /// The size that the disk reports, if it is not its capacity.
    pub(super) size: Option<u64>,
    pub(super) faults: Faults,
    pub(super) other: OtherProcess,
    pub(super) rng: Rng,
    pub(super) paused: Duration,
    pub(super) process: Process,
    /// Mutating calls so far.
    pub(super) syscalls: u64,
    pub(super) bytes_read: u64,
    /// Number of mutating calls until the power fails; 0 means never.
    pub(super) crash_in: u64,
    /// Whether the power is off.
    pub(super) down: bool,
    pub(super) recent: VecDeque<(u64, Syscall, PathBuf)>,
}

/// Another process that takes free space, and keeps it.
#[derive(Debug, Default)]
pub(super) struct OtherProcess {
    /// Number of bytes that it still wants.
    pub(super) wanted: u64,
    /// It runs before one of this many calls.
    pub(super) one_in: u64,
}

/// The outcome of a call.
enum CallOutcome {
    Succeeds,
    Fails(io::Error),
    LosesPower,
}

impl Machine {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            disk: Disk::default(),
            size: None,
            faults: Faults::default(),
            other: OtherProcess::default(),
            rng: Rng::new(seed),
            paused: Duration::ZERO,
            process: 0,
            syscalls: 0,
            bytes_read: 0,
            crash_in: 0,
            down: false,
            recent: VecDeque::new(),
        }
    }

    /// Simulates a power loss and the following boot.
    pub(super) fn crash(&mut self) {
        self.disk.crash(&mut self.rng);
        self.boot();
    }

    /// Ends only the process. The cache survives.
    pub(super) fn restart(&mut self) {
        self.disk.end_process();
        self.boot();
    }

    fn boot(&mut self) {
        self.process += 1;
        self.down = false;
        self.crash_in = 0;
    }

    /// Fails if the power is off, or the calling process has ended.
    pub(super) fn must_live(&self, process: Option<Process>) -> io::Result<()> {
        if self.down {
            Err(power_loss())
        } else if process.is_some_and(|process| process != self.process) {
            Err(io::Error::other("simulated end of the process"))
        } else {
            Ok(())
        }
    }

    fn run_other_process(&mut self) {
        let Some(capacity) = self.disk.capacity else { return };
        if self.other.wanted > 0 && self.rng.below(self.other.one_in) == 0 {
            let taken = capacity.saturating_sub(self.disk.used()).min(self.other.wanted);
            self.other.wanted -= taken;
            self.disk.capacity = Some(capacity - taken);
        }
    }

    fn next_outcome(
        &mut self,
        process: Option<Process>,
        call: Syscall,
        path: &Path,
        mutates: bool,
    ) -> io::Result<CallOutcome> {
        self.must_live(process)?;
        self.run_other_process();
        if mutates {
            self.syscalls += 1;
            if self.recent.len() == RECENT {
                self.recent.pop_front();
            }
            self.recent.push_back((self.syscalls, call, path.to_path_buf()));
            if self.crash_in > 0 {
                self.crash_in -= 1;
                if self.crash_in == 0 {
                    self.down = true;
                    return Ok(CallOutcome::LosesPower);
                }
            }
        }
        Ok(self
            .faults
            .next(call, path, &mut self.rng)
            .map_or(CallOutcome::Succeeds, CallOutcome::Fails))
    }

    /// Runs a call that changes nothing.
    pub(super) fn inspect<T>(
        &mut self,
        process: Option<Process>,
        call: Syscall,
        path: &Path,
        inspect: impl FnOnce(&Disk) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.next_outcome(process, call, path, false)? {
            CallOutcome::Fails(error) => Err(error),
            CallOutcome::Succeeds | CallOutcome::LosesPower => inspect(&self.disk),
        }
    }

    /// Runs an atomic call. A failed call does nothing, except `SyncDir`, whose effect is unknown.
    pub(super) fn change<T>(
        &mut self,
        process: Option<Process>,
        call: Syscall,
        path: &Path,
        change: impl FnOnce(&mut Disk) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.next_outcome(process, call, path, true)? {
            CallOutcome::Succeeds => change(&mut self.disk),
            CallOutcome::Fails(error) => {
                if call == Syscall::SyncDir && self.rng.coin() {
                    change(&mut self.disk).ok();
                }
                Err(error)
            }
            CallOutcome::LosesPower => {
                // The caller does not learn whether the call would have succeeded.
                if self.rng.coin() {
                    change(&mut self.disk).ok();
                }
                Err(power_loss())
            }
        }
    }

    /// Writes to a file. A failed write writes a prefix of the bytes.
    pub(super) fn write(
        &mut self,
        process: Option<Process>,
        id: FileId,
        bytes: &[u8],
        offset: u64,
    ) -> io::Result<usize> {
        let error = match self.next_outcome(process, Syscall::Write, &self.disk.label(id), true)? {
            CallOutcome::Succeeds => {
                let length = self.faults.shorten(bytes.len(), &mut self.rng);
                self.disk.write(id, &bytes[..length], offset)?;
                return Ok(length);
            }
            CallOutcome::Fails(error) => error,
            CallOutcome::LosesPower => power_loss(),
        };
        let length = self.rng.up_to(bytes.len());
        // The fault comes first, so it is not reported whether that prefix fits.
        self.disk.write(id, &bytes[..length], offset).ok();
        Err(error)
    }

    /// Syncs a file. If a power loss interrupts it, the sync is either complete, or has no effect
    /// beyond that of the power loss.
    pub(super) fn sync(&mut self, process: Option<Process>, id: FileId) -> io::Result<()> {
        let outcome = self.next_outcome(process, Syscall::Sync, &self.disk.label(id), true)?;
        let content = self.disk.content_mut(id)?;
        match outcome {
            CallOutcome::Succeeds => {
                content.sync();
                Ok(())
            }
            CallOutcome::Fails(error) => {
                content.fail_sync(&mut self.rng);
                Err(error)
            }
            CallOutcome::LosesPower => {
                if self.rng.coin() {
                    content.sync();
                }
                Err(power_loss())
            }
        }
    }
}

fn power_loss() -> io::Error {
    io::Error::other("simulated power loss")
}
