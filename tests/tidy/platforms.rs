//! Checks that code for one operating system is in a module `platform`, where it has a portable
//! form.

use crate::tree::{read, report, sources};

/// Conditions on the system, and paths and interfaces that only Linux has.
const SYSTEM_SPECIFIC: &[&str] = &[
    "target_os",
    "target_vendor",
    "streamkeeper_portable",
    "os::linux",
    "/proc/",
    "/sys/",
    "/dev/full",
    "/dev/shm",
];

/// Programs that measure speed and memory on Linux. Neither the product nor a test depends on them.
const BENCHMARKS: &[&str] =
    &["crates/bench/src/process.rs", "crates/client/examples/throughput.rs"];

/// This file, which names what it searches.
const RULE: &str = "tests/tidy/platforms.rs";

#[test]
fn only_platform_modules_depend_on_the_operating_system() {
    let files = ["crates", "conformance", "examples", "tests"].into_iter().flat_map(sources);
    let is_exempt =
        |file: &str| is_in_platform_module(file) || BENCHMARKS.contains(&file) || file == RULE;
    let mut wrong = Vec::new();
    for file in files.filter(|file| !is_exempt(file)) {
        for (number, line) in read(&file).lines().enumerate() {
            if let Some(word) = system_specific_word(line) {
                wrong.push(format!("{file}:{}: move `{word}` to a module `platform`", number + 1));
            }
        }
    }
    report(wrong);
}

#[test]
fn code_for_linux_is_found() {
    assert_eq!(system_specific_word(r#"read(format!("/proc/{pid}/fd"))"#), Some("/proc/"));
    assert_eq!(system_specific_word(r#"#[cfg(target_os = "linux")]"#), Some("target_os"));
    assert_eq!(system_specific_word("    // As in `/proc/uptime`."), None);
    assert!(is_in_platform_module("crates/http/src/platform.rs"));
    assert!(is_in_platform_module("crates/server/src/platform/linux/memory.rs"));
    assert!(!is_in_platform_module("crates/server/src/connection/platform.rs"));
}

fn system_specific_word(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("//") {
        return None;
    }
    SYSTEM_SPECIFIC.iter().copied().find(|word| line.contains(word))
}

/// Each crate has at most one such module, directly in `src`.
fn is_in_platform_module(file: &str) -> bool {
    file.ends_with("/src/platform.rs") || file.contains("/src/platform/")
}
