//! The way in which a handler opens the writer for its output.

use futures::FutureExt;
use futures::future::BoxFuture;
use streamkeeper_protocol::StreamName;

use super::outputs::Outputs;
use crate::subscriptions::WorkItem;
use crate::writer::Continuation;
use crate::{AppendError, Client, CreateError, Stream, Writer, WriterError};

/// The stream to which a handler writes: a name on the server of the subscription, or a [`Stream`]
/// of any client. See [`WorkItem::writer`].
#[derive(Debug, Clone)]
pub struct Output(Target);

#[derive(Debug, Clone)]
enum Target {
    Name(String),
    Stream(Stream),
}

impl From<String> for Output {
    fn from(name: String) -> Self {
        Self(Target::Name(name))
    }
}

impl From<&String> for Output {
    fn from(name: &String) -> Self {
        name.clone().into()
    }
}

impl From<&str> for Output {
    fn from(name: &str) -> Self {
        name.to_owned().into()
    }
}

impl From<&Stream> for Output {
    fn from(stream: &Stream) -> Self {
        Self(Target::Stream(stream.clone()))
    }
}

impl Output {
    pub(super) fn into_stream(self, client: &Client) -> Result<Stream, WriterError> {
        match self.0 {
            Target::Stream(stream) => Ok(stream),
            Target::Name(name) => match check_name(&name) {
                Ok(()) => Ok(client.stream(&name)),
                Err(reason) => Err(WriterError::InvalidName { name, reason }),
            },
        }
    }
}

/// Refuses a name whose URL would lead to another stream, and a URL that would become a name.
fn check_name(name: &str) -> Result<(), String> {
    if name.starts_with("http://") || name.starts_with("https://") {
        return Err("it is a URL. For another server, pass a `Stream` of its client".to_owned());
    }
    if name.starts_with('/') {
        return Err("it begins with a slash".to_owned());
    }
    StreamName::new(name).map(drop).map_err(|invalid| invalid.to_string())
}

/// The request for a handler's writer. Await it. See [`WorkItem::writer`].
#[derive(Debug)]
#[must_use = "the writer is opened when this is awaited"]
pub struct OpenWriter {
    outputs: Outputs,
    output: Output,
    replays: bool,
}

impl WorkItem {
    /// Opens a writer that stores the output for this message exactly once, even if the handler
    /// runs again, or an earlier worker still runs. It needs a worker with
    /// [`single`](super::Worker::single).
    ///
    /// `output` is the name of a stream on the subscription's server, in the same form as
    /// [`path`](Self::path). For another server or content type, pass a `&Stream`. A missing stream
    /// is created, with the content type of that handle, or as JSON. A second call for the same
    /// stream returns the same writer.
    ///
    /// An earlier attempt may have stored a part of the output. So before the first append, do one
    /// of these, but not both:
    ///
    /// * Read the writer's [`count`](Writer::count), and append only what follows. It begins at the
    ///   number of items that earlier attempts at this message have stored, and is never `None`.
    /// * Open the writer with [`replay`](OpenWriter::replay), and append everything.
    ///
    /// The worker flushes the writer before it acknowledges the message, and does not close the
    /// stream. If the attempt fails or is cancelled, the writer ends, and drops its unconfirmed
    /// items. If the stream is quarantined or restarting, the writer fails without retries, so that
    /// the handler is free for other streams.
    ///
    /// The output is not exact after a restore that returns input, output and subscription to
    /// different moments, or that takes less than a lease while workers run. Nor is it after the
    /// subscription is created again. Each input stream takes one of the output's 500,000 producers.
    ///
    /// ```
    /// # use streamkeeper_client::{Client, DataBatch, subscriptions::WorkItem};
    /// # async fn example(client: Client) {
    /// let worker = client.subscription("words").worker("splitter").single();
    /// let split = async |item: &WorkItem, batch: &DataBatch| {
    ///     let output = item.writer(format!("words/{}", item.path)).replay().await?;
    ///     for sentence in batch.items::<String>()? {
    ///         for word in sentence.split(' ') {
    ///             output.append_json(word).await?;
    ///         }
    ///     }
    ///     Ok(())
    /// };
    /// worker.run(split).await;
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`WriterError::Unfenced`] without `single`, or if the attempt has ended.
    /// [`WriterError::InvalidName`] for a URL, a leading slash, or a name that no stream can have,
    /// such as one with a segment `..`. Otherwise, a request has failed.
    pub fn writer(&self, output: impl Into<Output>) -> OpenWriter {
        OpenWriter { outputs: self.outputs.clone(), output: output.into(), replays: false }
    }
}

impl OpenWriter {
    /// Skips as many items as earlier attempts at this message have stored, without comparing them.
    /// Use it if each attempt produces the same output.
    pub fn replay(mut self) -> Self {
        self.replays = true;
        self
    }

    async fn open(self) -> Result<Writer, WriterError> {
        let (stream, writer) = self.outputs.writer(self.output)?;
        if self.replays {
            writer.continue_by(Continuation::Replay)?;
        }
        match writer.claim().await {
            Err(WriterError::Failed { error: AppendError::NotFound { .. }, .. }) => {
                create(&stream).await?;
                writer.claim().await?;
            }
            claimed => claimed?,
        }
        Ok(writer)
    }
}

impl IntoFuture for OpenWriter {
    type Output = Result<Writer, WriterError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.open().boxed()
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
