//! The names of settings in refusals: methods for an application, and flags for the binary.

/// The program that has configured a service. A refusal names the setting as its users know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    Application,
    Binary,
}

impl Program {
    /// The name of a setting.
    pub(crate) fn setting(self, method: &'static str, flag: &'static str) -> &'static str {
        match self {
            Self::Application => method,
            Self::Binary => flag,
        }
    }
}
