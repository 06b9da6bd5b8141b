//! A server of the real binary, for the tests of the command line.

pub(crate) mod client;
pub(crate) mod proxy;

use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};

/// The program under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_streamkeeper");

/// A server on a free port of this machine. A test that fails leaves none behind.
pub(crate) struct Server {
    pub(crate) process: Child,
    pub(crate) url: String,
    /// Kept open, because the server may continue to write to it.
    out: BufReader<ChildStdout>,
}

impl Server {
    /// Starts a server with further arguments, which include the storage, and waits until it prints
    /// its address.
    pub(crate) fn start(arguments: &[&str]) -> Self {
        let mut process = Command::new(BINARY)
            .args(["--listen", "127.0.0.1:0", "--log-level", "warn"])
            .args(arguments)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the server starts");
        let mut out = BufReader::new(process.stdout.take().expect("its output"));
        let mut line = String::new();
        out.read_line(&mut line).expect("a line");
        let url = line.split_whitespace().find(|word| word.starts_with("http"));
        let url = url.unwrap_or_else(|| panic!("no address in {line:?}")).to_owned();
        Self { process, url, out }
    }

    /// The URL of the admin listener (--admin-listen), which the server prints next.
    #[allow(dead_code, reason = "not every test has operators")]
    pub(crate) fn admin(&mut self) -> String {
        let mut line = String::new();
        self.out.read_line(&mut line).expect("a line");
        let url = line.split("operators at ").nth(1).and_then(|url| url.split("/observer").next());
        url.unwrap_or_else(|| panic!("no address in {line:?}")).to_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
