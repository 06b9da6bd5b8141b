//! The streams that a reader may follow, checked when each of them joins.

use http::Request;
use http::request::Parts;
use streamkeeper::StreamName;

use crate::Problem;
use crate::access::{Action, Denied, Resource};
use crate::request::authorization::Authorization;
use crate::request::target::Target;

/// The permissions of a reader, and the names that it uses.
pub(super) struct Access {
    authorization: Authorization,
    /// The head of the request, for the authorizer.
    request: Parts,
    /// Prefix of all names, which the reader does not see.
    base: String,
}

impl Access {
    pub(super) fn of(target: &Target) -> Self {
        let authorization = target.authorization.clone();
        // Copied, because the original keeps the connection's read buffer in memory.
        let request = if authorization.is_checked() {
            copy(&target.request)
        } else {
            Request::new(()).into_parts().0
        };
        Self { authorization, request, base: target.prefix.clone() }
    }

    /// The name as the reader knows it.
    pub(super) fn shown<'a>(&self, name: &'a StreamName) -> &'a str {
        name.as_str().strip_prefix(&self.base).unwrap_or(name.as_str())
    }

    /// Whether the caller may read a stream.
    pub(super) async fn may_read(&self, name: &StreamName) -> Result<bool, Problem> {
        let (action, stream) = (Action::Read, Resource::Stream(name));
        if self.authorization.allows(action, stream, &self.request) {
            return Ok(true);
        }
        match self.authorization.authorize(action, stream, &self.request).await {
            Ok(()) => Ok(true),
            Err(error @ (Denied::Unavailable | Denied::TooMany { .. })) => Err(error.into()),
            Err(_) => Ok(false),
        }
    }

    /// Whether the caller sees a stream below a prefix, and may read it.
    pub(super) async fn may_join(&self, name: &StreamName) -> Result<bool, Problem> {
        let seen = self.authorization.visible(vec![name.clone()], &self.request).await?;
        Ok(!seen.is_empty() && self.may_read(name).await?)
    }
}

fn copy(request: &Parts) -> Parts {
    let (mut copy, ()) = Request::new(()).into_parts();
    copy.method = request.method.clone();
    copy.uri = request.uri.to_string().parse().unwrap_or_default();
    copy.extensions = request.extensions.clone();
    for (name, value) in &request.headers {
        let value = http::HeaderValue::from_bytes(value.as_bytes());
        copy.headers.extend(value.ok().map(|value| (name.clone(), value)));
    }
    copy
}
