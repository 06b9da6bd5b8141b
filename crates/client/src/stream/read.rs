//! Reads one page, or all data up to the end.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use streamkeeper_protocol::header_name::{
    STREAM_CURSOR, STREAM_EARLIEST_OFFSET, STREAM_START_OFFSET, STREAM_UP_TO_DATE,
};

use super::Stream;
use super::filter::matching;
use crate::batch::{Joined, without_empty_array};
use crate::request::{Call, PAGE_SIZE};
use crate::{DataBatch, ReadError, RequestError, StreamOffset};

/// A page, and whether the stream is JSON.
pub(crate) struct ReadPage {
    pub(crate) batch: DataBatch,
    pub(crate) json: bool,
}

impl Stream {
    /// Reads one page from `offset`. The server chooses its size (PROTOCOL.md section 5.6).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let stream = client.stream("a");
    /// stream.create().content_type("text/plain").data("hello").await?;
    /// let page = stream.read("-1").await?;
    /// assert_eq!(page.text()?, "hello");
    /// // Nothing is behind it yet.
    /// assert!(stream.read(page.next_offset).await?.data.is_empty());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, the data was removed, or the request failed.
    pub async fn read(&self, offset: impl Into<StreamOffset>) -> Result<DataBatch, ReadError> {
        Ok(self.read_page(&offset.into()).await?.batch)
    }

    /// Reads one page from `offset`, and waits for data if there is none: a single long-poll. The
    /// batch is empty if nothing has come after `timeout`, or if the stream is closed.
    ///
    /// Servers other than Streamkeeper may ignore `timeout` and wait for a time of their own. To
    /// receive everything, use [`follow`](Self::follow), which also reconnects.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let stream = client.stream("a");
    /// stream.create().content_type("text/plain").data("hello").await?;
    /// let page = stream.read_or_wait("-1", Duration::from_secs(5)).await?;
    /// assert_eq!(page.text()?, "hello");
    /// let nothing = stream.read_or_wait(page.next_offset, Duration::from_millis(10)).await?;
    /// assert!(nothing.data.is_empty());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`read`](Self::read).
    pub async fn read_or_wait(
        &self,
        offset: impl Into<StreamOffset>,
        timeout: Duration,
    ) -> Result<DataBatch, ReadError> {
        let offset = offset.into();
        let mut call = self.live_call("long-poll", &offset, None);
        call.parameters.push(("timeout", timeout.as_secs_f64().to_string()));
        Ok(self.page(&call, &offset).await?.batch)
    }

    /// Reads all data from `offset` to the end of the stream into memory. Pages of JSON are joined
    /// into one array.
    ///
    /// # Errors
    ///
    /// As for [`read`](Self::read).
    pub async fn read_all(&self, offset: impl Into<StreamOffset>) -> Result<DataBatch, ReadError> {
        let mut offset = offset.into();
        let mut joined = Joined::default();
        let mut start_offset = None;
        loop {
            let ReadPage { batch, json } = self.read_page(&offset).await?;
            start_offset = start_offset.or(batch.start_offset.clone());
            let stuck = batch.next_offset == offset && batch.data.is_empty();
            joined.push(batch.data, json);
            if batch.up_to_date || batch.closed || stuck {
                return Ok(DataBatch { data: joined.into_bytes(), start_offset, ..batch });
            }
            offset = batch.next_offset;
        }
    }

    /// Reads all items of a JSON stream from `offset` to its end into memory. Erased messages
    /// are [skipped](DataBatch::items).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// #[derive(serde::Deserialize)]
    /// struct Order {
    ///     id: u64,
    /// }
    ///
    /// let orders = client.stream("orders");
    /// orders.create().content_type("application/json").data(r#"[{"id":1},{"id":2}]"#).await?;
    /// let found = orders.read_json::<Order>("-1").await?;
    /// assert_eq!(found.items.iter().map(|order| order.id).sum::<u64>(), 3);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`read`](Self::read), or an item is not a valid `T`.
    #[cfg(feature = "json")]
    pub async fn read_json<T: serde::de::DeserializeOwned>(
        &self,
        offset: impl Into<StreamOffset>,
    ) -> Result<crate::JsonBatch<T>, ReadError> {
        let whole = self.read_all(offset).await?;
        whole.try_into().map_err(|source| self.invalid_items(source))
    }

    #[cfg(feature = "json")]
    pub(crate) fn invalid_items(&self, source: crate::InvalidItems) -> ReadError {
        ReadError::Items { context: self.call(Method::GET).context(), source }
    }

    pub(crate) async fn read_page(&self, offset: &StreamOffset) -> Result<ReadPage, ReadError> {
        self.page(&self.read_call(offset), offset).await
    }

    /// Creates the request for a page.
    pub(crate) fn read_call(&self, offset: &StreamOffset) -> Call {
        let mut call = self.call(Method::GET);
        call.parameters.push(("offset", offset.to_string()));
        // Small pages would fold less, and would omit the oldest of the messages that are counted.
        let mut parameters = self.parameters.iter().chain(&self.client.0.parameters);
        call.may_shrink = !offset.counts_back()
            && !parameters.any(|(name, _)| name == PAGE_SIZE || name == "fold");
        call
    }

    pub(crate) fn live_call(
        &self,
        live: &str,
        offset: &StreamOffset,
        cursor: Option<&str>,
    ) -> Call {
        let mut call = self.read_call(offset);
        call.timeout = self.client.0.live_timeout;
        call.parameters.push(("live", live.to_owned()));
        if let Some(cursor) = cursor {
            call.parameters.push(("cursor", cursor.to_owned()));
        }
        call
    }

    pub(crate) async fn page(
        &self,
        call: &Call,
        offset: &StreamOffset,
    ) -> Result<ReadPage, ReadError> {
        let response = self.client.execute(call).await?;
        if !matches!(response.status, StatusCode::OK | StatusCode::NO_CONTENT) {
            return Err(ReadError::from_response(call.context(), &response, offset));
        }
        let next_offset = response.required_offset(call.context())?;
        let json = response.is_json();
        if let (StatusCode::OK, Some(known)) = (response.status, response.header("content-type")) {
            self.learn_content_type(Some(known));
        }
        let filter = self.unapplied_filter(call, &response.headers).await?;
        let mut batch = DataBatch {
            start_offset: response.offset(STREAM_START_OFFSET),
            earliest_offset: response.offset(STREAM_EARLIEST_OFFSET),
            next_offset,
            up_to_date: response.flag(STREAM_UP_TO_DATE),
            closed: response.closed(),
            cursor: response.header(STREAM_CURSOR).map(Into::into),
            data: match response.status {
                StatusCode::OK if json => without_empty_array(response.body),
                StatusCode::OK => response.body,
                _ => Bytes::new(),
            },
        };
        if ignores(&batch, offset) {
            let reason = format!(
                "it does not begin at the offset {offset}. A proxy may have dropped the query"
            );
            return Err(RequestError::Protocol { context: call.context(), reason }.into());
        }
        if let Some(filter) = &filter {
            batch.data = matching(call, filter, &batch.data)?;
        }
        Ok(ReadPage { batch, json })
    }
}

/// Whether a page has data from before the requested offset, which a reader would receive again.
fn ignores(page: &DataBatch, offset: &StreamOffset) -> bool {
    // Only a page that was read from the beginning names the earliest offset.
    let is_from_beginning = page.earliest_offset.as_ref().is_some_and(|it| it != offset);
    let is_unwanted = is_from_beginning && *offset != StreamOffset::beginning();
    !page.data.is_empty() && (is_unwanted || page.next_offset == *offset)
}
