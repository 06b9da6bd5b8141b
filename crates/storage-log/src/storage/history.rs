//! The history of an open log.

use std::io;
use std::sync::atomic::Ordering;

use streamkeeper_storage::StorageError;

use super::LogStorage;
use crate::engine::Engine;
use crate::files::history::History;
use crate::files::inventory;
use crate::files::journal::JournalPosition;

/// Adds a run to the history. Must precede compaction, which drops the end of the previous run.
pub(super) fn begin_run(engine: &Engine) -> io::Result<History> {
    let env = &*engine.env;
    let first = engine.journal.lock().number();
    let end = match engine.segments.read().range(..first).next_back() {
        Some((number, segment)) => JournalPosition::new(*number, segment.file.len()?),
        None => JournalPosition::new(first, 0),
    };
    let mut history = History::for_start(env, &engine.dir)?;
    inventory::remove(env, &engine.dir)?;
    history.begin_run(env.draw(), end);
    write(engine, &history);
    Ok(history)
}

/// A full disk must not keep the log from opening, or from erasing.
fn write(engine: &Engine, history: &History) {
    if let Err(error) = history.write(&*engine.env, &engine.dir) {
        tracing::warn!(%error, "cannot write HISTORY; an archive may not recognize this log later");
    }
}

impl LogStorage {
    /// The identity of the log, and its runs. The last one is the present one.
    #[must_use]
    pub fn history(&self) -> History {
        self.history.lock().clone()
    }

    /// Records that this run erases, before its first erasure.
    pub(super) async fn note_erasure(&self) -> Result<(), StorageError> {
        let note = async || {
            let mut history = self.history();
            history.erased_in = Some(self.run);
            let written = self.blocking(move |engine| {
                write(engine, &history);
                Ok(history)
            });
            *self.history.lock() = written.await?;
            self.erased_in.store(self.run, Ordering::Relaxed);
            Ok(())
        };
        self.has_erased.get_or_try_init(note).await.copied()
    }
}
