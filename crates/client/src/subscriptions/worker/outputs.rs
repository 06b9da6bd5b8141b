//! The fenced writers of one attempt at a message.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::wire::Grant;
use crate::subscriptions::WorkItem;
use crate::writer::Fence;
use crate::{AppendError, CreateError, Stream, StreamOffset, Writer, WriterError};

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
    pub(super) fn fenced(grant: &Grant, end: StreamOffset, confirmations: Confirmations) -> Self {
        let fence = grant.fence;
        let is_held = move || {
            let (confirmed, answer) = oneshot::channel();
            // If the worker has ended, this drops the question.
            let _ = confirmations.send(Confirmation { fence, confirmed });
            answer.map(|answer| answer.is_ok()).boxed()
        };
        Self(Some(Arc::new(Attempt {
            producer: grant.producer.clone(),
            fence: Fence { input_end: end, is_held: Arc::new(is_held) },
            writers: Mutex::default(),
        })))
    }

    fn writer(&self, stream: &Stream) -> Result<Writer, WriterError> {
        let attempt = self.0.as_ref().ok_or(WriterError::Unfenced(
            "only a worker with `single` has fenced writers, because a larger batch can change \
             between attempts",
        ))?;
        let mut writers = attempt.writers.lock();
        if writers.is_closed {
            return Err(WriterError::Unfenced("the attempt has ended"));
        }
        let start = || stream.writer(&attempt.producer).start_fenced(attempt.fence.clone());
        Ok(writers.by_url.entry(stream.url().to_owned()).or_insert_with(start).clone())
    }

    /// Accepts no more writers and items, and waits until the accepted items are stored. Returns
    /// whether there is a writer.
    pub(super) async fn flush(&self) -> Result<bool, WriterError> {
        let writers = self.close();
        futures::future::try_join_all(writers.iter().map(Writer::detach)).await?;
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

impl WorkItem {
    /// Returns a writer that stores the output for this message exactly once, even if the handler
    /// runs again, or an earlier worker still runs. It needs a worker with
    /// [`single`](super::Worker::single).
    ///
    /// Its [`count`](Writer::count) begins at the number of items that earlier attempts at this
    /// message have stored, and is never `None`. Continue after them. A second call for the same
    /// stream returns the same writer. A missing stream is created, with the content type of the
    /// handle, or as JSON.
    ///
    /// The worker flushes the writer before it acknowledges the message, and does not close the
    /// stream. If the attempt fails or is cancelled, the writer ends, and drops its unconfirmed
    /// items.
    ///
    /// The output is not exact after a restore that returns input, output and subscription to
    /// different moments, or that takes less than a lease while workers run. Nor is it after the
    /// subscription is created again. Each input stream takes one of the output's 500,000 producers.
    ///
    /// ```
    /// # use streamkeeper_client::{Client, DataBatch, subscriptions::WorkItem};
    /// # async fn example(client: Client) {
    /// let worker = client.subscription("agents").worker("agent").single();
    /// let answer = async |item: &WorkItem, batch: &DataBatch| {
    ///     let output = item.writer(&client.stream(&format!("out/{}", item.path))).await?;
    ///     let stored = output.count().await?.unwrap_or(0);
    ///     for word in batch.text()?.split(' ').skip(stored as usize) {
    ///         output.append_json(word).await?;
    ///     }
    ///     Ok(())
    /// };
    /// worker.run(answer).await;
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`WriterError::Unfenced`] without `single`, or if the attempt has ended. Otherwise, a request
    /// has failed.
    pub async fn writer(&self, stream: &Stream) -> Result<Writer, WriterError> {
        let writer = self.outputs.writer(stream)?;
        // The first count claims the producer.
        match writer.count().await {
            Err(WriterError::Failed { error: AppendError::NotFound { .. }, .. }) => {
                create(stream).await?;
                writer.count().await?
            }
            counted => counted?,
        };
        Ok(writer)
    }
}

async fn create(stream: &Stream) -> Result<(), WriterError> {
    let content_type = stream.known_content_type();
    match stream.create().content_type(content_type.as_deref().unwrap_or("application/json")).await
    {
        Err(CreateError::Request(error)) => {
            Err(WriterError::Failed { error: error.into(), outcome_unknown: false })
        }
        // Another program may have created it with other settings. If not, the claim fails.
        _ => Ok(()),
    }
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
