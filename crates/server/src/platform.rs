//! The server's use of the operating system, in a form for Linux and a portable one.
//!
//! | subject | Linux | other systems |
//! |---|---|---|
//! | progress of a client | the [`Queues`] of its socket | the written bytes, with a small buffer |
//! | large responses | `sendfile`, shared packets, and no pacing for local clients | ordinary writes |
//! | the user of a client | known, if the client is on this machine | unknown |
//! | memory | measured, also that of a cgroup | unknown |
//! | a step of the clock between two runs | noticed until a reboot | counts as downtime |

pub mod descriptors;
#[cfg(all(target_os = "linux", not(streamkeeper_portable)))]
mod linux;
#[cfg(any(not(target_os = "linux"), streamkeeper_portable))]
mod portable;

#[cfg(all(target_os = "linux", not(streamkeeper_portable)))]
pub use self::linux::available_memory;
#[cfg(all(target_os = "linux", not(streamkeeper_portable)))]
pub(crate) use self::linux::*;
#[cfg(any(not(target_os = "linux"), streamkeeper_portable))]
pub use self::portable::available_memory;
#[cfg(any(not(target_os = "linux"), streamkeeper_portable))]
pub(crate) use self::portable::*;

/// The bytes that were written to a socket, and that the client has not read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Queues {
    /// Bytes that the client's system has not acknowledged.
    pub(crate) unsent: u64,
    /// Bytes that wait in the client's socket. Always 0 for a client on another machine.
    pub(crate) unread: u64,
}

impl Queues {
    pub(crate) fn total(self) -> u64 {
        self.unsent + self.unread
    }
}

/// Limit for the unsent data of a socket whose [`Queues`] are unknown. Only writes show the
/// client's progress then, and a large buffer would allow none for minutes.
const SMALL_BUFFER_BYTES: u32 = 128 << 10;
