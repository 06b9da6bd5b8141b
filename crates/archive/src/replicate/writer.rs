//! The state that the two loops of the archiver share: one sends steps, the other one manifests.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::Timestamp;
use streamkeeper_storage_log::{FiledFile, JournalFollower, LogStorage};
use tokio::sync::watch;
use tokio::time::Instant;

use super::ArchiveOptions;
use super::directory::Directory;
use super::error::ArchiverError;
use super::journal::ArchivedJournal;
use super::machine::{Event, Machine};
use super::status::{ArchiveStatus, log_change};
use crate::bucket::Bucket;
use crate::format::{FiledName, FiledObject, Manifest};

/// A clock for the times in the archive, which are for people.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// A wait on the clock of the archive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait {
    pub(super) since: Timestamp,
    pub(super) length: Duration,
}

impl Wait {
    /// Whether the wait has ended. A clock that was set back ends it, too.
    pub(super) fn has_ended(&self, now: Timestamp) -> bool {
        now < self.since || now.since(self.since) >= self.length
    }
}

/// A job beside the steps. Each can fail while the others succeed, for example for lack of a
/// permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    Manifest,
    Offload,
    Audit,
    Garbage,
}

impl Job {
    /// The consequence of a failure.
    pub(super) fn failure(self) -> &'static str {
        match self {
            Self::Manifest => "compacted files are not uploaded",
            Self::Offload => "old files stay on the disk",
            Self::Audit => "the archive is not audited",
            Self::Garbage => "old objects are not deleted",
        }
    }
}

/// Writes a log to its archive.
pub(super) struct Writer {
    pub(super) bucket: Bucket,
    pub(super) storage: Arc<LogStorage>,
    pub(super) log: Arc<JournalFollower>,
    pub(super) dir: Directory,
    pub(super) options: ArchiveOptions,
    pub(super) clock: Clock,
    /// The id of the log's run. Distinguishes the objects of this writer from those of others.
    pub(super) nonce: u64,
    pub(super) progress: watch::Sender<Progress>,
}

/// The state of the archive, as this writer knows it.
#[derive(Debug, Clone)]
pub(super) struct Progress {
    pub(super) machine: Machine,
    pub(super) term: u64,
    pub(super) next_step: u64,
    pub(super) next_manifest: u64,
    pub(super) journal: ArchivedJournal,
    /// Compacted segments that are known to be stored.
    pub(super) compacted: Vec<FiledObject>,
    /// The names of the segments that the log had at the claim, by the names from their salts.
    pub(super) names: Arc<HashMap<FiledName, FiledName>>,
    /// The last manifest; an empty one if there is none.
    pub(super) manifest: Arc<Manifest>,
    /// Number of the log's erasures that the last manifest contains completely.
    pub(super) erasures: u64,
    /// Everything that was durable at this time was sent.
    pub(super) sent: Instant,
    /// Everything that was durable at this time is in a restored copy.
    pub(super) restorable: Instant,
    /// The time of the last successful request.
    pub(super) contact: Instant,
    pub(super) problem: Option<String>,
    /// The jobs whose last attempt has failed, with the reason.
    pub(super) stalled: BTreeMap<Job, String>,
    /// The server may take the archive from another one, once.
    pub(super) takes_over: bool,
    /// The last manifest names the files of an earlier term, so they are older than it is.
    pub(super) is_inherited: bool,
    /// The newest state is damaged, so the next claim begins a complete copy.
    pub(super) needs_copy: bool,
    /// The server has stopped, and the archive has all its data.
    pub(super) is_finished: bool,
    /// The objects that are missing or damaged, until an audit finds none.
    pub(super) damage: Vec<String>,
}

impl Progress {
    /// The state before the first claim. Everything that was durable at `restorable` is in the
    /// archive.
    pub(super) fn new(takes_over: bool, restorable: Instant) -> Self {
        Self {
            machine: Machine::default(),
            term: 0,
            next_step: 0,
            next_manifest: 0,
            journal: ArchivedJournal::default(),
            compacted: Vec::new(),
            names: Arc::default(),
            manifest: Arc::default(),
            erasures: 0,
            sent: restorable,
            restorable,
            contact: Instant::now(),
            problem: None,
            stalled: BTreeMap::new(),
            takes_over,
            is_inherited: false,
            needs_copy: false,
            is_finished: false,
            damage: Vec::new(),
        }
    }

    /// The compacted segments of the last manifest, by their [`cover`].
    pub(super) fn in_manifest(&self) -> HashMap<(u64, u64, u64), FiledObject> {
        let entry = |segment: &FiledObject| {
            let FiledName { first, last, generation, .. } = segment.name;
            ((first, last, generation), *segment)
        };
        self.manifest.filed.iter().map(entry).collect()
    }
}

/// The first and the last journal segment of a compacted one, and its generation.
pub(super) fn cover(file: &FiledFile) -> (u64, u64, u64) {
    (file.first, file.last, file.generation)
}

