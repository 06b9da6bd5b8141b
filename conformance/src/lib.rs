//! Runs the official Durable Streams suite and the official TypeScript client against the
//! `streamkeeper` binary, and starts that binary for any other black-box test.
//!
//! A run is three steps: [`Server::start`] a server, [`vitest::run`] a folder or file of tests
//! against its URL, and [`gaps::Expected::judge`] the [`report::Report`].

pub mod balancer;
pub mod binary;
pub mod gaps;
pub mod nats;
pub mod node;
pub mod python;
pub mod report;
pub mod rig;
pub mod server;
pub mod signing_proxy;
pub mod vitest;

pub use balancer::Balancer;
pub use nats::NatsServers;
pub use server::Server;

use std::env;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The folder of this package: `package.json`, the JavaScript tests and `known-gaps.json`.
pub fn package_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The target directory of cargo, where the programs that tests need are installed.
fn target_dir() -> io::Result<PathBuf> {
    // target/debug/deps/test, target/debug/examples/example or target/release/program
    let executable = env::current_exe()?;
    let is_profile = |folder: &&Path| !folder.ends_with("deps") && !folder.ends_with("examples");
    let profile = executable.ancestors().skip(1).find(is_profile);
    Ok(profile.and_then(Path::parent).ok_or(io::ErrorKind::NotFound)?.to_owned())
}

/// Whether this machine has no network. `tests/isolated COMMAND` runs a command without one.
pub fn is_isolated() -> bool {
    // The file has a heading, and a line for each route. Loopback needs no route.
    fs::read_to_string("/proc/net/route").is_ok_and(|routes| routes.lines().count() == 1)
}
