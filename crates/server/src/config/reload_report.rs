//! The report of a reload.

use serde::Serialize;

/// The result of a reload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct ReloadReport {
    /// Reloaded files, and settings with a new value.
    pub(crate) reloaded: Vec<String>,
    /// Invalid files, whose previous content stays in effect.
    failed: Vec<ReloadFailure>,
    /// Changed settings that need a restart.
    pub(crate) needs_restart: Vec<String>,
    /// Settings without effect, and rules that were lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct ReloadFailure {
    what: &'static str,
    reason: String,
}

impl ReloadReport {
    /// Records the result of reloading a file: `true` if it was reloaded, `false` if it had not
    /// changed.
    pub(crate) fn note(&mut self, what: &'static str, read: Result<bool, String>) {
        match read {
            Ok(true) => self.reloaded.push(what.to_owned()),
            Ok(false) => {}
            Err(reason) => self.failed.push(ReloadFailure { what, reason }),
        }
    }
}
