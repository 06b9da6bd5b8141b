//! The supported versions of NATS.

use std::fmt;

/// The first version without a deadlock between batched reads and writes.
const LEAST: Version = Version(2, 12, 2);

/// The first version without the known faults that lose acknowledged messages or bring deleted ones
/// back. Decision 014 lists them.
const SOUND: Version = Version(2, 14, 6);

/// The warning about a [risky](Support::Risky) server.
pub(crate) const RISK: &str = "versions of nats-server before 2.14.6 can lose acknowledged data in \
    a power failure, or bring deleted data back after a crash: upgrade it";

/// The number of a release: major, minor, patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version(u32, u32, u32);

/// Whether a server can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Support {
    Good,
    /// The server works, but may have known faults.
    Risky,
    /// The server lacks atomic batches, or hangs under load.
    Refused,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

impl Version {
    /// Reads `2.12.2`, also with a suffix such as `-RC.1`.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().trim_start_matches('v');
        let release = text.split(['-', '+']).next()?;
        let mut numbers = release.split('.').map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        Some(Self(next()?, next()?, next()?))
    }
}

impl Support {
    /// Classifies the version that a server reports. A version that cannot be parsed is a custom
    /// build.
    pub(crate) fn of(version: &str) -> Self {
        let Some(version) = Version::parse(version) else { return Self::Risky };
        if version < LEAST {
            return Self::Refused;
        }
        if version < SOUND { Self::Risky } else { Self::Good }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_with_known_faults_are_refused_or_risky() {
        for version in ["1.4.1", "2.9.25", "2.11.10", "2.12.0", "2.12.1", "v2.12.1", "2.12.1-RC.3"]
        {
            assert_eq!(Support::of(version), Support::Refused, "{version}");
        }
        for version in ["2.12.2", "2.12.15", "2.14.0", "2.14.5", "2.14.2-RC.1", "main", ""] {
            assert_eq!(Support::of(version), Support::Risky, "{version}");
        }
        for version in ["2.14.6", "2.14.10", "2.15.1", "3.0.0", "2.100.0"] {
            assert_eq!(Support::of(version), Support::Good, "{version}");
        }
    }
}
