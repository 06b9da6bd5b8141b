//! Finds Node.js on this machine and installs the pinned npm packages.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::SystemTime;

/// The oldest major version of Node.js that the npm package supports.
const OLDEST: u32 = 26;

/// The reason why the JavaScript tests cannot run here; `None` if they can.
fn missing() -> Option<String> {
    let output = match Command::new("node").arg("--version").stdin(Stdio::null()).output() {
        Ok(output) => output,
        Err(error) => return Some(format!("node --version: {error}")),
    };
    let version = String::from_utf8_lossy(&output.stdout);
    let version = version.trim();
    match parse(version) {
        Some(found) if found >= OLDEST => None,
        _ => Some(format!("Node.js {OLDEST} or newer is needed, found {version:?}")),
    }
}

fn parse(version: &str) -> Option<u32> {
    version.strip_prefix('v')?.split('.').next()?.parse().ok()
}

/// Installs the packages pinned by the `package-lock.json` of a folder, unless they are installed
/// already.
///
/// # Errors
///
/// Node.js is missing or too old, or `npm ci` fails; the error holds its output.
pub fn install_in(dir: &Path) -> io::Result<()> {
    if let Some(reason) = missing() {
        return Err(io::Error::other(reason));
    }
    // Each test may be a process of its own, and `npm ci` first deletes packages that another one
    // may be using.
    let lock_file = File::open(dir.join("package-lock.json"))?;
    lock_file.lock()?;
    // npm writes this file last, so it exists only after a complete installation.
    let installed = modified(fs::metadata(dir.join("node_modules/.package-lock.json")))?;
    if installed >= modified(lock_file.metadata())? {
        return Ok(());
    }
    // Without a network, npm's default retries take minutes.
    let mut npm = Command::new("npm");
    npm.args(["ci", "--no-audit", "--fetch-retry-mintimeout=500", "--fetch-retry-maxtimeout=1000"]);
    let output = npm.current_dir(dir).stdin(Stdio::null()).output();
    let output = output.map_err(|error| io::Error::other(format!("npm: {error}")))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("npm ci: {}\n{said}", output.status)));
    }
    Ok(())
}

/// The modification time of a file; `None` if it does not exist.
fn modified(metadata: io::Result<fs::Metadata>) -> io::Result<Option<SystemTime>> {
    match metadata {
        Ok(metadata) => metadata.modified().map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_number() {
        assert_eq!(parse("v20.19.2"), Some(20));
        assert!(parse("v20.9.0") < Some(OLDEST));
        assert!(parse("v100.0.0") >= Some(OLDEST));
        assert_eq!(parse("command not found"), None);
    }
}
