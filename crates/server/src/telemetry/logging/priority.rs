//! Marks warnings and errors for the journal of systemd, where other lines count as information.

use std::borrow::Cow;
use std::{env, io};

use tracing::Level;

/// Whether standard error leads to the journal. The variable alone does not say so, because a
/// process also inherits it if its output is redirected.
pub fn is_journal() -> bool {
    let Ok(journal) = env::var("JOURNAL_STREAM") else { return false };
    let output = rustix::fs::fstat(io::stderr());
    output.is_ok_and(|output| journal == format!("{}:{}", output.st_dev, output.st_ino))
}

/// Prepares a text for standard error. If that is the journal, each line of a warning or an error
/// begins with its priority, as sd-daemon(3) describes.
pub fn with_priority(level: Level, text: &[u8]) -> Cow<'_, [u8]> {
    let prefix = match level {
        Level::ERROR if is_journal() => b"<3>",
        Level::WARN if is_journal() => b"<4>",
        _ => return text.into(),
    };
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    lines.flat_map(|line| prefix.iter().chain(line)).copied().collect()
}
