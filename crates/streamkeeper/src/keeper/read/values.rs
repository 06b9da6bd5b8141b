//! Loading a JSON stream as serde values.

use serde::de::DeserializeOwned;
use streamkeeper_protocol::{Offset, ReadFrom};

use super::READ_ALL_PAGE_BYTES;
use crate::{IntoStreamName, Page, ReadError, Streamkeeper};

/// The messages of a stream as values, returned by [`Streamkeeper::load`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Values<T> {
    /// The values in the order of the stream, without the [erased](crate::Message::value) ones.
    pub items: Vec<T>,
    /// The number of erased messages that were skipped.
    pub erased: u64,
    /// The stream's tail. Pass it to [`if_match`](crate::AppendRequest::if_match) to append only if
    /// the stream still ends there.
    pub next_offset: Offset,
}

/// The reason why messages were not loaded as values.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The stream could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A message is not a value of the requested type.
    #[error("the message at {offset} cannot be deserialized: {error}")]
    #[non_exhaustive]
    Invalid {
        /// The start of the message.
        offset: Offset,
        /// The cause.
        #[source]
        error: serde_json::Error,
    },
}

impl LoadError {
    /// Whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Read(error) if error.is_retryable())
    }
}

impl Streamkeeper {
    /// Loads the whole history of a JSON stream into memory, and skips erased messages. Renews the
    /// stream's TTL. Cancel safe.
    ///
    /// JSON cannot represent NaN or infinity, so serde writes `null`. `load::<f64>` skips such a
    /// message as if it were erased, and a field with that value is an error. Check floats before
    /// you append them.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("account", CreateRequest::json().body("[70, 30]")).await?;
    ///
    /// let history = keeper.load::<i64>("account").await?;
    /// let withdrawal = AppendRequest::json_of(&-history.items.iter().sum::<i64>())?;
    /// keeper.append("account", withdrawal.if_match(history.next_offset)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ReadError::Trimmed`] if the first messages were dropped, because a state that is computed
    /// from the rest would be wrong. [`load_from`](Self::load_from) can load that rest.
    pub async fn load<T: DeserializeOwned>(
        &self,
        name: impl IntoStreamName,
    ) -> Result<Values<T>, LoadError> {
        self.load_from(name, Offset::ZERO).await
    }

    /// Like [`load`](Self::load), but begins at an offset, such as that of a snapshot.
    pub async fn load_from<T: DeserializeOwned>(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
    ) -> Result<Values<T>, LoadError> {
        let name = &name.into_stream_name().map_err(ReadError::from)?;
        let mut from = from.into();
        let mut items = Vec::new();
        let mut erased = 0;
        loop {
            let page = self.read(name, from, READ_ALL_PAGE_BYTES).await?;
            erased += add_values(&mut items, &page)?;
            if page.up_to_date {
                return Ok(Values { items, erased, next_offset: page.next_offset });
            }
            from = ReadFrom::At(page.next_offset);
        }
    }
}

/// Deserializes the messages of a page that are not erased, up to the first invalid one. Returns
/// the number of erased ones.
pub(super) fn add_values<T: DeserializeOwned>(
    values: &mut Vec<T>,
    page: &Page,
) -> Result<u64, LoadError> {
    let mut erased = 0;
    for message in page.messages() {
        let invalid = |error| LoadError::Invalid { offset: message.start, error };
        match message.value().map_err(invalid)? {
            Some(value) => values.push(value),
            None => erased += 1,
        }
    }
    Ok(erased)
}
