//! A stream with one writer and its readers, and all that they know about it.

use std::cell::Cell;

use streamkeeper_testkit::{Client, Request};

use super::script::Script;
use super::server::RestartedServer;

/// One stream. All its clients run in one thread.
pub(super) struct Pipe<'a> {
    pub(super) server: &'a RestartedServer,
    pub(super) name: String,
    pub(super) script: Script,
    /// Number of bytes that any client has seen: they must stay.
    seen: Cell<usize>,
    /// Whether a body may have ended properly.
    pub(super) may_be_closed: Cell<bool>,
}

/// The end of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Tail {
    pub(super) offset: String,
    pub(super) position: usize,
    pub(super) is_closed: bool,
}

impl<'a> Pipe<'a> {
    pub(super) fn new(server: &'a RestartedServer, name: String, script: Script) -> Self {
        Self { server, name, script, seen: Cell::new(0), may_be_closed: Cell::new(false) }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/v1/stream/{}", self.server.address, self.name)
    }

    /// Asks for the end of the stream until there is an answer, and checks it. `None` if the stream
    /// does not exist.
    pub(super) async fn tail(&self) -> Option<Tail> {
        loop {
            self.server.until_up().await;
            let seen = self.seen.get();
            let request = Request::stream("HEAD", &self.name);
            let Ok(answer) = Client::new(self.server.address).send(&request).await else {
                continue;
            };
            if answer.status == 404 {
                assert_eq!(seen, 0, "{}: {seen} bytes are lost with the stream", self.name);
                return None;
            }
            assert_eq!(answer.status, 200, "{}: {}", self.name, answer.summary());
            let offset = answer.header("Stream-Next-Offset").expect("an offset").to_owned();
            let position = answer.position().and_then(|end| usize::try_from(end).ok());
            let position = position.expect("a position");
            let tail = Tail { offset, position, is_closed: answer.closed() };
            self.check(seen, &tail);
            return Some(tail);
        }
    }

    /// Checks an end of the stream that was reported after so many bytes had been seen.
    fn check(&self, seen: usize, tail: &Tail) {
        let name = &self.name;
        let whole = self.script.bytes.len();
        assert!(tail.position >= seen, "{name}: {seen} bytes were readable before {tail:?}");
        assert!(tail.position <= whole, "{name}: only {whole} bytes were written, but {tail:?}");
        assert!(self.script.is_complete(tail.position), "{name}: half a message before {tail:?}");
        if tail.is_closed {
            assert!(self.may_be_closed.get(), "{name}: closed, but no body has ended: {tail:?}");
            assert_eq!(tail.position, whole, "{name}: closed too early");
        }
        self.note(tail.position);
    }

    /// Checks data that a reader got from this position.
    pub(super) fn check_data(&self, from: usize, data: &[u8]) {
        if let Some(difference) = self.script.difference(from, data) {
            panic!("{}: read from {from}, {difference}", self.name);
        }
        self.note(from + data.len());
    }

    fn note(&self, position: usize) {
        let more = position.saturating_sub(self.seen.get());
        self.seen.set(self.seen.get() + more);
        self.server.seen.set(self.server.seen.get() + more);
    }
}
