//! The findings of `doctor` commands, one per line.

use std::io::{self, Write};

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Severity {
    Ok,
    /// A check that could not be made, although nothing need be wrong.
    Skipped,
    Warning,
    Error,
}

/// Prints findings as they are made, and remembers the worst.
pub(crate) struct Findings {
    worst: Severity,
}

impl Findings {
    pub(crate) fn new() -> Self {
        Self { worst: Severity::Ok }
    }

    pub(crate) fn report(&mut self, severity: Severity, text: &str) {
        let word = match severity {
            Severity::Ok => "ok  ",
            Severity::Skipped => "skip",
            Severity::Warning => "warn",
            Severity::Error => "FAIL",
        };
        if severity == Severity::Error || self.worst == Severity::Ok {
            self.worst = severity;
        }
        // The reader may have closed the pipe, like `head`.
        let _ = writeln!(io::stdout(), "{word}  {text}");
    }

    /// Whether there are no problems. Warnings are allowed.
    pub(crate) fn is_fine(&self) -> bool {
        self.worst != Severity::Error
    }
}
