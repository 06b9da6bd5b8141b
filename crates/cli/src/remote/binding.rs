//! `--incarnation`: binds a command that writes to one stream of all that ever had its name.

use clap::Args;
use streamkeeper_client::{Metadata, RequestError, Stream, StreamError};

use crate::terminal::exit::{Failure, Outcome};

/// The condition that the stream was not replaced.
#[derive(Debug, Args)]
pub(crate) struct Binding {
    /// Fail if the stream was replaced after `head --incarnation` printed this ID
    #[arg(long, value_name = "ID", value_parser = incarnation)]
    incarnation: Option<String>,
}

/// Refuses a mistyped id, which would look like that of a replaced stream.
fn incarnation(text: &str) -> Result<String, &'static str> {
    if text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        Ok(text.to_ascii_lowercase())
    } else {
        Err("expected the 32 hex digits that `streamkeeper head --incarnation` prints")
    }
}

impl Binding {
    /// Binds the stream if the flag is given. Refuses a server that would ignore the binding.
    pub(crate) async fn apply(&self, stream: Stream) -> Result<Stream, Failure> {
        let Some(incarnation) = &self.incarnation else { return Ok(stream) };
        let stream = stream.with_incarnation(incarnation);
        match stream.head().await {
            // The token may only write.
            Err(StreamError::Request(RequestError::Forbidden { .. })) => Ok(stream),
            found => reported(&stream, found?).map(|_| stream),
        }
    }
}

/// The incarnation of a stream, which other servers do not report.
pub(crate) fn reported(stream: &Stream, found: Metadata) -> Result<String, Failure> {
    found.incarnation.ok_or_else(|| {
        Failure::general(format!("{}: this server does not support --incarnation", stream.url()))
            .with_outcome(Some(Outcome::Unchanged))
    })
}
