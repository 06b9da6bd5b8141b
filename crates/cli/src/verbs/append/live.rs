//! `append --live`: the input as one live append, whose data can be read as it comes.

use bytes::Bytes;
use bytesize::ByteSize;
use futures::{StreamExt, stream};
use streamkeeper_client::{AppendError, LiveAppendError, LiveAppended, RequestError, Stream};

use crate::messages::input::Input;
use crate::terminal::exit::{Code, Failure};
use crate::terminal::interrupted;
use crate::terminal::notes::note;

/// Maximum number of lines that are sent together.
const MAX_LINES: usize = 10_000;

/// The cause of the end of the input.
enum End {
    /// All of it was read.
    Whole,
    Stopped,
    Failed(Failure),
}

/// Appends the input until it ends, and closes the stream if it was whole.
pub(super) async fn append(stream: &Stream, input: Input, closes: bool) -> Result<(), Failure> {
    let mut end = End::Whole;
    let appended = {
        // The lines of one read of the input are sent together.
        let pieces = pieces(input, &mut end).ready_chunks(MAX_LINES);
        let pieces = pieces.map(|pieces| Bytes::from(pieces.concat()));
        tokio::select! {
            biased;
            () = interrupted_twice() => return Err(super::stopped_at_once()),
            appended = stream.append_live(pieces) => appended,
        }
    };
    let LiveAppended { next_offset, bytes, .. } = appended.map_err(explained)?;
    let written = ByteSize::b(bytes);
    match end {
        End::Failed(failure) if bytes == 0 => Err(failure.then("Nothing was written")),
        End::Failed(failure) => {
            let rest = "before it are written, the rest of the input is not";
            Err(failure.then(format!("{written} {rest}")))
        }
        End::Stopped => {
            note(format_args!("acknowledged: {written}"));
            Err(Failure::new(Code::Interrupted, "interrupted"))
        }
        End::Whole => {
            if closes {
                let closed = stream.close().if_ends_at(next_offset).await;
                closed.map_err(|error| Failure::from(error).after_changes())?;
            }
            let closed = if closes { ", and closed" } else { "" };
            note(format_args!("acknowledged: {written}{closed}"));
            Ok(())
        }
    }
}

/// The data of the input as it comes, until Ctrl-C.
fn pieces(input: Input, end: &mut End) -> impl futures::Stream<Item = Bytes> {
    let stop = Box::pin(interrupted());
    stream::unfold((input, end, stop), async |(mut input, end, mut stop)| {
        let piece = tokio::select! {
            biased;
            () = &mut stop => {
                *end = End::Stopped;
                None
            }
            piece = input.next_piece() => piece.unwrap_or_else(|failure| {
                *end = End::Failed(failure);
                None
            }),
        };
        piece.map(|piece| (piece, (input, end, stop)))
    })
}

async fn interrupted_twice() {
    interrupted().await;
    interrupted().await;
}

fn explained(failed: LiveAppendError) -> Failure {
    let LiveAppendError { error, stored, .. } = failed;
    let failure = match error {
        AppendError::OffsetMismatch { context, .. } => Failure::new(
            Code::Conflict,
            format!(
                "{}: another client has appended to the stream, but --live must be the only writer. For several writers, omit --live.",
                context.url
            ),
        ),
        AppendError::TooLarge { context, detail } => {
            Failure::general(format!("{}: not written: {detail}", context.url))
                .then("If a proxy limits the size of requests, try again without --live")
        }
        AppendError::Request(RequestError::Protocol { context, reason }) => {
            Failure::general(format!("{}: unexpected answer: {reason}", context.url))
                .then("If this server is not Streamkeeper, try again without --live")
        }
        error => error.into(),
    };
    match stored.bytes {
        0 => failure,
        bytes => failure
            .after_changes()
            .then(format!("At least {} of the input were written", ByteSize::b(bytes))),
    }
}
