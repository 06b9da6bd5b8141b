//! Preconditions of reads: `If-Match` and `If-None-Match` (RFC 9110, section 13).

use headers::{HeaderMapExt, IfMatch, IfNoneMatch};
use http::StatusCode;
use http::header::{HeaderMap, IF_MATCH, IF_NONE_MATCH};
use streamkeeper_protocol::ETag;

use crate::Problem;

/// The preconditions of a read.
pub(crate) struct Conditions {
    wanted: Option<IfMatch>,
    known: Option<IfNoneMatch>,
}

impl Conditions {
    /// Reads the headers. Malformed entity tags match no page. A live read ignores
    /// `If-None-Match: *`, which would withhold the data that the client waits for.
    pub(crate) fn of(headers: &HeaderMap, is_live: bool) -> Self {
        // Most reads have neither. A scan of the headers is faster than a lookup.
        if !headers.keys().any(|name| name == IF_MATCH || name == IF_NONE_MATCH) {
            return Self { wanted: None, known: None };
        }
        let known = headers.typed_get().filter(|known| !is_live || *known != IfNoneMatch::any());
        Self { wanted: headers.typed_get(), known }
    }

    /// Whether the client already has the page with this tag. Pages without a tag never match.
    ///
    /// # Errors
    ///
    /// 412: `If-Match` does not list the page.
    pub(crate) fn check(&self, etag: Option<&ETag>) -> Result<bool, Problem> {
        let Self { wanted, known } = self;
        // Fast path: most reads have no precondition.
        if wanted.is_none() && known.is_none() {
            return Ok(false);
        }
        let etag: Option<headers::ETag> = etag.and_then(|etag| etag.as_str().parse().ok());
        let is_wanted = wanted.as_ref().is_none_or(|wanted| {
            wanted.is_any() || etag.as_ref().is_some_and(|etag| wanted.precondition_passes(etag))
        });
        if !is_wanted {
            let detail = "the page matches none of the entity tags in If-Match";
            return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "page_mismatch", detail));
        }
        Ok(known.as_ref().zip(etag).is_some_and(|(known, etag)| !known.precondition_passes(&etag)))
    }
}
