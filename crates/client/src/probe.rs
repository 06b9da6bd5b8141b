//! Requests that find out what is at a URL, for the command line.

use http::{Method, StatusCode};

use crate::{Client, RequestError};

/// The result of [`Client::probe`].
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UrlKind {
    /// A base path of Streamkeeper.
    BasePath,
    /// The credential is refused, so it could be anything.
    Protected,
    /// A redirect, which may lead to a login. This could be anything, too.
    Redirected,
    /// A stream, a page, or another application.
    Other,
}

impl Client {
    /// Returns a client for another base URL, which receives the same credentials.
    #[doc(hidden)]
    pub fn at_url(&self, url: &str) -> Self {
        Self(self.shared_at(url.trim_end_matches('/')).into())
    }

    /// Returns a client that sends none of the configured headers and parameters.
    #[doc(hidden)]
    pub fn anonymous(&self) -> Self {
        let mut shared = self.shared_at(self.url());
        shared.headers.clear();
        shared.parameters.clear();
        Self(shared.into())
    }

    /// Finds out whether the client's URL is a base path.
    #[doc(hidden)]
    pub async fn probe(&self) -> Result<UrlKind, RequestError> {
        // Only a base path refuses this limit, and it does so before it checks any grant. Without
        // the slash, the request could read a stream.
        let mut call = self.call(Method::GET, format!("{}/", self.url()));
        call.parameters.push(("limit", "0".to_owned()));
        match self.execute(&call).await {
            Ok(response) if response.code().as_deref() == Some("invalid_limit") => {
                Ok(UrlKind::BasePath)
            }
            Ok(response) if response.status == StatusCode::FORBIDDEN => Ok(UrlKind::Protected),
            Ok(response) if response.status.is_redirection() => Ok(UrlKind::Redirected),
            Err(RequestError::Unauthorized { .. }) => Ok(UrlKind::Protected),
            Err(error) if error.is_retryable() => Err(error),
            _ => Ok(UrlKind::Other),
        }
    }
}
