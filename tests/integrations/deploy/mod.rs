//! The files of `deploy/` with the programs that read them. `../proxies` has the proxies.
//!
//! A test without its program is skipped with a message, and fails in CI.

mod advice;
mod helm;
mod monitoring;
mod probes;
mod secrets;
mod version;
mod warnings;

use std::path::{Path, PathBuf};
use std::process::Command;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs a program in the root of the repository. Returns its output, or all that it printed if it
/// fails.
fn run(program: impl AsRef<Path>, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program.as_ref()).args(arguments).current_dir(root()).output();
    let output = output.expect("the program starts");
    let [out, err] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    if output.status.success() { Ok(out) } else { Err(out + &err) }
}
