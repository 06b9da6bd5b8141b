//! Checks that a server of the protocol responds.

use http::{Method, StatusCode};

use super::Stream;
use crate::RequestError;

impl Stream {
    /// Succeeds if a server of the protocol responds, whether or not the stream exists.
    ///
    /// # Errors
    ///
    /// The request failed, or something else responds, such as a proxy without a route.
    pub async fn ping(&self) -> Result<(), RequestError> {
        // The response to a HEAD has no body that would show who has sent it.
        let mut call = self.call(Method::GET);
        call.parameters.push(("offset", "now".to_owned()));
        let response = self.client.execute(&call).await?;
        let is_from_server = match response.status {
            StatusCode::NOT_FOUND => response.is_problem("stream_not_found", "stream not found"),
            StatusCode::GONE => response.is_problem("stream_gone", "stream is gone"),
            status if status.is_success() => response.next_offset().is_some(),
            _ => return Err(RequestError::from_response(call.context(), &response)),
        };
        if is_from_server {
            return Ok(());
        }
        let reason = format!("the {} is not from a server of streams", response.status.as_u16());
        Err(RequestError::Protocol { context: call.context(), reason })
    }
}
