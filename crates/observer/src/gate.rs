//! Access control: each page asks the gate before it shows anything.

use async_trait::async_trait;
use axum::response::Response;
use http::request::Parts;
use streamkeeper::StreamName;

/// The access that a page needs for its visitor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wish<'a> {
    /// See general information about the server; requested by every page.
    Visit,
    /// See the names of all streams with a prefix.
    List(&'a str),
    /// Read a stream.
    Read(&'a StreamName),
    /// Append to a stream.
    Append(&'a StreamName),
    /// Create a stream.
    Create(&'a StreamName),
    /// See the system as an operator, including the messages of all streams.
    Observe,
    /// Change the system as an operator.
    Act,
}

/// Decides which visitors may see or change what.
///
/// ```
/// use async_trait::async_trait;
/// use axum::response::{IntoResponse, Response};
/// use http::StatusCode;
/// use http::request::Parts;
/// use streamkeeper_observer::{Gate, Wish};
///
/// /// Shows public streams, and nothing can be appended.
/// struct PublicOnly;
///
/// #[async_trait]
/// impl Gate for PublicOnly {
///     async fn admit(&self, _request: &Parts, wish: Wish<'_>) -> Result<(), Response> {
///         match wish {
///             Wish::Visit => Ok(()),
///             Wish::Read(name) if name.as_str().starts_with("public/") => Ok(()),
///             _ => Err(StatusCode::FORBIDDEN.into_response()),
///         }
///     }
/// }
/// ```
#[async_trait]
pub trait Gate: Send + Sync + 'static {
    /// Admits the visitor or returns a refusal. The status and the headers of the refusal are sent;
    /// its body is replaced by a page for people.
    async fn admit(&self, request: &Parts, wish: Wish<'_>) -> Result<(), Response>;

    /// Identifies the visitor before [`admit`](Self::admit) is called, and may note the result in
    /// the request. Returns the prefix that the visitor's stream names omit. Default: none.
    async fn identify(&self, _request: &mut Parts) -> Result<String, Response> {
        Ok(String::new())
    }

    /// Whether the credential with which an operator has opened a page also counts for its forms.
    /// Otherwise the observer shows no buttons. Default: yes.
    fn admits_forms(&self, _page: &Parts) -> bool {
        true
    }

    /// Returns the name of the cookie from which [`admit`](Self::admit) takes a credential.
    /// Visitors without one then get a form to sign in. `None`, the default, if cookies are not
    /// accepted.
    fn sign_in_cookie(&self) -> Option<&'static str> {
        None
    }

    /// Whether the visitor's browser uses https. The sign-in cookie is then `Secure`, so that the
    /// browser never sends it in plain text. It is also if a proxy sets `X-Forwarded-Proto: https`.
    /// Default: no.
    fn is_https(&self) -> bool {
        false
    }
}

/// Admits every visitor to everything: for a listener that only its operator can reach, and for
/// tests.
#[derive(Debug, Clone, Copy, Default)]
pub struct OpenGate;

#[async_trait]
impl Gate for OpenGate {
    async fn admit(&self, _request: &Parts, _wish: Wish<'_>) -> Result<(), Response> {
        Ok(())
    }
}
