//! Single messages as sent by the writer, each with its own offset.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use streamkeeper_protocol::{Offset, blank};

use crate::Page;

/// One message of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Message {
    /// The start of the message: a read from here returns this message first.
    pub start: Offset,
    /// The end of the message: a read from here returns the next message first.
    pub offset: Offset,
    /// The message as sent; for a JSON stream one JSON value. Serialized as text if it is UTF-8,
    /// otherwise as bytes.
    #[serde(serialize_with = "text_or_bytes")]
    pub data: Bytes,
}

fn text_or_bytes<S: Serializer>(data: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    match std::str::from_utf8(data) {
        Ok(text) => serializer.serialize_str(text),
        Err(_) => serializer.serialize_bytes(data),
    }
}

impl Message {
    /// Deserializes the message from JSON, or returns `None` if it was
    /// [erased](crate::Streamkeeper::erase). An appended `null` or `0` counts as erased only if
    /// it is no valid `T`.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Order {
    ///     id: u32,
    /// }
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("orders", CreateRequest::json()).await?;
    /// keeper.append("orders", AppendRequest::json_of(&Order { id: 7 })?).await?;
    /// let order = keeper.read_all("orders").await?[0].value::<Order>()?;
    /// assert_eq!(order.map(|order| order.id), Some(7));
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "json")]
    pub fn value<T: DeserializeOwned>(&self) -> Result<Option<T>, serde_json::Error> {
        blank::value(&self.data)
    }

    /// Returns the message as text. Invalid UTF-8 becomes �.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.data).into_owned()
    }
}

/// Consecutive messages of a stream, returned by
/// [`read_messages`](crate::Streamkeeper::read_messages).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Messages {
    /// The messages; empty if there were none.
    pub messages: Vec<Message>,
    /// The offset of the next page.
    pub next_offset: Offset,
    /// Whether the page reaches the stream's tail.
    pub up_to_date: bool,
    /// Whether the page reaches the end of a closed stream: there will be no more messages.
    pub closed: bool,
}

impl From<&Page> for Messages {
    fn from(page: &Page) -> Self {
        Self {
            messages: page.messages().collect(),
            next_offset: page.next_offset,
            up_to_date: page.up_to_date,
            closed: page.closed,
        }
    }
}

impl Page {
    /// Returns the single messages, sharing the page's bytes. JSON messages come without the comma
    /// of the stored form.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("orders")?;
    /// keeper.create(&name, CreateRequest::json().body(r#"[{"id": 1}, {"id": 2}]"#)).await?;
    ///
    /// let page = keeper.read(&name, ReadFrom::Start, 1 << 20).await?;
    /// let first = page.messages().next().expect("there are two");
    /// assert_eq!(first.data, r#"{"id":1}"#);
    ///
    /// let rest = keeper.read(&name, ReadFrom::At(first.offset), 1 << 20).await?;
    /// assert_eq!(rest.messages().next().expect("there is one").start, first.offset);
    /// # Ok(())
    /// # }
    /// ```
    pub fn messages(&self) -> impl Iterator<Item = Message> + '_ {
        let is_json = self.content_type.is_json();
        let comma = u64::from(is_json);
        let messages = self.chunks.iter().flat_map(move |shared| {
            let chunk = &shared.chunk;
            chunk.messages().map(move |(begin, end)| {
                // A chunk is in memory, so its length fits into `usize`.
                let index = |position: u64| (position - chunk.position) as usize;
                let data = chunk.batch.payload().slice(index(begin)..index(end - comma));
                Message { start: self.offset(begin), offset: self.offset(end), data }
            })
        });
        messages.filter(move |message| !(is_json && blank::is_left_out(&message.data)))
    }
}
