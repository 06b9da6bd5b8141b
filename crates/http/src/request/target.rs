//! The stream that a request addresses, and its mount point.

use http::header::{HeaderMap, HeaderValue};
use http::request::Parts;
use streamkeeper::StreamName;
use streamkeeper_protocol::InvalidName;

use crate::request::authorization::Authorization;
use crate::request::control_route::ControlRoute;
use crate::request::origin;
use crate::request::query::Query;
use crate::{HttpConfig, Operation, Problem};

/// The resource that a request addresses.
pub(crate) enum Destination {
    Stream(StreamName),
    Listing(Box<Query>),
    Deleted(ErasureScope),
    Control(ControlRoute),
    Batch,
}

/// The beginning of the names whose deleted data a request erases, as its sender knows them.
pub(crate) enum ErasureScope {
    /// The folder in the path.
    Folder(String),
    /// The parameter `prefix` at the mount point.
    Query(String),
}

impl ErasureScope {
    /// The beginning of the full names.
    pub(crate) fn prefix(&self, target: &Target) -> String {
        let (Self::Folder(prefix) | Self::Query(prefix)) = self;
        format!("{}{prefix}", target.prefix)
    }
}

/// A request and the position of the stream name in its path.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// The request. Its URI is the client's URL of the stream.
    pub(crate) request: Parts,
    pub(crate) operation: Operation,
    /// The length of the mount point in the path.
    pub(crate) mount: usize,
    /// Prefix for the names that the client uses. In a listing, it includes the folder.
    pub(crate) prefix: String,
    /// The sender of the request, with its permissions.
    pub(crate) authorization: Authorization,
}

impl Target {
    /// The stream name of a path below the mount point.
    pub(crate) fn name(&self, path: &str) -> Result<StreamName, Problem> {
        let name = StreamName::from_path(path)?;
        if self.prefix.is_empty() {
            Ok(name)
        } else {
            Ok(StreamName::new(&format!("{}{name}", self.prefix))?)
        }
    }

    /// The stream that the client means by a name in its query.
    pub(crate) fn full_name(&self, name: &str) -> Result<StreamName, Problem> {
        if name.is_empty() {
            return Err(InvalidName::Empty.into());
        }
        Ok(StreamName::new(&format!("{}{name}", self.prefix))?)
    }

    /// Like [`with_own_head`](Self::with_own_head), if only an authorizer looks at the head later.
    pub(crate) fn detached(mut self) -> Self {
        if !self.authorization.is_checked() {
            (self.request.uri, self.request.headers) = Default::default();
        }
        self.with_own_head()
    }

    /// Copies the head of a request that stays open out of the connection's read buffer, which it
    /// would keep in memory.
    pub(crate) fn with_own_head(mut self) -> Self {
        let Parts { uri, headers, .. } = &mut self.request;
        *uri = uri.to_string().parse().unwrap_or_default();
        for value in headers.values_mut() {
            *value = HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone());
        }
        self
    }

    /// The request's headers.
    pub(crate) fn headers(&self) -> &HeaderMap {
        &self.request.headers
    }

    /// The absolute URL of the stream. Only its path if the request does not name a host.
    pub(crate) fn location(&self, options: &HttpConfig) -> String {
        let Parts { uri, headers, .. } = &self.request;
        let origin = origin::of(uri, headers, options).unwrap_or_default();
        [&origin, uri.path()].concat()
    }

    /// Resolves the URL of another stream on the same server (section 4.2). The URL is a path, or
    /// an absolute URL with this server's origin.
    ///
    /// `None` if the URL is below neither the same mount point nor another base path.
    pub(crate) fn sibling(
        &self,
        url: &str,
        options: &HttpConfig,
    ) -> Option<Result<StreamName, Problem>> {
        let Parts { uri, headers, .. } = &self.request;
        let path = if url.starts_with('/') {
            url
        } else {
            origin::path_on(url, &origin::of(uri, headers, options)?)?
        };
        let path = path.split(['?', '#']).next().unwrap_or_default();
        let mounts = options.base_paths.iter().map(String::as_str);
        let mounts = mounts.chain(uri.path().get(..self.mount));
        let names = mounts.filter_map(|mount| path.strip_prefix(mount)?.strip_prefix('/'));
        // The longest base path counts, as for requests.
        Some(self.name(names.min_by_key(|name| name.len())?))
    }
}
