//! The supported versions of NATS.

use crate::nats::options::ConnectError;

/// The first version without the known faults that lose acknowledged messages or bring deleted ones
/// back. Decision 014 lists them.
const LEAST: Version = Version(2, 14, 6);

/// The number of a release: major, minor, patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version(u32, u32, u32);

impl Version {
    /// Reads `2.14.6`, also with a suffix such as `-RC.1`.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().trim_start_matches('v');
        let release = text.split(['-', '+']).next()?;
        let mut numbers = release.split('.').map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        Some(Self(next()?, next()?, next()?))
    }
}

/// Refuses a server unless the version that it reports is known to be sound.
pub(crate) fn check_version(server: &str, version: &str) -> Result<(), ConnectError> {
    if Version::parse(version).is_some_and(|version| version >= LEAST) {
        return Ok(());
    }
    Err(ConnectError::Version { server: server.to_owned(), version: version.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_with_known_faults_are_refused() {
        for version in
            ["1.4.1", "2.9.25", "v2.12.1", "2.12.15", "2.14.5", "2.14.2-RC.1", "main", ""]
        {
            assert!(check_version("a", version).is_err(), "{version}");
        }
        for version in ["2.14.6", "2.14.10", "2.15.1", "2.16.0-dev", "3.0.0", "2.100.0"] {
            assert!(check_version("a", version).is_ok(), "{version}");
        }
    }
}
