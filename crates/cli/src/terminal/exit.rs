//! Exit codes, and error messages that say what to do next.

use std::error::Error;
use std::fmt;
use std::io;
use std::process::ExitCode;

use super::notes::note_error;

/// The path at which a server has its streams by default.
pub(crate) const MOUNT: &str = "/v1/stream";

/// The next step for a name that does not exist.
const LIST: &str = "`streamkeeper list` shows which do";

/// The exit code of a failure. Usage errors (2) are clap's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    General = 1,
    Usage = 2,
    NotFound = 3,
    Conflict = 4,
    Unauthorized = 5,
    Unavailable = 6,
    Interrupted = 130,
}

/// What a failed command has done to the server's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Unchanged,
    /// Only earlier requests of the command have changed something.
    PartlyDone,
    Unknown,
}

impl Outcome {
    fn sentence(self) -> &'static str {
        match self {
            Self::Unchanged => "Nothing was changed",
            Self::PartlyDone => "Nothing more was changed",
            Self::Unknown => "It is not known whether the server executed it",
        }
    }
}

/// The failure of a verb.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: Code,
    message: String,
    outcome: Option<Outcome>,
    /// The sentences after the outcome.
    advice: String,
    /// The next step if a stream does not exist, unless a similar name exists.
    missing: Option<&'static str>,
    /// Prints no message, because the reader of standard output has closed it.
    quiet: bool,
}

impl Failure {
    pub(crate) fn new(code: Code, message: impl fmt::Display) -> Self {
        let message = message.to_string();
        Self { code, message, outcome: None, advice: String::new(), missing: None, quiet: false }
    }

    pub(crate) fn general(message: impl fmt::Display) -> Self {
        Self::new(Code::General, message)
    }

    /// A failure without a message, for when the reader of the output has closed it.
    pub(crate) fn quiet() -> Self {
        Self { quiet: true, ..Self::general("") }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.quiet
    }

    pub(crate) fn interrupted() -> Self {
        Self::new(Code::Interrupted, "interrupted")
    }

    pub(crate) fn usage(message: impl fmt::Display) -> Self {
        Self::new(Code::Usage, message)
    }

    /// There is no such stream.
    pub(crate) fn missing(message: impl fmt::Display) -> Self {
        Self::missing_with(format!("{message}."), LIST)
    }

    /// There is no such stream, and this is what to do.
    pub(crate) fn missing_with(message: impl fmt::Display, next: &'static str) -> Self {
        Self { missing: Some(next), ..Self::new(Code::NotFound, message) }
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.missing.is_some()
    }

    /// Adds the name of a similar stream.
    pub(crate) fn suggest(self, name: Option<String>) -> Self {
        match name {
            Some(name) => self.instead(format!("Did you mean {name}?")),
            None => self,
        }
    }

    /// Replaces the next step for a stream that does not exist.
    pub(crate) fn instead(mut self, next: impl fmt::Display) -> Self {
        self.missing = None;
        self.then(next)
    }

    /// Adds that the server may have no streams at this URL.
    pub(crate) fn suggest_other_url(mut self, url: &str) -> Self {
        if url.ends_with(MOUNT) {
            // Other servers of the protocol have this path, too, and do not list their streams.
            if self.missing == Some(LIST) {
                self.missing = Some("Check the name, and --url");
            }
            return self;
        }
        self.instead(format!(
            "Or --url is wrong: the server lists no streams at {url}. The default path is /v1/stream."
        ))
    }

    /// The same failure with a sentence in front.
    pub(crate) fn after(mut self, said: impl fmt::Display) -> Self {
        self.message = format!("{said}: {}", self.message);
        self
    }

    /// The same failure with a further sentence.
    pub(crate) fn then(mut self, said: impl fmt::Display) -> Self {
        self.advice = sentences(&[&self.advice, &said.to_string()]);
        self
    }

    /// The same failure with its effect on the server's data.
    pub(crate) fn with_outcome(self, outcome: Option<Outcome>) -> Self {
        Self { outcome, ..self }
    }

    /// Whether the failed request may have changed the server's data.
    pub(crate) fn may_have_changed(&self) -> bool {
        self.outcome == Some(Outcome::Unknown)
    }

    /// The same failure of one request, after others of the command have changed something.
    pub(crate) fn after_changes(mut self) -> Self {
        if self.outcome == Some(Outcome::Unchanged) {
            self.outcome = Some(Outcome::PartlyDone);
        }
        self
    }

    /// Prints the message now. What remains is the exit code.
    pub(crate) fn reported(self) -> Self {
        self.print();
        Self { code: self.code, ..Self::quiet() }
    }

    pub(crate) fn report(self) -> ExitCode {
        self.print();
        ExitCode::from(self.code as u8)
    }

    pub(crate) fn print(&self) {
        if !self.quiet {
            note_error(format_args!("streamkeeper: {self}"));
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.outcome.map_or("", Outcome::sentence) {
            "" if self.advice.is_empty() && self.missing.is_none() => self.message.clone(),
            outcome => sentences(&[&self.message, outcome, &self.advice]),
        };
        f.write_str(&without_numbers(&text))?;
        self.missing.map_or(Ok(()), |next| write!(f, " {next}."))
    }
}

/// Joins sentences whose last full stop may be missing.
pub(crate) fn sentences(parts: &[&str]) -> String {
    let parts = parts.iter().map(|part| part.trim()).filter(|part| !part.is_empty());
    let ended = parts.map(|part| {
        if part.ends_with(['.', '?', '!']) { part.to_owned() } else { format!("{part}.") }
    });
    ended.collect::<Vec<_>>().join(" ")
}

/// Removes the numbers of errors of the operating system, such as ` (os error 2)`.
fn without_numbers(message: &str) -> String {
    let mut parts = message.split(" (os error ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.split_once(')').map_or("", |(_, rest)| rest))
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let quiet = error.kind() == io::ErrorKind::BrokenPipe;
        Self { quiet, ..Self::general(error) }
    }
}

impl From<Box<dyn Error>> for Failure {
    fn from(error: Box<dyn Error>) -> Self {
        error.downcast::<io::Error>().map_or_else(Self::general, |error| Self::from(*error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_errors_are_left_out() {
        let error = io::Error::from_raw_os_error(2);
        let message = format!("cannot read x: {error}. Is it there?");
        assert_eq!(
            without_numbers(&message),
            "cannot read x: No such file or directory. Is it there?"
        );
        assert_eq!(without_numbers("plain (text)"), "plain (text)");
    }

    #[test]
    fn only_the_outcome_is_reworded_after_changes() {
        let failure = Failure::general("proxy: Nothing was changed here").then("Try again");
        let failure = failure.with_outcome(Some(Outcome::Unchanged)).after_changes();
        let said = "proxy: Nothing was changed here. Nothing more was changed. Try again.";
        assert_eq!(failure.to_string(), said);
    }

    #[test]
    fn sentences_end_once() {
        assert_eq!(sentences(&["a: b.", "", "Is it c?", "Do d"]), "a: b. Is it c? Do d.");
    }
}
