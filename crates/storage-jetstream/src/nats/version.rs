//! The supported versions of NATS.

use crate::nats::options::ConnectError;

/// The number of a release: major, minor, patch.
type Release = (u32, u32, u32);

/// Whether a version lacks the faults that decision 014 refuses. NATS fixes each line of releases
/// separately. `None` unless it has the form `2.14.8`, also with a suffix such as `-RC.1`.
fn is_sound(version: &str) -> Option<bool> {
    let version = version.trim().trim_start_matches('v').split('+').next()?;
    let mut numbers = version.split(['.', '-']).map(|number| number.parse().ok());
    let mut next = || numbers.next().flatten();
    let release: Release = (next()?, next()?, next()?);
    let least = if release < (2, 15, 0) { (2, 14, 8) } else { (2, 15, 1) };
    // A candidate precedes its release.
    Some(if version.contains('-') { release > least } else { release >= least })
}

/// Refuses a server unless the version that it reports is known to be sound.
pub(crate) fn check_version(server: &str, version: &str) -> Result<(), ConnectError> {
    if is_sound(version) == Some(true) {
        return Ok(());
    }
    Err(ConnectError::Version { server: server.to_owned(), version: version.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_with_known_faults_are_refused() {
        let old = ["1.4.1", "2.9.25", "v2.12.1", "2.12.15", "2.14.7", "2.15.0"];
        for version in old.into_iter().chain(["2.14.8-RC.1", "2.15.1-RC.2", "main", ""]) {
            assert!(check_version("a", version).is_err(), "{version}");
        }
        for version in ["2.14.8", "2.14.10", "2.15.1+a-b", "2.16.0-dev", "3.0.0", "2.100.0"] {
            assert!(check_version("a", version).is_ok(), "{version}");
        }
    }
}
