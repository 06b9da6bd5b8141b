//! Runs the `main` of an example as a process, so that a test can send it real signals.
//!
//! The process is the test program itself. It runs the same test again, whose first call,
//! [`main_of_child`], then runs `main` and exits. This saves linking each example a second time.

use std::fmt::Debug;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{self, Child, Command, Stdio};
use std::{env, thread};

use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::rig::{self, Signal};
use crate::{Connection, DEADLINE, Request, Response, eventually, until};

/// The signals of service managers and of Ctrl-C.
pub const STOP_SIGNALS: [Signal; 2] = [Signal::TERM, Signal::INT];

const IS_CHILD: &str = "STREAMKEEPER_TEST_IS_PROGRAM";

/// In a process of [`Program::start`], runs `main` and exits with its result. Otherwise does
/// nothing. Call it first in a test.
pub fn main_of_child<E: Debug + 'static>(main: fn() -> Result<(), E>) {
    if env::var_os(IS_CHILD).is_some() {
        // The test's thread may already be in a runtime.
        let has_succeeded = thread::spawn(move || main().unwrap()).join().is_ok();
        process::exit(i32::from(!has_succeeded));
    }
}

/// A running program, in a new working directory. It is killed on drop.
#[derive(Debug)]
pub struct Program {
    child: Child,
    dir: TempDir,
}

impl Program {
    /// Starts the `main` that this test has passed to [`main_of_child`].
    pub fn start(variables: &[(&str, &str)]) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", thread::current().name().unwrap(), "--nocapture"]);
        // The developer's variables could name a real provider or server.
        command.env_clear();
        Self::spawn(command.env(IS_CHILD, "1").envs(variables.iter().copied()))
    }

    /// Starts any other program.
    pub fn spawn(command: &mut Command) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let output = File::create(dir.path().join("output")).unwrap();
        command.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
        Self { child: command.current_dir(&dir).spawn().unwrap(), dir }
    }

    /// The working directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Everything that the program has printed.
    pub fn output(&self) -> String {
        fs::read_to_string(self.dir().join("output")).unwrap()
    }

    /// Waits until the program prints this text.
    pub async fn prints(&self, text: &str) {
        eventually(text, async || self.output().contains(text)).await;
    }

    /// Waits until the program prints a URL, and returns its address.
    pub async fn printed_address(&self) -> SocketAddr {
        until(DEADLINE, "the program prints its URL", async || {
            let output = self.output();
            output.split_once("http://")?.1.split_once(char::is_whitespace)?.0.parse().ok()
        })
        .await
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        rig::signal(self.child.id(), signal).unwrap();
    }

    /// Waits for the exit, and checks that its code is 0.
    pub async fn succeeds(&mut self) {
        let exit = async || self.child.try_wait().unwrap();
        let status = until(DEADLINE, "the program exits", exit).await;
        assert!(status.success(), "{status}: {}", self.output());
    }

    /// Sends the signal while a route waits for `body`, and sends that body when the server has
    /// begun to stop. Returns the response, after checking that the program exits with 0.
    pub async fn stop_during(
        &mut self,
        signal: Signal,
        address: SocketAddr,
        request: &Request,
        body: &str,
    ) -> Response {
        let mut connection = connect(address).await;
        let more = format!("Content-Length: {}\r\nExpect: 100-continue\r\n", body.len());
        connection.write(&request.head(&more)).await;
        connection.head().await.expect("an interim response").expect(100);
        self.signal(signal);
        eventually("the port closes", async || TcpStream::connect(address).await.is_err()).await;
        connection.write(body.as_bytes()).await;
        let Some(response) = connection.try_response(request.method()).await else {
            panic!("no response after {signal:?}: {}", self.output());
        };
        drop(connection);
        self.succeeds().await;
        response
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until a program listens, and connects.
pub async fn connect(address: SocketAddr) -> Connection {
    eventually("the program listens", async || TcpStream::connect(address).await.is_ok()).await;
    Connection::open(address).await
}

/// Checks with each signal that a server at a fixed port finishes a running request with `status`.
pub async fn check_server(port: u16, request: Request, body: &str, status: u16) {
    let Some(address) = rig::fixed_address(port) else { return };
    for signal in STOP_SIGNALS {
        Program::start(&[]).stop_during(signal, address, &request, body).await.expect(status);
    }
}
