//! The task that copies the events of a model into the stream of its answer.

use std::error::Error;
use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use streamkeeper_protocol::{MessageSplitter, ProducerId};
use tokio::time::{sleep, timeout};

use super::blocks::{blocks, last_blocks};
use super::ending::Ending;
use super::error::{RETRY_PAUSE, RETRY_TIMEOUT, retry};
use super::stored::{StoredAnswer, event_stream};
use crate::{AppendRequest, LiveAppendRequest, Producer};

/// Silence after which a comment shows readers that the writer is alive.
const HEARTBEAT: Duration = Duration::from_secs(5);
const MAX_EVENT_BYTES: usize = 8 << 20;
/// Maximum number of a model's pieces in one append.
const MAX_PIECES: usize = 64;

type Pieces = BoxStream<'static, Result<Bytes, String>>;

/// Starts the task. A shutdown waits until it has stored the last event.
pub(super) fn start<T: Into<Bytes>, E: Display>(
    answer: StoredAnswer,
    model: impl Stream<Item = Result<T, E>> + Send + 'static,
) {
    let pieces = AssertUnwindSafe(model).catch_unwind().map(|piece| {
        piece.map_err(|_| "the model panicked")?.map(Into::into).map_err(|error| error.to_string())
    });
    let runtime = &answer.keeper.system.runtime;
    let running = runtime.running_answers.subscribe();
    let recording = record(answer.clone(), pieces.boxed());
    runtime.writes.spawn("answer", recording.map(|()| drop(running)));
}

async fn record(answer: StoredAnswer, pieces: Pieces) {
    let ending = tokio::select! {
        biased;
        () = answer.keeper.system.runtime.ending.begun() => Ending::INTERRUPTED,
        // This ending is stored only if the stream is still open.
        () = interrupted(&answer) => Ending::INTERRUPTED,
        copied = copy(&answer, pieces) => {
            let Err(error) = copied else { return };
            tracing::error!(stream = %answer.name, %error, "answer failed");
            Ending::FAILED
        }
    };
    if let Err(error) = retry(RETRY_TIMEOUT, || answer.end(ending, None)).await {
        tracing::warn!(stream = %answer.name, %error, "last event of an answer not stored");
    }
}

/// Waits until the stream takes no more events, so that a silent model is stopped, too.
async fn interrupted(answer: &StoredAnswer) {
    loop {
        match answer.keeper.append_live(&answer.name, LiveAppendRequest::default()).await {
            Ok(append) => return drop(append.interrupted().await),
            Err(error) if error.is_retryable() => sleep(RETRY_PAUSE).await,
            Err(_) => return,
        }
    }
}

/// Stores whole events as a producer, so that a repeated append is stored once.
async fn copy(answer: &StoredAnswer, pieces: Pieces) -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut producer = Producer { id: ProducerId::parse(b"answer")?, epoch: 0, seq: 0 };
    let mut splitter = MessageSplitter::new(&event_stream(), MAX_EVENT_BYTES);
    let mut pieces = pieces.ready_chunks(MAX_PIECES);
    loop {
        let mut text = String::new();
        let collected = timeout(HEARTBEAT, collect(&mut pieces, &mut splitter, &mut text)).await;
        let is_finished = collected.unwrap_or(Ok(false));
        let close = is_finished == Ok(true);
        if text.is_empty() && !close {
            text += ": heartbeat\n\n";
        }
        let request = AppendRequest { close, ..AppendRequest::messages(text) };
        let append = || answer.append(request.clone().producer(producer.clone()));
        if !retry(RETRY_TIMEOUT, append).await? || is_finished? {
            return Ok(());
        }
        producer.seq += 1;
    }
}

/// Adds the next whole events to `text`, also those before an error. Returns whether the model has
/// finished. Cancel safe.
async fn collect(
    pieces: &mut (impl Stream<Item = Vec<Result<Bytes, String>>> + Unpin),
    splitter: &mut MessageSplitter,
    text: &mut String,
) -> Result<bool, String> {
    while text.is_empty() {
        let Some(ready) = pieces.next().await else {
            text.extend(splitter.finish().map(|rest| last_blocks(rest.payload())).transpose()?);
            return Ok(true);
        };
        for piece in ready {
            text.extend(splitter.push(piece?).map(|events| blocks(events.payload())));
            splitter.check().map_err(|error| error.to_string())?;
        }
    }
    Ok(false)
}
