//! `tail` of several streams with a connection for each: other servers of the protocol do not
//! follow several streams on one.

use futures::future::join_all;

use super::{RELATIVE_OFFSETS, Tail};
use crate::messages::form::{Form, Template};
use crate::terminal::exit::{Code, Failure};

impl Tail {
    /// Whether the server of a stream is not Streamkeeper. A stream that cannot be read leaves that
    /// open, so the answer is `false`.
    pub(super) async fn is_elsewhere(&self, stream: &str) -> Result<bool, Failure> {
        match self.connection.stream(stream)?.head().await.map_err(Failure::from) {
            Ok(found) => Ok(!found.has_extension(RELATIVE_OFFSETS)),
            Err(failure) if failure.code == Code::Unavailable => Err(failure),
            Err(_) => Ok(false),
        }
    }

    /// Prints the last messages of each stream, and with -f the new ones of all.
    pub(super) async fn run_each(&self) -> Result<(), Failure> {
        let form = match Form::chosen(self.format.as_ref(), self.connection.output)? {
            Form::Plain => Form::Template(Template::with_name()),
            form => form,
        };
        let ended = join_all(self.streams.iter().map(|stream| async {
            // The other streams continue, so the failure of one is reported at once.
            self.run_one(stream, form.clone()).await.map_err(|failure| match failure.code {
                Code::Interrupted => failure,
                _ => failure.reported(),
            })
        }));
        ended.await.into_iter().fold(Ok(()), Result::and)
    }
}
