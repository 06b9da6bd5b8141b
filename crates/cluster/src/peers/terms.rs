//! The headers that bind a forwarded write to the terms of its shards, and that report the end of
//! such a term.

use std::collections::BTreeMap;

use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use streamkeeper_http::Problem;

/// Shards, each with a term.
pub(crate) type Terms = BTreeMap<u32, u64>;

/// Request header with the terms, as in `3=17,5=9`.
const TERMS: HeaderName = HeaderName::from_static("streamkeeper-terms");
/// Response header with a [`TermEnded`].
const TERM_ENDED: HeaderName = HeaderName::from_static("streamkeeper-term-ended");

/// Binds a request to terms.
pub(crate) fn add_terms(headers: &mut HeaderMap, terms: &Terms) {
    let pairs: Vec<String> = terms.iter().map(|(shard, term)| format!("{shard}={term}")).collect();
    if let Ok(pairs) = HeaderValue::try_from(pairs.join(",")) {
        headers.insert(TERMS, pairs);
    }
}

/// Removes the terms from a request; `None` if it is not bound. A malformed pair is left out, so
/// that nothing is written to its shard.
pub(crate) fn take_terms(headers: &mut HeaderMap) -> Option<Terms> {
    let header = headers.remove(TERMS)?;
    let parse = |pair: &str| {
        let (shard, term) = pair.split_once('=')?;
        Some((shard.parse().ok()?, term.parse().ok()?))
    };
    Some(header.to_str().unwrap_or_default().split(',').filter_map(parse).collect())
}

/// The answer to a write whose term has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TermEnded {
    /// Nothing was done.
    BeforeWrite,
    /// The write may be stored, but is not stored later.
    DuringWrite,
}

impl TermEnded {
    fn word(self) -> &'static str {
        match self {
            Self::BeforeWrite => "before",
            Self::DuringWrite => "during",
        }
    }

    /// Reads the headers of a response.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let word = headers.get(TERM_ENDED)?;
        [Self::BeforeWrite, Self::DuringWrite].into_iter().find(|ended| word == ended.word())
    }
}

impl IntoResponse for TermEnded {
    fn into_response(self) -> Response {
        let response = match self {
            // A `Problem` would be logged as a failure, although the sender only has to try the
            // next owner.
            Self::BeforeWrite => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            Self::DuringWrite => Problem::node_lost().into_response(),
        };
        ([(TERM_ENDED, self.word())], response).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_header_binds_to_no_term() {
        let mut headers = HeaderMap::new();
        let terms = Terms::from([(3, 17), (5, u64::MAX)]);
        add_terms(&mut headers, &terms);
        assert_eq!(take_terms(&mut headers), Some(terms));
        assert_eq!(take_terms(&mut headers), None);
        for malformed in ["", "3", "3=", "=1", "a=b", "3=-1", "é"] {
            headers.insert(TERMS, HeaderValue::from_bytes(malformed.as_bytes()).unwrap());
            assert_eq!(take_terms(&mut headers), Some(Terms::new()), "{malformed}");
        }
    }
}
