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
        let mut call = self.call(Method::GET);
        call.parameters.push(("offset", "now".to_owned()));
        let response = self.client.execute(&call).await?;
        let status = response.status;
        // Outside its base path, a server responds with another 404.
        let is_missing = [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&status)
            && response.code().is_none_or(|code| code.starts_with("stream_"));
        if status.is_success() || is_missing {
            return Ok(());
        }
        Err(RequestError::from_response(call.context(), &response))
    }
}
