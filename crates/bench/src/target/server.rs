//! A server that can be started.

use std::path::Path;

/// A server that can be started.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// Its name in the report.
    pub(crate) name: String,
    /// The program and its arguments, with the placeholders `{port}` and `{dir}`.
    pub(super) command: Vec<String>,
    pub(crate) serves: Serves,
}

/// The requests that a target answers properly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Serves {
    /// All of Durable Streams.
    Protocol,
    /// Appends and live reads, without storing anything.
    Tokens,
    /// None: it has a constant response.
    Constant,
}

impl Target {
    pub(super) fn new(name: &str, program: &Path, arguments: &str, serves: Serves) -> Self {
        let program = program.to_string_lossy().into_owned();
        let arguments = arguments.split_whitespace().map(str::to_owned);
        let command = [program].into_iter().chain(arguments).collect();
        Self { name: name.to_owned(), command, serves }
    }
}
