//! Runs verbs of the command line against servers.
#![allow(dead_code, reason = "no test needs all of it")]

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};

use super::{BINARY, Server};

/// Variables of the environment of the tests that would change what a verb does.
const FOREIGN: [&str; 10] = [
    "STREAM_AUTH",
    "STREAM_CONTEXT",
    "http_proxy",
    "https_proxy",
    "all_proxy",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "no_proxy",
    "NO_PROXY",
];

impl Server {
    /// Starts a server that keeps its streams in memory.
    pub(crate) fn in_memory(arguments: &[&str]) -> Self {
        Self::start(&[&["--storage", "memory"], arguments].concat())
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        command(&self.url, arguments)
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("the verb runs")
    }

    /// Runs a verb that must succeed; returns what it prints.
    pub(crate) fn does(&self, arguments: &[&str]) -> String {
        succeeded(&mut self.command(arguments))
    }

    /// Runs a verb that must succeed with this standard input; returns its messages.
    pub(crate) fn takes(&self, arguments: &[&str], input: &[u8]) -> String {
        let output = self.fed(arguments, input);
        assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
        text(&output.stderr)
    }

    /// Runs a verb with this standard input.
    pub(crate) fn fed(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut verb = self.command(arguments);
        verb.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut verb = verb.spawn().expect("it starts");
        // A verb that refuses its input does not read all of it.
        let _ = verb.stdin.take().expect("its input").write_all(input);
        verb.wait_with_output().expect("it ends")
    }
}

/// A verb with a server in STREAM_URL, without contexts.
pub(crate) fn command(url: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command.args(arguments).env("STREAM_URL", url);
    command.env("STREAM_CONTEXTS", "/nonexistent/contexts.json").stdin(Stdio::null());
    for name in FOREIGN {
        command.env_remove(name);
    }
    command
}

/// Runs a command that must succeed; returns what it prints.
pub(crate) fn succeeded(command: &mut Command) -> String {
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{command:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A process that does not outlive a test that fails.
pub(crate) struct Started(pub(crate) Child);

impl Drop for Started {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A server that answers every request alike, and shows what it was asked.
pub(crate) struct Recorder {
    pub(crate) url: String,
    heads: Receiver<String>,
}

impl Recorder {
    /// Answers with this status and JSON.
    pub(crate) fn start(status: &'static str, body: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let (seen, heads) = channel();
        std::thread::spawn(move || {
            for connection in listener.incoming() {
                let mut connection = connection.expect("a connection");
                let head = read_head(&mut connection);
                let answer = format!(
                    "HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
                    body.len()
                );
                // Recorded first: the test looks as soon as the client has its answer.
                let is_over = seen.send(head).is_err();
                // The test may have ended.
                let _ = connection.write_all(answer.as_bytes());
                if is_over {
                    return;
                }
            }
        });
        Self { url, heads }
    }

    /// The heads of all requests so far.
    pub(crate) fn seen(&self) -> String {
        self.heads.try_iter().collect()
    }
}

pub(crate) fn read_head(connection: &mut TcpStream) -> String {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        connection.read_exact(&mut byte).expect("a request");
        head.extend(byte);
    }
    text(&head)
}
