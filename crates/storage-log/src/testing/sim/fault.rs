//! Injected faults: calls that fail, either selected by a test or at random.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::rng::Rng;

/// A call to the disk, as identified by faults and traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Syscall {
    /// `Env::create_dir_all`. Counts as mutating if the directory does not exist.
    CreateDir,
    /// `Env::create`.
    Create,
    /// `Env::open`.
    Open,
    /// `Env::list`.
    List,
    /// `Env::rename`. Its path is the old name, a line feed, and the new name.
    Rename,
    /// `Env::remove`.
    Remove,
    /// `Env::sync_dir`.
    SyncDir,
    /// `Env::lock`. Counts as mutating if the file does not exist.
    Lock,
    /// `File::read_at`.
    Read,
    /// `File::write_at`.
    Write,
    /// `File::sync`.
    Sync,
    /// `File::set_len`.
    SetLen,
}

/// The error of a failing call.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    Kind(ErrorKind),
    /// An error code of the operating system.
    Code(i32),
}

impl Fault {
    fn error(self) -> io::Error {
        match self {
            Self::Kind(ErrorKind::Other) => io::Error::other("simulated input/output error"),
            Self::Kind(kind) => kind.into(),
            Self::Code(code) => io::Error::from_raw_os_error(code),
        }
    }
}

/// A call selected to fail.
#[derive(Debug)]
struct Script {
    call: Syscall,
    /// A part of the path.
    needle: String,
    /// The number of matching calls until then: 1 is the next one.
    nth: u64,
    fault: Fault,
}

/// All pending faults.
#[derive(Debug, Default)]
pub(super) struct Faults {
    scripts: Vec<Script>,
    /// One of this number of calls fails at random.
    rates: BTreeMap<Syscall, u64>,
    /// One of this number of writes is short; 0 means none.
    short_writes: u64,
}

impl Faults {
    pub(super) fn script(&mut self, call: Syscall, needle: &str, nth: u64, fault: Fault) {
        self.scripts.push(Script { call, needle: needle.to_owned(), nth: nth.max(1), fault });
    }

    pub(super) fn set_rate(&mut self, call: Syscall, one_in: u64) {
        if one_in == 0 {
            self.rates.remove(&call);
        } else {
            self.rates.insert(call, one_in);
        }
    }

    pub(super) fn set_short_writes(&mut self, one_in: u64) {
        self.short_writes = one_in;
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The error of this call, if it is to fail.
    pub(super) fn next(&mut self, call: Syscall, path: &Path, rng: &mut Rng) -> Option<io::Error> {
        let mut fault = None;
        if !self.scripts.is_empty() {
            let path = path.to_string_lossy();
            self.scripts.retain_mut(|script| {
                if script.call != call || !path.contains(&script.needle) {
                    return true;
                }
                script.nth -= 1;
                if script.nth == 0 {
                    fault.get_or_insert(script.fault);
                }
                script.nth > 0
            });
        }
        if let Some(&one_in) = self.rates.get(&call)
            && rng.below(one_in) == 0
        {
            fault.get_or_insert(Fault::Kind(ErrorKind::Other));
        }
        fault.map(Fault::error)
    }

    /// Number of bytes that a write of `length` bytes writes: at least one.
    pub(super) fn shorten(&self, length: usize, rng: &mut Rng) -> usize {
        if self.short_writes == 0 || length < 2 || rng.below(self.short_writes) != 0 {
            length
        } else {
            1 + rng.up_to(length - 2)
        }
    }
}
