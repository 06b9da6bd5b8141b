//! The parameter `where`, if the server has not applied it: other servers ignore it, and a proxy
//! may drop it.

use bytes::Bytes;
use http::HeaderMap;
use streamkeeper_protocol::header_name::STREAM_FILTERED;
use streamkeeper_protocol::{Filter, json};

use super::Stream;
use crate::RequestError;
use crate::batch::without_empty_array;
use crate::request::Call;
use crate::transport::BoxError;

impl Stream {
    /// Returns the filter that the client must apply to a response with these headers.
    pub(crate) async fn unapplied_filter(
        &self,
        call: &Call,
        headers: &HeaderMap,
    ) -> Result<Option<Filter>, RequestError> {
        let mut parameters = self.parameters.iter().chain(&self.client.0.parameters);
        let Some((_, value)) = parameters.find(|(name, _)| name == "where") else {
            return Ok(None);
        };
        if headers.contains_key(STREAM_FILTERED) {
            return Ok(None);
        }
        let text = value.get().await.map_err(|error| unfilterable(call, error))?;
        text.parse::<Filter>().map(Some).map_err(|error| unfilterable(call, error.into()))
    }
}

/// Returns the items of a JSON array that a filter matches, or no data if there are none.
pub(crate) fn matching(call: &Call, filter: &Filter, array: &[u8]) -> Result<Bytes, RequestError> {
    if array.is_empty() {
        return Ok(Bytes::new());
    }
    let batch = json::frame(array).map_err(|error| unfilterable(call, error.into()))?;
    let Some(batch) = batch else { return Ok(Bytes::new()) };
    let mut rest = batch.payload().clone();
    let messages = batch.lengths().map(|length| rest.split_to(length as usize));
    // A comma follows each message.
    let kept = messages.filter(|message| filter.matches(&message[..message.len() - 1]));
    Ok(without_empty_array(json::wrap_to_vec(&Vec::from_iter(kept)).into()))
}

fn unfilterable(call: &Call, cause: BoxError) -> RequestError {
    let reason = format!("it is not filtered, and the client cannot apply `where`: {cause}");
    RequestError::Protocol { context: call.context(), reason }
}
