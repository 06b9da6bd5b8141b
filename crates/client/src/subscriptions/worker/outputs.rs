//! The fenced writers of one attempt at a message.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::open_writer::Output;
use super::step::Surroundings;
use super::wire::Grant;
use crate::writer::Fence;
use crate::{Client, Stream, StreamOffset, Writer, WriterError};

/// The refusals of a stream that is down on its own. Retries would keep the handler from other
/// streams, whereas a failed attempt pauses only its own.
const SUSPENDED: &[&str] = &["quarantined", "restarting"];

/// A writer's question whether its hold still exists. The worker drops it if not.
pub(super) struct Confirmation {
    pub(super) fence: u64,
    pub(super) confirmed: oneshot::Sender<()>,
}

/// The way to the worker's loop. Each writer of a running step has at most one question in it.
pub(super) type Confirmations = mpsc::UnboundedSender<Confirmation>;

/// The writers of an attempt. The default is that of an item whose output cannot be fenced.
#[derive(Clone, Default)]
pub(in crate::subscriptions) struct Outputs(Option<Arc<Attempt>>);

struct Attempt {
    client: Client,
    producer: String,
    fence: Fence,
    writers: Mutex<Writers>,
}

#[derive(Default)]
struct Writers {
    by_url: BTreeMap<String, Writer>,
    /// Whether the handler has ended, so that no more are opened.
    is_closed: bool,
}

impl Outputs {
    /// `end` is the offset after the message.
    pub(super) fn fenced(grant: &Grant, end: StreamOffset, surroundings: &Surroundings) -> Self {
        let confirmations = surroundings.confirmations.clone();
        let fence = grant.fence;
        let is_held = move || {
            let (confirmed, answer) = oneshot::channel();
            // If the worker has ended, this drops the question.
            let _ = confirmations.send(Confirmation { fence, confirmed });
            answer.map(|answer| answer.is_ok()).boxed()
        };
        Self(Some(Arc::new(Attempt {
            client: surroundings.output_client.clone(),
            producer: grant.producer.clone(),
            fence: Fence { input_end: end, is_held: Arc::new(is_held) },
            writers: Mutex::default(),
        })))
    }

    /// Returns the stream of an output, with the attempt's one writer for it.
    pub(super) fn writer(&self, output: Output) -> Result<(Stream, Writer), WriterError> {
        let attempt = self.0.as_ref().ok_or(WriterError::Unfenced(
            "only a worker with `single` has fenced writers, because a larger batch can change \
             between attempts",
        ))?;
        let stream = failing_if_suspended(output.into_stream(&attempt.client)?);
        let mut writers = attempt.writers.lock();
        if writers.is_closed {
            return Err(WriterError::Unfenced("the attempt has ended"));
        }
        let start = || stream.writer(&attempt.producer).start_fenced(attempt.fence.clone());
        let writer = writers.by_url.entry(stream.url().to_owned()).or_insert_with(start).clone();
        Ok((stream, writer))
    }

    /// Accepts no more writers and items, and waits until the accepted items are stored. Returns
    /// whether there is a writer.
    pub(super) async fn flush(&self) -> Result<bool, WriterError> {
        let writers = self.close();
        futures::future::try_join_all(writers.iter().map(Writer::finish)).await?;
        Ok(!writers.is_empty())
    }

    /// Ends the writers, and drops their unconfirmed items. The next attempt repeats those.
    pub(super) fn end(&self) {
        self.close().iter().for_each(Writer::discard);
    }

    /// Accepts no more writers, and returns all.
    fn close(&self) -> Vec<Writer> {
        let Some(attempt) = &self.0 else { return Vec::new() };
        let mut writers = attempt.writers.lock();
        writers.is_closed = true;
        writers.by_url.values().cloned().collect()
    }
}

fn failing_if_suspended(mut stream: Stream) -> Stream {
    let mut retry = stream.client.0.retry.clone();
    retry.final_codes = SUSPENDED;
    // The policy was valid before.
    stream.client = stream.client.with_retry(retry).unwrap_or(stream.client);
    stream
}

/// The writers are no part of an item's value.
impl PartialEq for Outputs {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Outputs {}

impl fmt::Debug for Outputs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outputs").finish_non_exhaustive()
    }
}
