//! Data that is appended as it comes, by `Stream-Append: live`.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::{Stream as Pieces, StreamExt};
use http::{Method, StatusCode};
use streamkeeper_protocol::{Offset, header_name};
use tokio::time::{Instant, sleep, timeout};

use super::reader::lines;
use super::unconfirmed::Unconfirmed;
use crate::error::BufferedResponse;
use crate::request::{Call, Retries};
use crate::{AppendError, ReadError, RequestError, Stream, StreamError, StreamOffset};

/// Time after which a request ends and the next one begins. Proxies cut requests that are not
/// answered for longer.
const MAX_REQUEST_TIME: Duration = Duration::from_secs(30);

/// Size of the data after which a request ends, because it is kept until the server confirms it.
const MAX_UNCONFIRMED: usize = 4 << 20;

/// The header of a live append, and of its response.
const STREAM_APPEND: &str = "stream-append";

/// The data that a live append has stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveAppended {
    /// The end of the data.
    pub next_offset: StreamOffset,
    /// The number of bytes, without the white space of JSON.
    pub bytes: u64,
}

/// The reason why a live append failed, and the data that it is known to have stored before.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}; at least {} bytes were stored before", stored.bytes)]
#[non_exhaustive]
pub struct LiveAppendError {
    /// The reason.
    #[source]
    pub error: AppendError,
    /// The data up to the failure.
    pub stored: LiveAppended,
}

impl Stream {
    /// Appends data as it comes, until `input` ends. Each message can be read at once: an event of
    /// `text/event-stream`, a line of JSON, and any other data as it is.
    ///
    /// A lost connection loses and repeats nothing: the client reads how much the stream has, and
    /// sends the rest. So no other client may append after the first data; that ends the live
    /// append with [`AppendError::OffsetMismatch`]. Needs a server with live appends, and a
    /// transport with [`send_live`](crate::Transport::send_live).
    ///
    /// Data that a trim or retention has removed meanwhile counts as stored if the data after it
    /// matches, or if it has the length of all that was sent. Otherwise the error has the code
    /// `offset_trimmed`.
    ///
    /// The live append is [bound](Self::bind) to the stream that has the name when it begins.
    ///
    /// After a lost connection, the stream may contain more data than the error reports as stored.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use bytes::Bytes;
    /// use futures::{StreamExt, stream};
    ///
    /// let answer = client.stream("answer");
    /// answer.create().content_type("text/plain").await?;
    /// let tokens = stream::iter(["Hel", "lo"]).map(Bytes::from);
    /// let appended = answer.append_live(tokens).await?;
    /// assert_eq!(appended.bytes, 5);
    /// assert_eq!(answer.read_all("-1").await?.text()?, "Hello");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, is closed or replaced, another client appends to it, or a request
    /// failed.
    pub async fn append_live(
        &self,
        input: impl Pieces<Item = Bytes>,
    ) -> Result<LiveAppended, LiveAppendError> {
        let unknown = LiveAppended { next_offset: StreamOffset::now(), bytes: 0 };
        let found = self.head().await;
        let found = found.map_err(|error| LiveAppendError { error: error.into(), stored: unknown });
        let found = found?;
        let mut append = LiveAppend {
            // The offsets that the server would add to messages were not sent.
            stream: self.bound_to(found.incarnation).with_parameter("message-offsets", "false"),
            unconfirmed: Unconfirmed::new(&found.content_type),
            stored: LiveAppended { next_offset: found.next_offset, bytes: 0 },
            has_ended: false,
            in_doubt: false,
        };
        let appended =
            if found.closed { Err(append.closed()) } else { append.run(pin!(input)).await };
        let Err(error) = appended else { return Ok(append.stored) };
        let error = append.or_replaced(error, found.created_at).await;
        Err(LiveAppendError { error, stored: append.stored })
    }
}

/// The state of a live append, which may take several requests.
struct LiveAppend {
    stream: Stream,
    unconfirmed: Unconfirmed,
    stored: LiveAppended,
    /// Whether the input has ended.
    has_ended: bool,
    /// Whether a request may have stored data that no response has reported, or may still do so.
    in_doubt: bool,
}

