//! The history of an open log.

use std::io;
use std::sync::atomic::Ordering;

use super::LogStorage;
use crate::engine::Engine;
use crate::files::format::{Format, RESTORED};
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
    let mut history = History::for_use(env, &engine.dir)?;
    if history.run() == History::EARLIER_RUNS {
        history.earlier_erasures = engine.erasures();
    }
    if history.restore.is_some() {
        Format::Known(RESTORED).mark(env, &engine.dir)?;
        inventory::remove(env, &engine.dir)?;
    }
    history.begin_run(env.draw(), end);
    if let Err(error) = history.write(env, &engine.dir) {
        // A full disk must not keep the log from opening.
        tracing::warn!(%error, "cannot write HISTORY; an archive may not recognize this log later");
    }
    Ok(history)
}

impl LogStorage {
    /// The identity of the log, and its runs. The last one is the present one.
    #[must_use]
    pub fn history(&self) -> History {
        self.history.lock().clone()
    }

    /// Records that this log replaces one that had more data, at a time in milliseconds. Blocks on
    /// the disk.
    ///
    /// # Errors
    ///
    /// The history cannot be written.
    pub fn note_restore(&self, millis: u64) -> io::Result<()> {
        let mut history = self.history();
        history.note_restore(millis, self.engine.env.draw());
        Format::Known(RESTORED).mark(&*self.engine.env, &self.engine.dir)?;
        history.write(&*self.engine.env, &self.engine.dir)?;
        self.restore.store(history.restore.unwrap_or(0), Ordering::Relaxed);
        *self.history.lock() = history;
        Ok(())
    }
}
