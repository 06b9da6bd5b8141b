//! Data from `/proc`: processor time and memory of a process, and the machine.

use std::fs;
use std::io;

use serde::Serialize;

/// The number of open files that a run may need: ten thousand subscribers, with a reserve.
const OPEN_FILES: u64 = 65_536;

/// Raises the limit on open files as far as the system allows. Children inherit it.
pub(crate) fn raise_open_files() -> io::Result<()> {
    rlimit::increase_nofile_limit(OPEN_FILES).map(drop)
}

/// The unit of processor time in `/proc/PID/stat`, in Hz: the same on every Linux that Rust
/// supports.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the seconds of processor time used by a process, in user and system mode; 0 if unknown.
pub(crate) fn cpu_seconds(pid: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    cpu_ticks(&stat).unwrap_or(0) as f64 / TICKS_PER_SECOND
}

/// Returns the seconds of processor time used by the existing threads of a process. It is exact
/// enough for measurements of a few milliseconds, but no thread may end meanwhile.
pub(crate) fn cpu_seconds_of_threads(pid: u32) -> f64 {
    cpu_seconds_of_named(pid, "")
}

/// The same for the threads whose names begin with a prefix.
pub(crate) fn cpu_seconds_of_named(pid: u32, prefix: &str) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let nanos = |thread: fs::DirEntry| -> Option<u64> {
        fs::read_to_string(thread.path().join("comm"))
            .ok()
            .filter(|name| name.starts_with(prefix))?;
        let schedstat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        schedstat.split(' ').next()?.parse().ok()
    };
    threads.filter_map(nanos).sum::<u64>() as f64 / 1e9
}

/// Returns the bytes that a process has read from files and sockets; 0 if unknown.
pub(crate) fn bytes_read(pid: u32) -> f64 {
    let counters = fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    field(&counters, "rchar").and_then(|bytes| bytes.trim().parse().ok()).unwrap_or(0.0)
}

/// Returns the resident memory of a process, in MiB; 0 if unknown.
pub(crate) fn resident_mib(pid: u32) -> f64 {
    memory_mib(pid, "VmRSS")
}

/// Returns the resident memory of a process without its program and other mapped files, in MiB; 0
/// if unknown.
pub(crate) fn anonymous_mib(pid: u32) -> f64 {
    memory_mib(pid, "RssAnon")
}

/// Returns the peak resident memory of a process, in MiB; 0 if unknown.
pub(crate) fn peak_mib(pid: u32) -> f64 {
    memory_mib(pid, "VmHWM")
}

fn memory_mib(pid: u32, name: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    field(&status, name).and_then(kib).unwrap_or(0.0) / 1024.0
}

/// Returns the number of open files of a process; 0 if unknown.
pub(crate) fn open_files(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

/// Sums the fields 14 and 15 of `/proc/PID/stat`. The second field, the name, may contain spaces
/// and brackets.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

/// Returns the value of a `name : value` line.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    lines.map(|(key, value)| (key.trim(), value.trim())).find(|(key, _)| *key == name).map(|f| f.1)
}

fn kib(value: &str) -> Option<f64> {
    value.strip_suffix("kB")?.trim().parse().ok()
}

/// The machine on which a run takes place.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Machine {
    /// The number of cores available to this process.
    cores: usize,
    cpu: String,
    kernel: String,
}

impl Machine {
    pub(crate) fn read() -> Self {
        let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        Self {
            cores: cpus.lines().filter(|line| line.starts_with("processor")).count(),
            cpu: field(&cpus, "model name").unwrap_or("unknown").to_owned(),
            kernel: kernel.trim().to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_is_read_behind_any_name() {
        let stat = "77 (a ) b) S 1 77 77 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 3 0 9 1 2";
        assert_eq!(cpu_ticks(stat), Some(300));
        assert_eq!(cpu_ticks(""), None);
    }

    #[test]
    fn memory_is_read_from_status() {
        let status = "Name:\tx\nVmPeak:\t  900 kB\nVmRSS:\t  2048 kB\n";
        assert_eq!(field(status, "VmRSS").and_then(kib), Some(2048.0));
        assert_eq!(field(status, "VmSwap"), None);
    }
}
