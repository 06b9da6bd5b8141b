//! Answers of language models, stored as the npm and Python packages store them.

mod blocks;
mod ending;
mod error;
mod reader;
mod stored;
mod writer;

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;

use self::ending::Ending;
pub use self::error::AnswerError;
use self::error::{Result, retry};
pub use self::reader::AnswerEvents;
use self::stored::StoredAnswer;
use crate::{IntoStreamName, Streamkeeper};

/// Time for which a call is repeated while its stream is unavailable.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps, resumes and stops answers that consist of server-sent events. Cheap to clone.
///
/// An answer survives a restart of its stream. If it does not finish, it gets a last event in the
/// format of its first one: that of the AI SDK, OpenAI, Anthropic or AG-UI, or a plain one.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use futures::{TryStreamExt, stream};
/// use streamkeeper::{Answers, Streamkeeper};
///
/// let answers = Answers::new(Streamkeeper::builder().memory().start().await?);
/// let model = stream::iter(["data: Hel", "lo\n\n"].map(Ok::<_, std::io::Error>));
/// // The first client leaves at once.
/// drop(answers.keep("chats/7", model).await?);
/// let events = answers.resume("chats/7").await?.ok_or("no answer")?;
/// assert!(events.try_collect::<Vec<_>>().await?.concat().ends_with(b"data: Hello\n\n"));
/// # Ok(())
/// # }
/// ```
///
/// # Failures
///
/// | event | result |
/// |---|---|
/// | the stream's actor restarts, or the storage is down for less than 60 s | the answer continues; nothing is lost or repeated |
/// | you call `stop`, or `keep` with the same name | the model's stream is dropped at once; readers receive `stopped` or `replaced` |
/// | the model fails or panics, or an event exceeds 8 MiB | readers receive the events so far, then `failed`. The cause is logged |
/// | the model's stream ends with an unfinished event, or with text that is not an event | that text is dropped; readers receive `failed` |
/// | you call `begin_drain`, or `serve_until` begins to stop | the answer and its readers continue. `serve_until` waits for them until its deadline |
/// | that deadline passes | connected readers receive `unavailable`, or `interrupted` if the shutdown reaches them first |
/// | the stream is quarantined | the model's stream is dropped; connected readers receive `unavailable` after 60 s |
/// | you call `shutdown` | the answer ends as `interrupted` |
/// | the process is killed | if streams are stored on disk, the next reader receives the text so far, then `interrupted` after 20 s |
///
/// # Limits
///
/// * If you serve the streams over HTTP, the npm and Python packages can resume and stop these
///   answers. This type cannot resume or stop an answer that a package wrote.
/// * Do not fork an answer. The next `keep` would delete the answer and then fail, because the fork
///   reserves the name.
/// * For other streamed data, such as a build log, use [`Streamkeeper::append_live`], which does
///   not retry. After an error, compare the stream's end with `LiveAppend::next_offset` to see what
///   was stored.
#[derive(Debug, Clone)]
pub struct Answers {
    keeper: Streamkeeper,
    ttl: Duration,
}

impl Answers {
    /// Creates a handle for the answers in a system.
    pub fn new(keeper: Streamkeeper) -> Self {
        Self { keeper, ttl: Duration::from_secs(86_400) }
    }

    /// Sets the time after its last use at which an answer is deleted. Default: one day.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }

    /// Records `model` in the background, and returns the events for the first client. An earlier
    /// answer with this name is stopped and replaced.
    ///
    /// `model` yields the text of server-sent events, cut anywhere. It is dropped when the answer
    /// is stopped or replaced. An error, a panic, an event of more than 8 MiB or a body that ends
    /// with half an event is logged, and ends the answer as `failed`. If this future is dropped,
    /// the answer may end as `interrupted`.
    pub async fn keep<T: Into<Bytes>, E: Display>(
        &self,
        name: impl IntoStreamName,
        model: impl Stream<Item = Result<T, E>> + Send + 'static,
    ) -> Result<AnswerEvents> {
        let name = name.into_stream_name()?;
        let replace = || StoredAnswer::replace(&self.keeper, &name, self.ttl);
        let answer = retry(START_TIMEOUT, replace).await?;
        writer::start(answer.clone(), model);
        Ok(reader::events(answer))
    }

    /// Returns the events of an answer from its start, and live until its end. `None` if there is
    /// no answer. Cancel safe.
    pub async fn resume(&self, name: impl IntoStreamName) -> Result<Option<AnswerEvents>> {
        Ok(self.find(name).await?.map(reader::events))
    }

    /// Ends an answer as `stopped`, for its model and all readers. Does nothing if it is missing or
    /// has ended. If this future is dropped, the answer may be stopped or not.
    pub async fn stop(&self, name: impl IntoStreamName) -> Result<()> {
        let Some(answer) = self.find(name).await? else { return Ok(()) };
        retry(START_TIMEOUT, || answer.end(Ending::STOPPED, None)).await
    }

    async fn find(&self, name: impl IntoStreamName) -> Result<Option<StoredAnswer>> {
        let name = name.into_stream_name()?;
        retry(START_TIMEOUT, || StoredAnswer::find(&self.keeper, &name)).await
    }
}
