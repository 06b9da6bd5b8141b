//! Export of a log, or of the streams with a name prefix, as lines of JSON (UTF-8, each line ended
//! by a line feed).
//!
//! ```text
//! {"format":"streamkeeper-export","version":4,"streams":2,"bytes":11}
//! {"stream":"chat/1","id":"0193...","content_type":"text/plain","ttl_seconds":60, ...}
//! {"position":0,"lengths":[5,6],"bytes":"aGVsbG8gd29ybGQ="}
//! {"stream":"chat/2", ...}
//! {"end":true,"streams":2,"crc32c":"8a9136aa"}
//! ```
//!
//! The first line contains the version of the format, the number of streams, and the number of
//! message bytes, both including the server's memos, because an import verifies them. The last line
//! repeats the number of streams and adds the CRC-32C (eight hexadecimal digits) of all bytes
//! before it, so that a truncated or changed file is detected. `FORMAT.md` lists the versions.
//!
//! The first key of a line determines its type. Streams are in ascending order of their ids. The
//! line of a stream contains
//!
//! | key | value |
//! |---|---|
//! | `stream` | its name |
//! | `id` | the id of its incarnation: 32 hexadecimal digits |
//! | `content_type` | as it was given |
//! | `ttl_seconds`, or `expires_at`, or neither | its expiry; `expires_at` in ms since 1970 |
//! | `max_age_seconds` or `max_age_millis` | the maximum age of its messages, if limited |
//! | `max_messages`, `max_bytes` | its other retention limits, if it has any |
//! | `size_limit` | its maximum size in bytes, if there is a limit |
//! | `folded` | `true` for a folded table |
//! | `created_at`, `touched_at`, `appended_at` | milliseconds since 1970 |
//! | `closed`, `soft_deleted` | true or false |
//! | `earliest`, `tail` | positions, in bytes from its beginning |
//! | `messages`, `dropped` | messages ever appended, and how many of them retention has dropped |
//! | `marks` | with a retention policy: list of `position`, `messages`, `at`, see below |
//! | `unmarked_since` | with a retention policy: time of the first append after the last mark |
//! | `version` | number of records folded into it |
//! | `producers` | list of `id`, `epoch`, `seq`, `last_seen`, `note`; least recently seen first |
//! | `last_seq` | the last `Stream-Seq`, in base64, if there was one |
//! | `origin` | for a fork: its source, see below |
//! | `forks` | list of `id`, `keeps`: its forks, and the position from which each may read |
//! | `restore_points` | the run points, which give its later offsets other epochs, if any |
//! | `damaged` | the reason why it is not served, if a repair has marked it |
//! | `gaps` | list of `from`, `until`: missing messages, only in a stream that is not served |
//! | `omitted` | list of `from`, `until`, `messages`: messages that no fork reads |
//!
//! In a stream with a retention policy, each mark gives the position after a message, the number of
//! messages before it, and the time when the last of them was appended. `origin` has the keys
//! `source`, `source_id`, `anchor`, `sub_offset`, `earliest` and `lineage` (list of `id`, `until`).
//!
//! The messages of the stream follow without any other gap, from `earliest` or the least `keeps`
//! (for a fork: from the end of its lineage, if that is later) to `tail`. Each line contains up to
//! 1 MiB of messages, but at least one message, and is filled as far as possible: `position` of the
//! first message, `lengths` of all, and `bytes` in base64. The messages are in stored form: those
//! of JSON streams end with a comma.
//!
//! The same streams always produce the same bytes, regardless of how they are stored, except
//! that messages are omitted only once compaction has dropped them.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use streamkeeper_protocol::stream::{Record, StreamId, StreamState};
use streamkeeper_storage::{CLOCK_MEMO, MEMOS_PREFIX, StorageError, Totals};

use crate::OpenError;
use crate::env::{Env, RealEnv};
use crate::tools::check::{Catalog, Depth, Stream, check_loaded, holes, intact, start};
use crate::tools::lines::{ExportWriter, Exported, Gap};

