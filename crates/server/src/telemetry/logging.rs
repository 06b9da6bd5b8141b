//! Writes log events to standard error. Logging never blocks or fails the caller: lines that cannot
//! be written are dropped and counted.

mod format;
mod priority;
mod recent;
mod repeats;
mod writer;

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use parking_lot::Mutex;
use tracing_subscriber::filter::FilterExt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, registry, reload};

use self::format::WithRequest;
pub use self::priority::{is_journal, with_priority};
use self::repeats::RepeatLimit;
use self::writer::LogWriter;
use crate::config::{LogFilter, LogFormat, LoggingConfig};

/// The log of the process, once it is started.
static LOG: OnceLock<Log> = OnceLock::new();

struct Log {
    writer: LogWriter,
    filter: reload::Handle<EnvFilter, Registry>,
    /// The current filter.
    level: Mutex<LogFilter>,
}

/// Flushes the log on drop, for at most a second.
#[derive(Debug)]
#[must_use = "dropping it ends the log"]
pub struct LogGuard {
    writer: LogWriter,
}

/// Starts logging for the whole process. Has no effect on earlier events, or if called twice.
///
/// A separate thread writes the lines, so the caller never waits for a slow terminal, a full disk
/// or a blocked pipe. Lines from the same place in the code are limited to a few per second, and
/// the number of omitted lines is logged. Lines that belong to a request end with its `request_id`,
/// and its `trace_id` if it has one. If standard error is the journal of systemd, warnings and
/// errors have their priority there.
pub fn start(config: &LoggingConfig) -> LogGuard {
    let writer = LogWriter::start(io::stderr());
    let colours = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let (level, handle) = reload::Layer::new(config.log_level.to_env_filter());
    let filter = level.and(RepeatLimit::new(writer.clone()));
    // `log_internal_errors` would print to standard error, and panic if that is closed.
    let events = fmt::layer().log_internal_errors(false).with_writer(writer.clone());
    let kind = config.log_format;
    let events = match kind {
        LogFormat::Text => {
            let format = fmt::format().with_ansi(colours);
            events.event_format(WithRequest { format, kind }).with_filter(filter).boxed()
        }
        LogFormat::Json => {
            let events = events.json().map_event_format(|format| WithRequest { format, kind });
            events.with_filter(filter).boxed()
        }
    };
    if registry().with(events).try_init().is_ok() {
        let level = Mutex::new(config.log_level.clone());
        // A process has only one log.
        let _ = LOG.set(Log { writer: writer.clone(), filter: handle, level });
    }
    LogGuard { writer }
}

/// Whether the last line could not be written.
pub(crate) fn is_failing() -> bool {
    LOG.get().is_some_and(|log| log.writer.is_failing())
}

/// The last lines, oldest first; none if the embedding program controls logging.
pub(crate) fn recent_lines() -> Vec<String> {
    LOG.get().map_or_default(|log| log.writer.recent_lines())
}

/// The current filter; `None` if the embedding program controls logging.
pub(crate) fn level() -> Option<LogFilter> {
    LOG.get().map(|log| log.level.lock().clone())
}

/// Changes the filter. Returns `false` if the embedding program controls logging.
pub(crate) fn set_level(level: &LogFilter) -> bool {
    let Some(log) = LOG.get() else { return false };
    let mut current = log.level.lock();
    if log.filter.reload(level.to_env_filter()).is_err() {
        return false;
    }
    *current = level.clone();
    true
}

impl Drop for LogGuard {
    fn drop(&mut self) {
        self.writer.flush();
    }
}