/// The space that compacted segments and stubs take on the disk, in bytes.
pub(super) fn local_bytes(files: &[FiledFile]) -> u64 {
    files.iter().map(|file| file.file.offloaded().map_or(file.size, |stub| stub.local_bytes)).sum()
}

impl Writer {
    /// Whether the archive lacks an erasure. Only a manifest can add it.
    pub(super) fn lacks_erasure(&self, progress: &Progress) -> bool {
        self.log.erasures() > progress.erasures
    }

    /// Notes that the journal is sent as far as it was durable at a time.
    pub(super) fn note_sent(&self, progress: &mut Progress, at: Instant) {
        progress.sent = at;
        if progress.machine.has_copy() && !self.lacks_erasure(progress) {
            progress.restorable = progress.restorable.max(at);
        }
    }

    /// Notes that a manifest of a term is stored. It is no copy of a term that has begun since.
    /// `whole` is given if it names all compacted segments: the time before they were chosen, and
    /// the number of erasures that had finished.
    pub(super) fn note_copy(&self, term: u64, whole: Option<(Instant, u64)>) {
        let is_current = self.progress.send_if_modified(|progress| {
            let is_current = progress.term == term && !progress.machine.needs_claim();
            if let Some((at, erasures)) = whole.filter(|_| is_current) {
                progress.restorable = progress.restorable.max(at);
                progress.erasures = erasures;
            }
            is_current
        });
        if is_current {
            self.apply(Ok(Event::Copied));
        }
    }

    /// Applies the outcome of a request to the state.
    pub(super) fn apply(&self, outcome: Result<Event, ArchiverError>) {
        self.progress.send_modify(|progress| {
            let before = progress.machine.phase();
            let restorable = progress.restorable;
            let event = match outcome {
                Ok(event) => {
                    progress.contact = Instant::now();
                    event
                }
                Err(error @ ArchiverError::Refused { .. }) => {
                    progress.problem = Some(error.to_string());
                    Event::Fenced
                }
                Err(error) => {
                    progress.problem = Some(error.to_string());
                    Event::Failed
                }
            };
            progress.machine = progress.machine.on(event);
            self.note_sent(progress, progress.sent);
            let after = progress.machine.phase();
            log_change(before, after, progress.problem.as_deref(), restorable);
            match event {
                Event::Failed => {}
                Event::Fenced => self.storage.fence(progress.problem.clone().unwrap_or_default()),
                _ => progress.problem = None,
            }
        });
    }

    /// The current state.
    pub(super) fn status(&self) -> ArchiveStatus {
        let progress = self.progress.borrow();
        let phase = progress.machine.phase();
        let waiting = self.log.ranges_after(progress.journal.end).ok().flatten();
        let is_complete = waiting.as_ref().is_some_and(Vec::is_empty)
            && progress.machine.has_copy()
            && !self.lacks_erasure(&progress);
        ArchiveStatus {
            phase,
            lag: if is_complete {
                Duration::ZERO
            } else {
                progress.restorable.elapsed().max(Duration::from_nanos(1))
            },
            // If the journal is gone, everything that is left of it is sent again.
            lag_bytes: waiting.iter().flatten().map(|range| range.bytes()).sum(),
            backlog_bytes: self.log.backlog(),
            problem: progress.problem.clone(),
            stalled: progress.stalled.values().cloned().collect(),
            damage: progress.damage.clone(),
        }
    }

    /// Updates the metrics.
    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    pub(super) fn measure(&self) {
        let status = self.status();
        metrics::gauge!("streamkeeper_archive_lag_seconds").set(status.lag.as_secs_f64());
        metrics::gauge!("streamkeeper_archive_lag_bytes").set(status.lag_bytes as f64);
        metrics::gauge!("streamkeeper_archive_backlog_bytes").set(status.backlog_bytes as f64);
        let files = self.log.filed();
        metrics::gauge!("streamkeeper_archive_local_bytes").set(local_bytes(&files) as f64);
        let offloaded = files.iter().filter(|file| file.file.offloaded().is_some());
        let offloaded: u64 = offloaded.map(|file| file.size).sum();
        metrics::gauge!("streamkeeper_archive_offloaded_bytes").set(offloaded as f64);
        let replay = self.progress.borrow().journal.bytes;
        metrics::gauge!("streamkeeper_archive_stalled_jobs").set(status.stalled.len() as f64);
        metrics::gauge!("streamkeeper_archive_damaged_objects").set(status.damage.len() as f64);
        metrics::gauge!("streamkeeper_archive_replay_bytes").set(replay as f64);
    }
}

/// Runs a function that blocks on the disk. Its errors get the path.
pub(super) async fn blocking<T: Send + 'static>(
    path: impl Into<PathBuf>,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, ArchiverError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(panic.into())).map_err(ArchiverError::disk(path.into()))
}

/// The longest time without contact after which a writer trusts what it knows. Later, it reads
/// the state of the archive again.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(3600);
