//! The limit of file descriptors, and its division between connections and storage.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, getrlimit};

/// Minimum number of descriptors reserved for log files, webhooks and the runtime.
const LEAST_RESERVED: u64 = 256;

/// Maximum number of reserved descriptors.
const MOST_RESERVED: u64 = 8192;

/// Assumed limit if the system has none.
const UNLIMITED: u64 = 1 << 20;

/// Raises the soft limit of file descriptors as far as the system allows, and returns it.
///
/// Linux starts processes with a soft limit of 1,024, and macOS with 256. The hard limit of macOS
/// is usually "unlimited", but the system enforces `kern.maxfilesperproc`.
pub fn raise_limit() -> u64 {
    if let Err(error) = rlimit::increase_nofile_limit(u64::MAX) {
        tracing::warn!(%error, "cannot raise the limit of file descriptors");
    }
    getrlimit(Resource::Nofile).current.unwrap_or(UNLIMITED)
}

/// Maximum number of connections that leaves enough of `limit` descriptors for everything else.
pub fn connections_within(limit: u64) -> usize {
    let reserved = (limit / 8).clamp(LEAST_RESERVED, MOST_RESERVED).min(limit / 2);
    usize::try_from(limit - reserved).unwrap_or(usize::MAX).max(1)
}

/// Number of open descriptors at which a node refuses connections. It includes a quarter of the
/// reserve, so that a node which forwards nothing reaches [`connections_within`].
pub(crate) fn accepting_within(limit: u64) -> usize {
    let connections = connections_within(limit);
    connections + usize::try_from(limit).unwrap_or(usize::MAX).saturating_sub(connections) / 4
}

/// Minimum number of descriptors that were open when a socket received the lowest free one.
pub(crate) fn open_before(socket: &impl AsRawFd) -> usize {
    usize::try_from(socket.as_raw_fd()).unwrap_or_default()
}

/// Maximum number of open files for storage: half of `limit`, so that connections can always be
/// accepted.
pub(crate) fn files_within(limit: u64) -> usize {
    usize::try_from(limit / 2).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_kept_for_storage_whatever_the_limit() {
        assert_eq!(connections_within(1024), 768);
        assert_eq!(connections_within(256), 128);
        assert_eq!(connections_within(20_000), 17_500);
        assert_eq!(connections_within(1 << 20), (1 << 20) - 8192);
        assert_eq!(connections_within(1), 1);
        assert_eq!(connections_within(0), 1);
        assert_eq!(accepting_within(1024), 832);
        assert_eq!(files_within(1024), 512);
    }

    #[test]
    fn the_raised_limit_is_the_one_in_force() {
        let before = getrlimit(Resource::Nofile);
        let limit = raise_limit();
        assert_eq!(limit, getrlimit(Resource::Nofile).current.unwrap_or(UNLIMITED));
        // Every system allows this many, unless the hard limit is lower.
        assert!(limit >= before.maximum.unwrap_or(u64::MAX).min(10_240), "{limit} from {before:?}");
    }
}
