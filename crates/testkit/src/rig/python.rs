//! Installs pinned Python packages into virtual environments in the target directory.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::rig;

/// Exits with a message unless this Python can run the pinned packages.
const CHECK: &str = "import sys, ensurepip, venv
sys.exit(sys.version_info < (3, 11) and f'Python 3.11 or newer is needed, found {sys.version}')";

/// Installs the packages, unless they are installed already, and returns their interpreter.
///
/// # Errors
///
/// `venv` or `pip install` fails; the error holds its output.
pub fn install() -> io::Result<PathBuf> {
    install_as("python", "sdk/python/tests/requirements.txt")
}

/// Installs moto, an S3 server, in an environment of its own, and returns its interpreter.
///
/// # Errors
///
/// As for [`install`].
pub fn install_moto() -> io::Result<PathBuf> {
    install_as("moto", "tests/faults/archive/moto-requirements.txt")
}

/// Installs the protocol's official client in an environment of its own, and returns its
/// interpreter.
///
/// # Errors
///
/// As for [`install`].
pub fn install_official_client() -> io::Result<PathBuf> {
    install_as("python-client", "tests/integrations/docs/client-requirements.txt")
}

fn install_as(name: &str, requirements: &str) -> io::Result<PathBuf> {
    let requirements = rig::repository().join(requirements);
    let dir = rig::target_dir()?.join(name);
    let interpreter = dir.join("bin/python");
    let installed = dir.join("requirements.txt");
    // Each test may be a process of its own.
    let lock_file = File::open(&requirements)?;
    lock_file.lock()?;
    let wanted = fs::read(&requirements)?;
    if !interpreter.exists() || !fs::read(&installed).is_ok_and(|pinned| pinned == wanted) {
        run(Command::new("python3").args(["-c", CHECK]))?;
        run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&dir))?;
        // The tests import few of the modules, so compiling all of them would waste time.
        let pip =
            ["-m", "pip", "install", "--quiet", "--retries=1", "--no-deps", "--no-compile", "-r"];
        run(Command::new(&interpreter).args(pip).arg(&requirements))?;
        fs::write(installed, wanted)?;
    }
    Ok(interpreter)
}

fn run(command: &mut Command) -> io::Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let program = command.get_program();
    let said = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{}: {}\n{said}", program.display(), output.status)))
}
