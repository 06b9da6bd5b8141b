//! A position in a stream: an opaque text from the server.

use std::fmt;
use std::sync::Arc;

/// A position in a stream (PROTOCOL.md section 8).
///
/// Offsets come from the server and are opaque. Offsets of the same stream compare like their
/// positions. Cloning is cheap.
///
/// ```
/// use streamkeeper_client::StreamOffset;
///
/// assert_eq!(StreamOffset::beginning().as_str(), "-1");
/// let kept = StreamOffset::from("0000000000000000_0000000000000042");
/// assert!(kept < StreamOffset::from("0000000000000000_0000000000000100"));
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamOffset(Arc<str>);

impl StreamOffset {
    /// The beginning of the available data, `-1`.
    pub fn beginning() -> Self {
        Self::new("-1")
    }

    /// The end of the stream at the time of the request, `now`. A read from here only returns later
    /// data.
    pub fn now() -> Self {
        Self::new("now")
    }

    /// The position `messages` messages before the end of the stream at the time of the request.
    /// Returns fewer messages if they do not fit into one page.
    ///
    /// This is an extension: a server without `relative-offsets` rejects the request. Check with
    /// [`Metadata::has_extension`](crate::Metadata::has_extension).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use streamkeeper_client::StreamOffset;
    ///
    /// let chat = client.stream("chat");
    /// chat.create().content_type("application/json").data("[1,2,3,4,5]").await?;
    /// let newest = chat.read(StreamOffset::last(2)).await?;
    /// assert_eq!(newest.items::<u32>()?, [4, 5]);
    ///
    /// // Scrolling up reads the messages before it.
    /// let start = newest.start_offset.expect("the server returns it");
    /// assert_eq!(chat.read(start.back(2)).await?.items::<u32>()?, [2, 3]);
    /// # Ok(())
    /// # }
    /// ```
    pub fn last(messages: u32) -> Self {
        Self::now().back(messages)
    }

    /// The position `messages` messages before this offset, which must come from the server. A read
    /// from there ends at this offset. An extension, like [`last`](Self::last).
    pub fn back(&self, messages: u32) -> Self {
        Self::new(format!("{self}-{messages}"))
    }

    /// The message with this number. The first message of a stream has number 0, and messages that
    /// were removed keep their numbers. A number after the end reads from the end.
    ///
    /// This is an extension: other servers reject the request.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use streamkeeper_client::StreamOffset;
    ///
    /// let events = client.stream("events");
    /// events.create().content_type("application/json").data("[10,11,12]").await?;
    /// let page = events.read(StreamOffset::message(1)).await?;
    /// assert_eq!(page.items::<u32>()?, [11, 12]);
    /// # Ok(())
    /// # }
    /// ```
    pub fn message(number: u64) -> Self {
        Self::new(format!("message:{number}"))
    }

    /// Whether this is [`now`](Self::now) or [`last`](Self::last).
    pub(crate) fn is_from_end(&self) -> bool {
        self.as_str() == "now" || self.as_str().starts_with("now-")
    }

    /// Whether this is a number of messages [before](Self::back) another position.
    pub(crate) fn counts_back(&self) -> bool {
        self.as_str().rfind('-').is_some_and(|at| at > 0)
    }

    /// Wraps an offset that a server returned earlier.
    pub fn new(token: impl Into<Arc<str>>) -> Self {
        Self(token.into())
    }

    /// The offset as the server sent it.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for StreamOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for StreamOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StreamOffset({})", self.0)
    }
}

impl From<&str> for StreamOffset {
    fn from(token: &str) -> Self {
        Self::new(token)
    }
}

impl From<String> for StreamOffset {
    fn from(token: String) -> Self {
        Self::new(token)
    }
}
