//! The results of a check and a repair.

use std::fmt;
use std::path::PathBuf;

/// The action to take on damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Repair {
    /// Do nothing; no file is changed.
    #[default]
    Nothing,
    /// Keep all intact data. Streams that have lost data are marked and not served. Their forks are
    /// served if their inherited data is complete.
    Mark,
    /// Like [`Repair::Mark`], but serve such streams up to their first gap. Forks that have lost
    /// inherited data are served from the end of the gap. A stream stays marked if a fork inherits
    /// data after its gap.
    Truncate,
    /// Like [`Repair::Mark`], but drop such streams. If a stream has forks, its data is kept for
    /// them.
    Drop,
}

/// The findings of a check, and the repairs made.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckReport {
    /// Number of streams, including soft-deleted ones, but not the server's memos.
    pub streams: u64,
    /// Number of their messages, without trimmed ones.
    pub messages: u64,
    /// Size in bytes of the messages that readers or forks still need.
    pub message_bytes: u64,
    /// Number of journal segments.
    pub journal_segments: u64,
    /// Number of compacted segments.
    pub filed_segments: u64,
    /// Total size of all segments in bytes.
    pub file_bytes: u64,
    /// Bytes in compacted segments that no stream needs any more.
    pub garbage_bytes: u64,
    /// All problems found.
    pub findings: Vec<Finding>,
    /// Streams that are not served because they have lost data, until [`Repair::Truncate`] or
    /// [`Repair::Drop`].
    pub marked: Vec<String>,
    /// Unusual but harmless observations, such as traces of a crash.
    pub notes: Vec<String>,
    /// The repairs made; `None` if there were none.
    pub repaired: Option<Repaired>,
}

/// A problem found by a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Finding {
    /// The file, relative to the directory of the log.
    pub file: Option<PathBuf>,
    /// The offset in the file, in bytes.
    pub byte: Option<u64>,
    /// The name of the stream, or its id if the name is unknown.
    pub stream: Option<String>,
    /// A description of the problem.
    pub what: String,
}

/// The changes made by a repair.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Repaired {
    /// Unchanged copies of the damaged files, relative to the directory of the log.
    pub quarantined: Vec<PathBuf>,
    /// The files that replace them.
    pub written: Vec<PathBuf>,
    /// Streams that are not served (`storage_corrupt`), each with its loss.
    pub marked: Vec<String>,
    /// Streams that are served without the lost data: up to the first gap, or from the end of the
    /// gap in their inherited data.
    pub truncated: Vec<String>,
    /// Dropped streams, each with its loss.
    pub dropped: Vec<String>,
}

impl Repaired {
    /// Adds the changes of another repair.
    pub(crate) fn extend(&mut self, other: Self) {
        let Self { quarantined, written, marked, truncated, dropped } = other;
        add(&mut self.quarantined, quarantined);
        add(&mut self.written, written);
        add(&mut self.marked, marked);
        add(&mut self.truncated, truncated);
        add(&mut self.dropped, dropped);
    }
}

fn add<T: PartialEq>(all: &mut Vec<T>, more: Vec<T>) {
    for one in more {
        if !all.contains(&one) {
            all.push(one);
        }
    }
}

impl CheckReport {
    /// Whether the check found no problems.
    pub fn is_clean(&self) -> bool {
        self.findings.is_empty()
    }
}

impl Finding {
    pub(crate) fn of_file(file: PathBuf, byte: u64, what: impl Into<String>) -> Self {
        Self { file: Some(file), byte: Some(byte), stream: None, what: what.into() }
    }

    pub(crate) fn of(what: impl Into<String>) -> Self {
        Self { what: what.into(), ..Self::default() }
    }

    pub(crate) fn of_stream(stream: String, what: impl Into<String>) -> Self {
        Self { stream: Some(stream), what: what.into(), ..Self::default() }
    }

    pub(crate) fn with_stream(mut self, stream: Option<String>) -> Self {
        self.stream = stream;
        self
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(file) = &self.file {
            write!(f, "{}", file.display())?;
            if let Some(byte) = self.byte {
                write!(f, ", byte {byte}")?;
            }
            f.write_str(": ")?;
        }
        if let Some(stream) = &self.stream {
            write!(f, "stream `{stream}`: ")?;
        }
        f.write_str(&self.what)
    }
}
