//! Finds the `streamkeeper` executable: builds it with cargo, once in a process.

use std::env;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use serde::Deserialize;

/// Environment variable that names an executable to test instead of one built here.
pub const OVERRIDE: &str = "STREAMKEEPER_BIN";

/// Whether the caller was built with `--release`.
pub const IS_OPTIMIZED: bool = !cfg!(debug_assertions);

/// The path of the executable, built in the profile that the caller was built in.
///
/// cargo itself decides where the executable lies (`CARGO_TARGET_DIR` and configuration apply) and
/// whether anything must be built. Its lock makes concurrent calls safe. The first outcome is kept:
/// a failed build is not repeated by every test.
pub fn path() -> io::Result<&'static Path> {
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let built = BUILT.get_or_init(|| match env::var_os(OVERRIDE) {
        Some(path) => Ok(path.into()),
        None => build("--bin", "streamkeeper").map_err(|error| error.to_string()),
    });
    built.as_deref().map_err(|error| io::Error::other(error.as_str()))
}

/// Builds another executable of the workspace, in the profile that the caller was built in.
///
/// # Errors
///
/// The build fails.
pub fn program(name: &str) -> io::Result<PathBuf> {
    build("--bin", name)
}

/// Builds an example of the workspace, in the profile that the caller was built in.
///
/// # Errors
///
/// The build fails.
pub fn example(name: &str) -> io::Result<PathBuf> {
    build("--example", name)
}

fn build(kind: &str, name: &str) -> io::Result<PathBuf> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .args(["build", "--workspace", kind, name])
        .arg("--message-format=json-render-diagnostics")
        .current_dir(crate::rig::repository())
        .stdin(Stdio::null())
        .stderr(Stdio::inherit());
    // These variables describe the package of this test. Passing them on would make build scripts
    // run again.
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        }) {
            cargo.env_remove(name);
        }
    }
    if IS_OPTIMIZED {
        cargo.arg("--release");
    }
    let output = cargo.output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("cargo build: {}", output.status)));
    }
    executable(&String::from_utf8_lossy(&output.stdout), name)
        .ok_or_else(|| io::Error::other(format!("cargo build named no executable `{name}`")))
}

/// The part of cargo's `compiler-artifact` message that names an executable.
#[derive(Deserialize)]
struct Artifact {
    target: Target,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

fn executable(messages: &str, name: &str) -> Option<PathBuf> {
    messages
        .lines()
        // Other kinds of message have other shapes and are skipped.
        .filter_map(|line| serde_json::from_str::<Artifact>(line).ok())
        .filter(|artifact| artifact.target.name == name)
        .find_map(|artifact| artifact.executable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_executable_is_read_from_cargos_messages() {
        let messages = r#"
            {"reason":"compiler-artifact","target":{"name":"streamkeeper"},"executable":null}
            {"reason":"compiler-artifact","target":{"name":"build"},"executable":"/t/build"}
            {"reason":"compiler-artifact","target":{"name":"streamkeeper"},"executable":"/t/streamkeeper"}
            {"reason":"build-finished","success":true}
        "#;
        assert_eq!(executable(messages, "streamkeeper"), Some(PathBuf::from("/t/streamkeeper")));
        assert_eq!(executable("", "streamkeeper"), None);
    }
}
