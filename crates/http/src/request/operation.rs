//! The kind of a request. Permissions, signatures, limits, metrics, the order of a connection and
//! the cluster all take it from here.

use std::borrow::Cow;

use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, Method, Uri};
use streamkeeper_protocol::header::stream_closed;

use crate::header;

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// `OPTIONS`.
    Preflight,
    /// `HEAD`: the metadata of a stream.
    Head,
    /// `GET` of a page.
    Read,
    /// `GET` that waits for the next page. Also an unknown value of `live`, which is refused later.
    LongPoll,
    /// `GET` of server-sent events.
    Sse,
    /// `GET` of the data as it was written, until the stream is closed.
    Raw,
    /// `GET` of a folder: the names of streams.
    List,
    /// The same with `live=sse`: the messages of many streams.
    Follow,
    /// `PUT`.
    Create {
        /// Whether the request has `Stream-Forked-From`.
        is_fork: bool,
        /// Whether messages are stored as they arrive.
        is_live: bool,
    },
    /// `POST`.
    Append {
        /// The effect of `Stream-Closed`.
        closure: Closure,
        /// Whether messages are stored as they arrive.
        is_live: bool,
    },
    /// `PATCH` with `Stream-Earliest-Offset`.
    Trim,
    /// `PATCH` with `Stream-Erase`.
    Erase,
    /// The same for a folder: erases what is deleted below a prefix.
    ErasePrefix,
    /// `DELETE`.
    Delete,
    /// Any request below `__ds`.
    Control,
    /// Any other request.
    Unknown,
}

/// Whether an append closes its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Closure {
    /// It does not.
    None,
    /// It does, after the messages that its body may have.
    After,
    /// It does, and its headers exclude a body.
    Only,
}

impl Operation {
    /// Classifies a request as one for a stream, without allocating. The path is not looked at:
    /// [`of_folder`](Self::of_folder) and [`Control`](Self::Control) need the mount point.
    pub fn of(method: &Method, uri: &Uri, headers: &HeaderMap) -> Self {
        // A scan of the few headers is faster than a lookup.
        let has = |wanted| headers.keys().any(|name| name == wanted);
        match *method {
            Method::GET => Self::of_read(uri),
            Method::POST => {
                let closes = headers.iter().find(|(name, _)| *name == header::STREAM_CLOSED);
                let closure = match closes {
                    Some((_, value)) if stream_closed(value.as_bytes()) => Closure::of(headers),
                    _ => Closure::None,
                };
                Self::Append { closure, is_live: has(header::STREAM_APPEND) }
            }
            Method::PUT => Self::Create {
                is_fork: has(header::STREAM_FORKED_FROM),
                is_live: has(header::STREAM_APPEND),
            },
            Method::HEAD => Self::Head,
            Method::DELETE => Self::Delete,
            Method::OPTIONS => Self::Preflight,
            Method::PATCH if has(header::STREAM_ERASE) => Self::Erase,
            Method::PATCH if has(header::STREAM_EARLIEST_OFFSET) => Self::Trim,
            _ => Self::Unknown,
        }
    }

    fn of_read(uri: &Uri) -> Self {
        let modes = parameters(uri).filter(|(name, _)| name == "live");
        // A signed URL for many streams has `live=sse`, and clients add it again.
        modes.fold(Self::Read, |before, (_, mode)| match (before, &*mode) {
            (Self::Sse, _) | (_, "sse") => Self::Sse,
            (_, "raw") => Self::Raw,
            (_, "false") => before,
            _ => Self::LongPoll,
        })
    }

    /// The same request for a folder. The mount point is a folder too.
    #[must_use]
    pub fn of_folder(self) -> Self {
        match self {
            Self::Read | Self::LongPoll | Self::Raw => Self::List,
            Self::Sse => Self::Follow,
            Self::Erase => Self::ErasePrefix,
            other => other,
        }
    }

    /// Names this kind of request in the plural, if it uses streams other than the one in its path.
    /// The match has no wildcard, so each new operation needs a decision.
    pub(crate) fn beyond_path(self) -> Option<&'static str> {
        match self {
            Self::Create { is_fork: true, .. } => Some("forks"),
            Self::List => Some("lists of streams"),
            Self::Follow => Some("reads of many streams"),
            Self::ErasePrefix => Some("erasures below a prefix"),
            Self::Control => Some("batches and subscriptions"),
            Self::Preflight
            | Self::Head
            | Self::Read
            | Self::LongPoll
            | Self::Sse
            | Self::Raw
            | Self::Create { is_fork: false, .. }
            | Self::Append { .. }
            | Self::Trim
            | Self::Erase
            | Self::Delete
            | Self::Unknown => None,
        }
    }

    /// Whether the request may wait for messages that are not written yet.
    pub fn is_live_read(self) -> bool {
        matches!(self, Self::LongPoll | Self::Sse | Self::Raw | Self::Follow)
    }

    /// Whether the request seems to be a worker's request for holds, which may wait for data. Without
    /// the mount point, a stream with a name of that form looks the same.
    pub fn asks_for_work(self, uri: &Uri) -> bool {
        let subscription = uri.path().strip_suffix("/work").and_then(|path| path.rsplit_once('/'));
        matches!(self, Self::Append { is_live: false, .. })
            && subscription.is_some_and(|(folder, _)| folder.ends_with("/__ds/subscriptions"))
    }

    /// Whether the body of the request may never end.
    pub fn is_live_append(self) -> bool {
        matches!(self, Self::Create { is_live: true, .. } | Self::Append { is_live: true, .. })
    }
}

impl Closure {
    fn of(headers: &HeaderMap) -> Self {
        // Without a `Content-Length`, a body may follow.
        let is_empty = headers.get(CONTENT_LENGTH).is_some_and(|length| length == "0");
        if is_empty && !headers.contains_key(TRANSFER_ENCODING) { Self::Only } else { Self::After }
    }
}

/// The decoded names and values in the query of a URL.
pub(super) fn parameters(uri: &Uri) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    uri.query().into_iter().flat_map(|query| query.split('&')).filter_map(|pair| {
        // Fast path: most parameters need no decoding.
        if pair.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
            return form_urlencoded::parse(pair.as_bytes()).next();
        }
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (!pair.is_empty()).then_some((name.into(), value.into()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parameter_live_selects_the_mode_in_any_order_and_spelling() {
        for (query, expected) in [
            ("offset=-1", Operation::Read),
            ("where=alive=true&keep-alive=1", Operation::Read),
            ("keep-alive=1&live=raw", Operation::Raw),
            ("l%69ve=%73se", Operation::Sse),
            ("live=sse&live=raw", Operation::Sse),
            ("live=true", Operation::LongPoll),
            ("live=false", Operation::Read),
            ("live=ssex", Operation::LongPoll),
        ] {
            let uri = format!("/a?{query}").parse().unwrap();
            assert_eq!(Operation::of(&Method::GET, &uri, &HeaderMap::new()), expected, "{query}");
        }
    }
}