/// The streams to export. A text converts to the streams with that prefix, without other sources.
#[derive(Debug, Clone, Copy)]
pub struct ExportSelection<'a> {
    /// The beginning of their names.
    pub prefix: &'a str,
    /// Whether to include the streams without the prefix whose data a fork inherits. They are
    /// exported whole, with the messages that no exported fork can read.
    pub with_sources: bool,
}

impl<'a> From<&'a str> for ExportSelection<'a> {
    fn from(prefix: &'a str) -> Self {
        Self { prefix, with_sources: false }
    }
}

impl ExportSelection<'_> {
    /// Checks that an export may contain these sources, whose names lack the prefix.
    ///
    /// # Errors
    ///
    /// There are any, and [`with_sources`](Self::with_sources) is not set.
    pub fn allow_sources(&self, sources: &[String]) -> Result<(), ExportError> {
        match sources.first() {
            Some(first) if !self.with_sources => {
                Err(ExportError::OutsideSources { count: sources.len(), first: first.clone() })
            }
            _ => Ok(()),
        }
    }
}

/// The totals of an export, without the server's memos.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExportReport {
    /// Number of streams.
    pub streams: u64,
    /// Size of the messages in bytes.
    pub bytes: u64,
    /// Streams that lack the prefix, but contain data that an exported fork inherits.
    pub ancestors: Vec<String>,
}

/// A failed export. Any output written so far is incomplete.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The log cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The log is damaged.
    #[error(
        "the log is damaged ({count} findings, the first: {first}); see `streamkeeper log check`"
    )]
    Damaged {
        /// Number of findings.
        count: usize,
        /// The first finding.
        first: String,
    },
    /// Forks inherit data from streams that lack the prefix. Nothing was written.
    #[error(
        "a fork inherits from `{first}`, which lacks the prefix (such sources: {count}). The export \
         would contain all its messages, even those that the fork cannot read"
    )]
    OutsideSources {
        /// Number of those streams.
        count: usize,
        /// The name of the first one.
        first: String,
    },
    /// The messages of a stream cannot be read.
    #[error("stream `{stream}`: {error}; see `streamkeeper log check`")]
    Read {
        /// The name of the stream.
        stream: String,
        /// The error of the read.
        error: StorageError,
    },
    /// The lines cannot be written.
    #[error("cannot write: {0}")]
    Write(#[from] io::Error),
}

/// Exports the selected streams of a log. No server may have the log open; no file of it is changed.
/// Reports progress as the message bytes written and the total.
pub fn export<'a>(
    dir: &Path,
    selection: impl Into<ExportSelection<'a>>,
    output: &mut impl Write,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<ExportReport, ExportError> {
    export_in(Arc::new(RealEnv), dir, selection, output, progress)
}

/// Runs [`export`] on another file system.
pub fn export_in<'a>(
    env: Arc<dyn Env>,
    dir: &Path,
    selection: impl Into<ExportSelection<'a>>,
    output: &mut impl Write,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<ExportReport, ExportError> {
    let mut catalog = Catalog::load(env, dir, Depth::Shallow, &mut |_, _| {})?;
    let findings = check_loaded(&mut catalog);
    if let Some(first) = findings.first() {
        return Err(ExportError::Damaged { count: findings.len(), first: first.to_string() });
    }
    let selection = selection.into();
    let (chosen, ancestors) = choose(&catalog, selection.prefix);
    selection.allow_sources(&ancestors)?;
    let streams = || chosen.iter().filter_map(|id| catalog.stream(*id));
    let sizes =
        streams().filter_map(|stream| Some(size(&catalog, stream, stream.state().as_ref()?)));
    let bytes = sizes.sum();
    let mut writer = ExportWriter::new(output, chosen.len() as u64, bytes)?;
    let mut done = 0;
    let mut totals = Totals::default();
    for stream in streams() {
        let (Some(name), Some(stored)) = (&stream.name, &stream.state()) else { continue };
        let mut state = StreamState::clone(stored);
        let gaps = gaps(&catalog, stream, stored);
        if !omitted(stream, stored).is_empty() {
            trim_if_deleted(&mut state);
        }
        let damaged = stream.marked().map(str::to_owned);
        let omitted = omitted(stream, stored);
        writer.stream(&Exported { name: name.clone(), state, damaged, gaps, omitted })?;
        let done_before = done;
        let read = catalog.read(stream.ranges.iter(), (start(stored), stored.tail), |chunk| {
            done += chunk.batch.size();
            progress(done, bytes);
            writer.messages(&chunk).map_err(Stopped::Write)
        });
        read.map_err(|stopped| match stopped {
            Stopped::Read(error) => ExportError::Read { stream: name.to_string(), error },
            Stopped::Write(error) => ExportError::Write(error),
        })?;
        totals.add(name.as_str(), done - done_before);
    }
    writer.finish()?;
    Ok(ExportReport { streams: totals.streams, bytes: totals.bytes, ancestors })
}

