//! The result of a read: data, the next offset, and whether more data can follow.

use bytes::Bytes;

use crate::StreamOffset;
#[cfg(feature = "json")]
use crate::{InvalidItems, items};

/// A batch of stream data with the offsets and flags of the response (PROTOCOL.md section 5.6).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let stream = client.stream("a");
/// stream.create().content_type("application/json").data("[1,2]").await?;
/// let batch = stream.read("-1").await?;
/// assert_eq!(batch.items::<u32>()?, [1, 2]);
/// assert!(batch.up_to_date && !batch.closed);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataBatch {
    /// The data. For a JSON stream, an array of whole messages; empty if there are none.
    pub data: Bytes,
    /// The offset at which the data starts. Only set for reads from [`StreamOffset::last`] or
    /// [`StreamOffset::back`], and in the batches of a `Worker`.
    pub start_offset: Option<StreamOffset>,
    /// The offset for the next read.
    pub next_offset: StreamOffset,
    /// Whether the batch reached the end of the stream at the time of the response.
    pub up_to_date: bool,
    /// Whether the batch reached the end of a closed stream, so that no data can follow.
    pub closed: bool,
    pub(crate) cursor: Option<Box<str>>,
    /// The start of a batch that was read from the beginning, if the server reports it.
    pub(crate) earliest_offset: Option<StreamOffset>,
}

/// The data is not UTF-8.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let stream = client.stream("image");
/// stream.create().data(vec![0xff_u8]).await?;
/// let page = stream.read("-1").await?;
/// assert!(page.text().unwrap_err().to_string().contains("is not UTF-8"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[error("the data before offset {next_offset} is not UTF-8: {reason}")]
pub struct InvalidText {
    next_offset: StreamOffset,
    reason: std::str::Utf8Error,
}

impl DataBatch {
    /// Creates a batch, to test a [`BatchHandler`](crate::BatchHandler) without a server. For a
    /// JSON stream, `data` is an array. The batch is up to date and not closed.
    ///
    /// ```
    /// use streamkeeper_client::{BatchHandler, DataBatch, InvalidItems};
    ///
    /// struct Sum(u64);
    ///
    /// impl BatchHandler for Sum {
    ///     type Error = InvalidItems;
    ///
    ///     async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), InvalidItems> {
    ///         self.0 += batch.items::<u64>()?.iter().sum::<u64>();
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), InvalidItems> {
    /// let mut sum = Sum(0);
    /// sum.handle_batch(&DataBatch::new("[20, 3]", "offset-1")).await?;
    /// assert_eq!(sum.0, 23);
    /// # Ok(())
    /// # }
    /// ```
    pub fn new(data: impl Into<Bytes>, next_offset: impl Into<StreamOffset>) -> Self {
        Self {
            data: data.into(),
            start_offset: None,
            next_offset: next_offset.into(),
            up_to_date: true,
            closed: false,
            cursor: None,
            earliest_offset: None,
        }
    }

    /// Returns the data as text.
    ///
    /// A page of a text stream can end within a character if the writer's messages do.
    ///
    /// # Errors
    ///
    /// The data is not UTF-8.
    pub fn text(&self) -> Result<&str, InvalidText> {
        std::str::from_utf8(&self.data)
            .map_err(|reason| InvalidText { next_offset: self.next_offset.clone(), reason })
    }

    /// Parses the items of a JSON stream, and skips erased messages.
    ///
    /// An erased message is `null` or `0`, padded with spaces to its former length. Without
    /// padding, these are values, and are skipped only if `T` does not accept them.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let stream = client.stream("numbers");
    /// stream.create().content_type("application/json").data("[10,20,30]").await?;
    /// stream.erase(["message:1"]).await?;
    /// assert_eq!(stream.read_all("-1").await?.items::<u32>()?, [10, 30]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The data is not a JSON array, or an item is not a valid `T`.
    #[cfg(feature = "json")]
    pub fn items<T: serde::de::DeserializeOwned>(&self) -> Result<Vec<T>, InvalidItems> {
        items::all(&self.data, Some(&self.next_offset))
    }

    /// Like [`items`](Self::items), with a result for each item, so that you can skip an invalid
    /// one. Data that is not a JSON array causes a single error.
    ///
    /// ```
    /// let batch = streamkeeper_client::DataBatch::new(r#"[10,"x",30]"#, "offset-1");
    /// let valid: Vec<u64> = batch.each_item().filter_map(Result::ok).collect();
    /// assert_eq!(valid, [10, 30]);
    /// ```
    #[cfg(feature = "json")]
    pub fn each_item<T: serde::de::DeserializeOwned>(
        &self,
    ) -> impl Iterator<Item = Result<T, InvalidItems>> + use<T> {
        items::each(&self.data, Some(&self.next_offset)).into_iter()
    }
}

