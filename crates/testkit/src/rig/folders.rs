//! The folders of the repository and of the build.

use std::env;
use std::io;
use std::path::{Path, PathBuf};

/// The root folder of the repository.
pub fn repository() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).expect("the package is in crates/")
}

/// The target directory of cargo, where the programs that tests need are installed.
pub(crate) fn target_dir() -> io::Result<PathBuf> {
    // A test is in target/debug/build/PACKAGE/HASH/out, and a program in target/debug or below it.
    let executable = env::current_exe()?;
    let profile = executable.ancestors().find(|folder| folder.join("build").is_dir());
    Ok(profile.and_then(Path::parent).ok_or(io::ErrorKind::NotFound)?.to_owned())
}