impl LiveAppend {
    async fn run(
        &mut self,
        mut input: impl Pieces<Item = Bytes> + Unpin,
    ) -> Result<(), AppendError> {
        self.wait_for_data(&mut input).await?;
        // Until now, others could append.
        self.stored.next_offset = self.stream.head().await?.next_offset;
        let mut retries = Retries::default();
        loop {
            self.wait_for_data(&mut input).await?;
            if self.unconfirmed.is_empty() {
                return Ok(());
            }
            let before = self.stored.bytes;
            let Err(error) = self.request(&mut input).await else {
                retries = Retries::default();
                continue;
            };
            self.in_doubt |= error.outcome_unknown();
            // Without a doubt, data after ours is another client's, even if it looks the same.
            let found = if self.in_doubt { self.find_stored().await } else { Ok(()) };
            let has_grown = self.stored.bytes > before;
            match error {
                AppendError::Request(error) if error.is_retryable() => {
                    found?;
                    if has_grown {
                        retries = Retries::default();
                    }
                    retries.wait(&self.stream.client, error, None).await?;
                }
                // The rest of an earlier request has arrived late, or the server ended a long one.
                error if has_grown && may_continue(&error) => found?,
                error => return Err(error),
            }
        }
    }

    /// Waits until there is data to send, or the input ends. No request is open meanwhile.
    async fn wait_for_data(
        &mut self,
        input: &mut (impl Pieces<Item = Bytes> + Unpin),
    ) -> Result<(), AppendError> {
        while self.unconfirmed.is_empty() && !self.has_ended {
            let piece = input.next().await;
            self.take(piece)?;
        }
        Ok(())
    }

    /// Sends the unconfirmed data and then the input, until the request has to end.
    async fn request(
        &mut self,
        input: &mut (impl Pieces<Item = Bytes> + Unpin),
    ) -> Result<(), AppendError> {
        let (pieces, body) = unbounded();
        send(&pieces, self.unconfirmed.all());
        let call = self.call()?;
        let client = self.stream.client.clone();
        let sent = Instant::now();
        let mut answer = pin!(client.send_live(&call, body.map(Ok).boxed()));
        let mut deadline = pin!(sleep(MAX_REQUEST_TIME));
        while !self.has_ended && self.unconfirmed.len() < MAX_UNCONFIRMED {
            tokio::select! {
                biased;
                // The server answers a body that has not ended only to refuse it.
                answer = &mut answer => return self.answered(&call, answer?),
                () = &mut deadline => break,
                piece = input.next() => send(&pieces, self.take(piece)?),
            }
        }
        drop(pieces);
        let answer = timeout(call.timeout, answer).await;
        let answer = answer.unwrap_or_else(|_| Err(client.silence(&call, sent)))?;
        self.answered(&call, answer)
    }

    /// Takes the next input. Returns the messages that it completes.
    fn take(&mut self, piece: Option<Bytes>) -> Result<Bytes, AppendError> {
        let complete = match piece {
            Some(piece) => self.unconfirmed.push(piece),
            None => {
                self.has_ended = true;
                self.unconfirmed.finish()
            }
        };
        if self.unconfirmed.is_exceeded() {
            Err(AppendError::TooLarge {
                context: self.stream.call(Method::POST).context(),
                detail: "a message is larger than 16 MiB".to_owned(),
            })
        } else {
            Ok(complete)
        }
    }

    fn call(&self) -> Result<Call, RequestError> {
        let mut call = self.stream.call(Method::POST);
        call.header(STREAM_APPEND, "live")?;
        call.header("if-match", &format!("\"{}\"", self.stored.next_offset))?;
        self.stream.bound(call)
    }

    fn answered(&mut self, call: &Call, answer: BufferedResponse) -> Result<(), AppendError> {
        if !answer.status.is_success() {
            self.confirm_part(&answer);
            return Err(AppendError::from_response(call.context(), &answer, "this", false));
        }
        let end = answer.next_offset().filter(|_| answer.header(STREAM_APPEND).is_some());
        let Some(next_offset) = end else {
            let reason = "it has no Stream-Append: the server stores data only when a request ends";
            let context = call.context();
            return Err(RequestError::Protocol { context, reason: reason.to_owned() }.into());
        };
        self.stored.bytes += self.unconfirmed.confirm_all() as u64;
        self.stored.next_offset = next_offset;
        // The condition of an earlier request cannot hold any more.
        self.in_doubt = false;
        Ok(())
    }

    /// Confirms the data that a request has stored before it failed.
    fn confirm_part(&mut self, refusal: &BufferedResponse) {
        let offset = |name| refusal.header(name)?.parse::<Offset>().ok();
        let start = offset(header_name::STREAM_START_OFFSET);
        if let Some((start, end)) = start.zip(offset(header_name::STREAM_NEXT_OFFSET)) {
            // Positions count stored bytes, and messages are sent with their stored length.
            let length = end.position().saturating_sub(start.position());
            self.stored.bytes += self.unconfirmed.confirm_first(length) as u64;
            self.stored.next_offset = end.to_string().into();
            self.in_doubt &= length == 0;
        }
        // A proxy does not know how much the server has stored.
        self.in_doubt |= refusal.header(STREAM_APPEND).is_none();
    }