/// A batch of parsed items from a JSON stream.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::JsonBatch;
///
/// let stream = client.stream("numbers");
/// stream.create().content_type("application/json").data("[1,2]").await?;
/// let batch: JsonBatch<u32> = stream.read("-1").await?.try_into()?;
/// assert_eq!(batch.items, [1, 2]);
/// # Ok(())
/// # }
/// ```
#[cfg(feature = "json")]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JsonBatch<T> {
    /// The items. May be empty.
    pub items: Vec<T>,
    /// The offset for the next read.
    pub next_offset: StreamOffset,
    /// Whether the batch reached the end of the stream at the time of the response.
    pub up_to_date: bool,
    /// Whether the batch reached the end of a closed stream, so that no data can follow.
    pub closed: bool,
}

#[cfg(feature = "json")]
impl<T: serde::de::DeserializeOwned> TryFrom<DataBatch> for JsonBatch<T> {
    type Error = InvalidItems;

    fn try_from(batch: DataBatch) -> Result<Self, InvalidItems> {
        let items = batch.items()?;
        let DataBatch { next_offset, up_to_date, closed, .. } = batch;
        Ok(Self { items, next_offset, up_to_date, closed })
    }
}

/// Maps an empty JSON array, in any spelling, to empty data.
pub(crate) fn without_empty_array(data: Bytes) -> Bytes {
    let inner = data.trim_ascii().strip_prefix(b"[").and_then(|rest| rest.strip_suffix(b"]"));
    let empty = inner.is_some_and(|inner| inner.trim_ascii().is_empty());
    if empty { Bytes::new() } else { data }
}

/// Joins pages of a stream: JSON arrays into one array, other data by concatenation.
#[derive(Debug, Default)]
pub(crate) struct Joined {
    data: Vec<u8>,
    single: Option<Bytes>,
}

impl Joined {
    pub(crate) fn push(&mut self, page: Bytes, json: bool) {
        if page.is_empty() {
            return;
        }
        if self.data.is_empty() && self.single.is_none() {
            self.single = Some(page);
            return;
        }
        if let Some(first) = self.single.take() {
            self.data.extend_from_slice(&first);
        }
        if json { join_arrays(&mut self.data, &page) } else { self.data.extend_from_slice(&page) }
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.single.unwrap_or_else(|| self.data.into())
    }
}

/// Appends the items of the array `page` to the array `data`. Anything else than an array is
/// appended unchanged, so that the JSON parser reports it.
fn join_arrays(data: &mut Vec<u8>, page: &[u8]) {
    let head = data.trim_ascii_end();
    let tail = page.trim_ascii();
    let (Some(b']'), Some(b'[')) = (head.last(), tail.first()) else {
        data.extend_from_slice(page);
        return;
    };
    let items = head.len() - 1;
    let no_head = data[..items].trim_ascii_end().ends_with(b"[");
    let no_tail = tail[1..].trim_ascii_start().starts_with(b"]");
    data.truncate(items);
    if !no_head && !no_tail {
        data.push(b',');
    }
    data.extend_from_slice(&tail[1..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_are_joined_into_one() {
        for (pages, whole) in [
            (&["[1,2]", "[3]"][..], "[1,2,3]"),
            (&["[1]", "[]", "[2]"], "[1,2]"),
            (&["[]", " [1] "], "[1]"),
            (&["[]", "[]"], "[]"),
            (&["[1]\n", "", "[[2]]"], "[1,[2]]"),
            (&["[1]"], "[1]"),
        ] {
            let mut joined = Joined::default();
            pages.iter().for_each(|page| joined.push(Bytes::from_static(page.as_bytes()), true));
            assert_eq!(joined.into_bytes(), whole, "{pages:?}");
        }
    }

    #[test]
    fn an_empty_array_is_no_data() {
        for (text, empty) in
            [("[]", true), (" [ ]\n", true), ("[1]", false), ("[", false), ("", true)]
        {
            assert_eq!(without_empty_array(Bytes::from(text)).is_empty(), empty, "{text:?}");
        }
    }

    #[test]
    fn other_data_is_joined_as_it_is() {
        let mut joined = Joined::default();
        ["[1]", "[2]"].iter().for_each(|page| joined.push(Bytes::from(*page), false));
        assert_eq!(joined.into_bytes(), "[1][2]");
    }
}