/// Trims a deleted source up to its tail, so that its forks number their messages from there.
///
/// Its earliest position and its marks may lie among omitted messages. The blanks that replace
/// these have other boundaries, so the numbers of those positions would be wrong.
fn trim_if_deleted(state: &mut StreamState) {
    // Otherwise trimming would move the first exported message.
    let is_start_kept = state.forks.values().any(|keeps| *keeps <= state.earliest);
    if state.soft_deleted && state.earliest < state.tail && is_start_kept {
        state.apply(&Record::Truncated { before: state.tail, messages: state.messages });
    }
}

/// The messages that a stream omits, from its first kept one on.
fn omitted(stream: &Stream, state: &StreamState) -> Vec<Gap> {
    stream.gaps_from(start(state)).filter(|gap| gap.until <= state.tail).collect()
}

/// The missing ranges of a stream.
fn gaps(catalog: &Catalog, stream: &Stream, state: &StreamState) -> Vec<(u64, u64)> {
    let omitted: Vec<_> = omitted(stream, state).iter().map(|gap| (gap.from, gap.until)).collect();
    absent(catalog, stream, state).into_iter().flat_map(|range| holes(&omitted, range)).collect()
}

/// The ranges of a stream that are missing or omitted.
fn absent(catalog: &Catalog, stream: &Stream, state: &StreamState) -> Vec<(u64, u64)> {
    holes(&intact(catalog, state.id, stream.ranges.iter()), (start(state), state.tail))
}

/// Size in bytes of the existing messages of a stream.
fn size(catalog: &Catalog, stream: &Stream, state: &StreamState) -> u64 {
    let missing: u64 =
        absent(catalog, stream, state).iter().map(|(from, until)| until - from).sum();
    state.tail.saturating_sub(start(state)) - missing
}

/// Selects the streams to export. Also returns the names of those that are only included as
/// ancestors.
fn choose(catalog: &Catalog, prefix: &str) -> (BTreeSet<StreamId>, Vec<String>) {
    // The ages of all streams depend on this memo. The memo with the rules would reveal the names
    // of other prefixes.
    let clock = format!("{MEMOS_PREFIX}{CLOCK_MEMO}");
    let named = catalog.fold.streams.iter().filter(|(_, stream)| {
        let named = stream.name.as_ref().filter(|_| stream.outline().is_some());
        named.is_some_and(|name| name.as_str().starts_with(prefix) || name.as_str() == clock)
    });
    let mut chosen: BTreeSet<StreamId> = named.map(|(id, _)| *id).collect();
    let mut ancestors = Vec::new();
    let mut new: Vec<StreamId> = chosen.iter().copied().collect();
    while let Some(id) = new.pop() {
        let state = catalog.stream(id).and_then(Stream::outline);
        let origin = state.as_ref().and_then(|state| state.origin.as_ref());
        for ancestor in origin.iter().flat_map(|origin| origin.lineage.iter()) {
            let Some(stream) = catalog.stream(ancestor.id) else { continue };
            if chosen.insert(ancestor.id) {
                ancestors.push(stream.label(ancestor.id));
                new.push(ancestor.id);
            }
        }
    }
    ancestors.sort_unstable();
    (chosen, ancestors)
}

enum Stopped {
    Read(StorageError),
    Write(io::Error),
}

impl From<StorageError> for Stopped {
    fn from(error: StorageError) -> Self {
        Self::Read(error)
    }
}
