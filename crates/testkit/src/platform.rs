//! The parts of the machine that differ between Linux and other systems.
//!
//! A test that uses a function without a portable form calls `rig::require_linux` first.

use std::fs;
use std::io;

use tempfile::TempDir;

/// Whether the product is built with its forms for Linux.
pub const IS_LINUX: bool = cfg!(all(target_os = "linux", not(streamkeeper_portable)));

/// A file to which every write fails, as on a full disk. Needs Linux.
pub const FULL_DEVICE: &str = "/dev/full";

/// The limit of the queue of a listening socket on macOS.
const PORTABLE_BACKLOG: usize = 128;

/// Whether this machine has no network. `tests/isolated COMMAND` runs a command without one.
pub fn is_isolated() -> bool {
    // The file has a heading, and a line for each route. Loopback needs no route.
    IS_LINUX
        && fs::read_to_string("/proc/net/route").is_ok_and(|routes| routes.lines().count() == 1)
}

/// Whether a signal has stopped all threads of a process. Needs Linux.
pub fn is_stopped(pid: u32) -> bool {
    let is_stopped = |thread: fs::DirEntry| {
        fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") T "))
    };
    fs::read_dir(format!("/proc/{pid}/task")).is_ok_and(|threads| threads.flatten().all(is_stopped))
}

/// The number of connections that the system queues for a listener at most.
pub fn max_backlog() -> usize {
    let setting = fs::read_to_string("/proc/sys/net/core/somaxconn").ok().filter(|_| IS_LINUX);
    setting.and_then(|text| text.trim().parse().ok()).unwrap_or(PORTABLE_BACKLOG)
}

/// Creates a temporary directory, if possible in memory, where syncs cost nothing.
///
/// # Errors
///
/// The temporary directory of the system is not writable.
pub fn fast_tempdir() -> io::Result<TempDir> {
    if IS_LINUX && let Ok(dir) = tempfile::tempdir_in("/dev/shm") {
        return Ok(dir);
    }
    tempfile::tempdir()
}

/// The names of the files that a process has open, such as `socket:[4711]`. Needs Linux.
///
/// # Panics
///
/// The process does not exist.
pub fn open_files(pid: u32) -> Vec<String> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).expect("the process exists");
    let targets = entries.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    targets.map(|target| target.to_string_lossy().into_owned()).collect()
}

/// A figure of a process's memory in bytes, such as `VmRSS` or `RssAnon`. Needs Linux.
///
/// # Panics
///
/// The process or the figure does not exist.
pub fn memory_bytes(pid: u32, figure: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process exists");
    let value = status.lines().find_map(|line| line.strip_prefix(figure)?.strip_prefix(':'));
    let kibibytes = value.expect("the figure exists").trim().trim_end_matches(" kB");
    kibibytes.parse::<u64>().expect("a number") << 10
}

/// The longest send queue of the IPv4 sockets with a local port, in bytes. Needs Linux.
pub fn longest_send_queue(port: u16) -> Option<u64> {
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    let port = format!(":{port:04X}");
    let send_queue = |row: &str| {
        // `0: 0100007F:1155 0100007F:C350 01 00000A00:00000000 ...`
        let fields: Vec<&str> = row.split_whitespace().collect();
        let (bytes, _) = fields.get(4).filter(|_| fields[1].ends_with(&port))?.split_once(':')?;
        u64::from_str_radix(bytes, 16).ok()
    };
    sockets.lines().filter_map(send_queue).max()
}

/// Calls `start`, and forbids netlink sockets to the processes that it starts, as
/// `RestrictAddressFamilies` of systemd does. The portable forms never use netlink.
///
/// # Panics
///
/// The system does not filter calls, or `start` panics.
pub fn without_netlink<T: Send>(start: impl FnOnce() -> T + Send) -> T {
    filtered(Filter::RefuseNetlink, start)
}

/// Calls `start`. The processes that it starts are killed when they choose the congestion control
/// of a socket, which shows that call whatever the system's default is. Needs Linux.
///
/// # Panics
///
/// As [`without_netlink`].
pub fn killed_by_congestion_control<T: Send>(start: impl FnOnce() -> T + Send) -> T {
    // The signal would leave a core file.
    _ = rlimit::Resource::CORE.set(0, 0);
    filtered(Filter::KillAtCongestionControl, start)
}

/// A filter of system calls.
#[derive(Clone, Copy)]
enum Filter {
    RefuseNetlink,
    KillAtCongestionControl,
}

#[cfg(any(not(target_os = "linux"), streamkeeper_portable))]
fn filtered<T: Send>(_: Filter, start: impl FnOnce() -> T + Send) -> T {
    start()
}

#[cfg(all(target_os = "linux", not(streamkeeper_portable)))]
fn filtered<T: Send>(filter: Filter, start: impl FnOnce() -> T + Send) -> T {
    // A filter stays with its thread for good.
    let confined = || {
        apply(filter).expect("a filter of system calls");
        start()
    };
    std::thread::scope(|scope| scope.spawn(confined).join()).expect("the start does not panic")
}

#[cfg(all(target_os = "linux", not(streamkeeper_portable)))]
fn apply(filter: Filter) -> seccompiler::Result<()> {
    use seccompiler::{
        BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
        SeccompRule,
    };
    let argument = |index, value: i32| {
        SeccompCondition::new(index, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, value as u64)
    };
    let (call, arguments, action) = match filter {
        Filter::RefuseNetlink => (
            libc::SYS_socket,
            vec![argument(0, libc::AF_NETLINK)?],
            SeccompAction::Errno(libc::EAFNOSUPPORT as u32),
        ),
        Filter::KillAtCongestionControl => (
            libc::SYS_setsockopt,
            vec![argument(1, libc::IPPROTO_TCP)?, argument(2, libc::TCP_CONGESTION)?],
            SeccompAction::KillProcess,
        ),
    };
    let calls = [(call, vec![SeccompRule::new(arguments)?])];
    let processor = std::env::consts::ARCH.try_into()?;
    let filter = SeccompFilter::new(calls.into(), SeccompAction::Allow, action, processor)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)
}
