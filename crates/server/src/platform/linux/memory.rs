//! The memory that Linux allows the process, and that it counts for it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Cgroups of version 1 report a number above this one if there is no limit.
const NO_LIMIT: u64 = 1 << 62;

/// Available memory: that of the machine, or the limit of a cgroup (a container, a systemd unit) if
/// that is lower. `None` if it is unknown.
pub fn available_memory() -> Option<u64> {
    let machine = fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.and_then(|text| kibibytes(&text, "MemTotal:"));
    machine.into_iter().chain(tightest_group().map(|(limit, _)| limit)).min()
}

/// The limit and the folder of the cgroup with the lowest limit.
fn tightest_group() -> Option<(u64, PathBuf)> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    limits_of_groups(Path::new("/sys/fs/cgroup"), &groups).into_iter().min()
}

/// The memory that counts against `limit` and cannot be reclaimed; 0 if it is unknown.
pub(crate) fn used_memory(limit: u64) -> u64 {
    static GROUP: LazyLock<Option<(u64, PathBuf)>> = LazyLock::new(tightest_group);
    let of_kernel = GROUP.as_ref().and_then(|(allowed, folder)| {
        let bytes = kernel_bytes(&fs::read_to_string(folder.join("memory.stat")).ok()?);
        // A larger group has room for them, and may have other processes.
        Some(bytes.saturating_sub(allowed.saturating_sub(limit)))
    });
    of_process("RssAnon:").unwrap_or(0) + of_kernel.unwrap_or(0)
}

/// The bytes of sockets and their buffers in a `memory.stat`. Only version 2 of cgroups has them.
fn kernel_bytes(stat: &str) -> u64 {
    let rows = stat.lines().filter_map(|line| line.split_once(' '));
    let rows = rows.filter(|(name, _)| matches!(*name, "sock" | "slab_unreclaimable"));
    rows.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum()
}

/// Resident memory of the process.
pub(crate) fn resident_memory() -> Option<u64> {
    of_process("VmRSS:")
}

fn of_process(key: &str) -> Option<u64> {
    kibibytes(&fs::read_to_string("/proc/self/status").ok()?, key)
}

/// The value of a line such as `MemTotal:  16384 kB`, in bytes.
fn kibibytes(text: &str, key: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    value.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// The limits of the cgroups that a process is in, and of those above them, in both versions of
/// cgroups.
fn limits_of_groups(root: &Path, groups: &str) -> Vec<(u64, PathBuf)> {
    let mut limits = Vec::new();
    for group in groups.lines() {
        // `0::/PATH`, or `4:memory:/PATH` in the first version.
        let mut parts = group.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else { continue };
        let (root, file) = match controllers {
            "" => (root.to_path_buf(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => continue,
        };
        let dir = root.join(path.trim_start_matches('/'));
        let above = dir.ancestors().take_while(|dir| dir.starts_with(&root));
        let limit =
            |dir: &Path| fs::read_to_string(dir.join(file)).ok()?.trim().parse::<u64>().ok();
        let found = above.filter_map(|dir| Some((limit(dir)?, dir.to_path_buf())));
        limits.extend(found.filter(|(limit, _)| *limit < NO_LIMIT));
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_limit_of_all_cgroups_counts() {
        let root = tempfile::tempdir().expect("a directory");
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, text).expect("a file");
        };
        write("memory.max", "max\n");
        write("system.slice/memory.max", "4096\n");
        write("system.slice/a.service/memory.max", "max\n");
        write("memory/memory.limit_in_bytes", "9223372036854771712\n");
        write("memory/docker/a/memory.limit_in_bytes", "512\n");
        let limits = |groups: &str| limits_of_groups(root.path(), groups);
        assert_eq!(
            limits("0::/system.slice/a.service\n"),
            [(4096, root.path().join("system.slice"))]
        );
        assert_eq!(
            limits("5:cpu:/\n4:memory:/docker/a\n"),
            [(512, root.path().join("memory/docker/a"))]
        );
        assert!(limits("0::/../..\nnonsense\n\n").is_empty());
    }

    #[test]
    fn the_memory_of_the_process_is_known() {
        assert!(resident_memory().is_none_or(|bytes| bytes > 1 << 20));
        assert_eq!(kernel_bytes("file 1\nsock 20\nslab_unreclaimable 300\nslab 4000\n"), 320);
        assert_eq!(kibibytes("MemFree: 1 kB\nMemTotal:   16 kB\n", "MemTotal:"), Some(16 << 10));
        assert_eq!(kibibytes("MemTotal: many", "MemTotal:"), None);
    }
}
