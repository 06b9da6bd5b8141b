//! `deploy/set-version`, in a copy of the repository.

use std::fs;
use std::path::Path;

use streamkeeper_testkit::rig::{self, Tool};
use tempfile::TempDir;

use super::{root, run};

const PRESENT: &str = env!("CARGO_PKG_VERSION");

/// Copies the tracked files. `None` if this is not a clone.
fn copy_of_repository() -> Option<TempDir> {
    if !rig::require(Tool::Program("git")) || !root().join(".git").exists() {
        return None;
    }
    let copy = tempfile::tempdir().unwrap();
    let script = r#"git ls-files -z | tar -cf - --null -T - | tar -xf - -C "$0""#;
    run("sh", &["-c", script, copy.path().to_str().unwrap()]).unwrap();
    Some(copy)
}

fn set_version(copy: &Path, version: &str) -> Result<String, String> {
    let script = copy.join("deploy/set-version");
    run("env", &["CARGO_NET_OFFLINE=true", script.to_str().unwrap(), version])
}

#[test]
fn one_command_sets_the_version_everywhere() {
    let Some(copy) = copy_of_repository() else { return };
    let copy = copy.path();
    let read = |file: &str| fs::read_to_string(copy.join(file)).unwrap();
    let changelog = |text: &str| fs::write(copy.join("CHANGELOG.md"), text).unwrap();

    let manifest = read("Cargo.toml");
    for mistyped in ["9.8", "9.08.7", "9.8.7-rc.01"] {
        assert!(set_version(copy, mistyped).unwrap_err().contains("expected a version"));
    }
    changelog(&format!("# Changelog\n\n## {PRESENT}\n\n## 0.1.8\n"));
    assert!(set_version(copy, "0.1.8").unwrap_err().contains("0.1.8 is an earlier release"));
    assert_eq!(read("Cargo.toml"), manifest);

    changelog(&format!("# Changelog\n\n## {PRESENT}\n\nNot released yet.\n"));
    set_version(copy, "9.8.7-rc.1").unwrap();
    let manifest = copy.join("Cargo.toml");
    let tree = ["tree", "--frozen", "--workspace", "--manifest-path", manifest.to_str().unwrap()];
    let tree = run(env!("CARGO"), &tree).unwrap();
    assert!(tree.contains("streamkeeper-cli v9.8.7-rc.1"), "{tree}");
    assert!(!tree.contains(&format!("v{PRESENT} (/")), "a crate has the old version:\n{tree}");
    let chart = read("deploy/helm/Chart.yaml");
    assert!(chart.ends_with("version: 9.8.7-rc.1\nappVersion: \"9.8.7-rc.1\"\n"), "{chart}");
    assert!(read("sdk/python/streamkeeper/_version.py").ends_with("= \"9.8.7rc1\"\n"));
    assert_eq!(read("CHANGELOG.md"), "# Changelog\n\n## 9.8.7-rc.1\n\nNot released yet.\n");

    // A released version keeps its section.
    changelog("# Changelog\n\n## 9.8.7-rc.1\n\nNews.\n");
    set_version(copy, "9.8.7").unwrap();
    let expected = "# Changelog\n\n## 9.8.7\n\nNot released yet.\n\n## 9.8.7-rc.1\n\nNews.\n";
    assert_eq!(read("CHANGELOG.md"), expected);
}