    /// Reads which part of the unconfirmed data the stream has.
    async fn find_stored(&mut self) -> Result<(), AppendError> {
        // Set while only its length suggests that trimmed data was ours.
        let mut unproven = None;
        loop {
            let page = match self.stream.read(self.stored.next_offset.clone()).await {
                Err(ReadError::Gone { earliest, context, .. }) => {
                    unproven.get_or_insert((context, self.stored.clone()));
                    self.confirm_trimmed(earliest)?;
                    continue;
                }
                page => page.map_err(|error| self.unreadable(error))?,
            };
            let data = if self.unconfirmed.is_json {
                lines(&page.data).map_err(|error| self.undecided(error))?
            } else {
                page.data
            };
            if let Some((context, proven)) = unproven.take()
                && data.is_empty()
                && !self.unconfirmed.is_empty()
            {
                self.stored = proven;
                return Err(AppendError::Request(RequestError::Server {
                    context,
                    status: StatusCode::GONE,
                    code: Some("offset_trimmed".to_owned()),
                    detail: "the connection was lost, and a trim has removed the data that shows how much is stored".to_owned(),
                    outcome_unknown: true,
                }));
            }
            if !self.unconfirmed.confirm(&data) {
                let context = self.stream.call(Method::POST).context();
                let next_offset = Some(page.next_offset);
                return Err(AppendError::OffsetMismatch { context, next_offset });
            }
            self.stored.bytes += data.len() as u64;
            self.stored.next_offset = page.next_offset;
            if page.up_to_date || page.closed || data.is_empty() {
                return Ok(());
            }
        }
    }

    /// Confirms the data before the earliest offset, unless it is more than was sent.
    fn confirm_trimmed(&mut self, earliest: StreamOffset) -> Result<(), AppendError> {
        let position = |at: &StreamOffset| Some(at.as_str().parse::<Offset>().ok()?.position());
        let ends = position(&self.stored.next_offset).zip(position(&earliest));
        let length = ends.map_or(0, |(start, end)| end.saturating_sub(start));
        if length == 0 || length > self.unconfirmed.len() as u64 {
            let context = self.stream.call(Method::POST).context();
            return Err(AppendError::OffsetMismatch { context, next_offset: None });
        }
        self.stored.bytes += self.unconfirmed.confirm_first(length) as u64;
        self.stored.next_offset = earliest;
        Ok(())
    }

    /// Returns `Replaced` for an error that a later stream of the name explains. Servers without
    /// incarnations show such a stream by its creation time.
    async fn or_replaced(&self, error: AppendError, created_at: Option<String>) -> AppendError {
        let (AppendError::NotFound { context }
        | AppendError::Deleted { context }
        | AppendError::OffsetMismatch { context, .. }) = &error
        else {
            return error;
        };
        match self.stream.head().await.map(|found| found.created_at == created_at) {
            Ok(false) | Err(StreamError::Replaced { .. }) => {
                AppendError::Replaced { context: context.clone() }
            }
            _ => error,
        }
    }

    fn closed(&self) -> AppendError {
        let context = self.stream.call(Method::POST).context();
        AppendError::Closed { context, next_offset: Some(self.stored.next_offset.clone()) }
    }

    fn unreadable(&self, error: ReadError) -> AppendError {
        match error {
            ReadError::Request(error) => error.into(),
            ReadError::NotFound { context } => AppendError::NotFound { context },
            ReadError::Deleted { context } => AppendError::Deleted { context },
            ReadError::Replaced { context } => AppendError::Replaced { context },
            error => self.undecided(error),
        }
    }

    fn undecided(&self, error: impl std::fmt::Display) -> AppendError {
        let context = self.stream.call(Method::GET).context();
        let reason = format!("it does not show which data is stored: {error}");
        RequestError::Protocol { context, reason }.into()
    }
}

/// Whether a request that was refused can be followed by another one, once the stored data is
/// known.
fn may_continue(error: &AppendError) -> bool {
    match error {
        AppendError::OffsetMismatch { .. } => true,
        AppendError::Request(error) => error.status() == Some(StatusCode::REQUEST_TIMEOUT),
        _ => false,
    }
}

fn send(pieces: &UnboundedSender<Bytes>, messages: Bytes) {
    if !messages.is_empty() {
        // A request that has ended takes no more, and its answer says why.
        let _ = pieces.unbounded_send(messages);
    }
}
