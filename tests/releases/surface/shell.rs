//! A shell in an empty folder, with the binary under test as `streamkeeper`.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};

use streamkeeper_conformance::{Server, binary};
use tempfile::TempDir;

pub(super) struct Shell(TempDir);

impl Shell {
    pub(super) fn new() -> Self {
        let folder = tempfile::tempdir().expect("a directory");
        // The binary may have another name.
        symlink(binary::path().expect("the binary"), folder.path().join("streamkeeper"))
            .expect("a link");
        Self(folder)
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    /// Runs a command with a server in `STREAM_URL`.
    pub(super) fn run(&self, command: &str, server: &Server) -> Output {
        let path =
            format!("{}:{}", self.path().display(), std::env::var("PATH").unwrap_or_default());
        let mut shell = Command::new("bash");
        shell.args(["-c", command]).current_dir(self.path()).env_clear().env("PATH", path);
        shell.env("STREAM_URL", server.url()).env("STREAM_CONTEXTS", "contexts.json");
        shell.output().expect("bash runs")
    }
}
