//! Refuses repeated headers and unsupported conditions. The server would have to ignore them, and
//! the request may then mean the opposite.

use std::borrow::Cow;

use http::header::{
    CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE,
};

use crate::{Problem, header};

/// Checks that each header of the protocol has one value. Some proxies repeat a header with the
/// same value, which is accepted.
///
/// # Errors
///
/// 400 for a header of the protocol that has two values.
pub(crate) fn check(headers: &HeaderMap) -> Result<(), Problem> {
    // Nearly every request has each header once.
    if headers.len() == headers.keys_len() {
        return Ok(());
    }
    let repeated = headers.keys().filter(|name| is_singular(name)).find(|name| {
        let mut values = headers.get_all(*name).iter();
        let first = values.next();
        values.any(|value| Some(value) != first)
    });
    match repeated {
        None => Ok(()),
        Some(name) => {
            let detail = format!("the header {name} is given twice, with different values");
            Err(Problem::invalid("repeated_header", detail))
        }
    }
}

fn is_singular(name: &HeaderName) -> bool {
    is_of_protocol(name) || *name == CONTENT_TYPE || *name == header::IDEMPOTENCY_KEY
}

/// Whether a header belongs to the protocol or its extensions.
pub(crate) fn is_of_protocol(name: &HeaderName) -> bool {
    ["stream-", "producer-"].iter().any(|prefix| name.as_str().starts_with(prefix))
}

/// The whole list of a header that may be spread over several lines (RFC 9110, section 5.3).
pub(crate) fn list<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<Cow<'a, [u8]>> {
    let mut values = headers.get_all(name).iter().map(HeaderValue::as_bytes);
    let first = values.next()?;
    Some(values.fold(Cow::Borrowed(first), |list, value| [&*list, b", ", value].concat().into()))
}

/// Checks that a request has no condition.
///
/// # Errors
///
/// 400 if it has one: the client relies on it.
pub(crate) fn unconditional(headers: &HeaderMap) -> Result<(), Problem> {
    match [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE]
        .iter()
        .find(|name| headers.contains_key(*name))
    {
        None => Ok(()),
        Some(name) => Err(unsupported(name.as_str())),
    }
}

/// Checks that a `DELETE` has no header by which its sender may expect to limit it.
///
/// # Errors
///
/// 400 for a condition, and for each of our `Stream-*` headers except `Stream-Incarnation`.
pub(crate) fn deletes_whole(headers: &HeaderMap) -> Result<(), Problem> {
    unconditional(headers)?;
    let is_refused = |name: &&HeaderName| {
        name.as_str().starts_with("stream-")
            && header::is_known(name)
            && **name != header::STREAM_INCARNATION
    };
    let Some(name) = headers.keys().find(is_refused) else { return Ok(()) };
    let detail = format!(
        "DELETE does not take the header {name}, and nothing was done. To remove only some \
         messages, use PATCH"
    );
    Err(Problem::invalid("unsupported_header", detail))
}

/// Whether a creation requires that the stream does not exist (`If-None-Match: *`).
///
/// # Errors
///
/// 400 for any other precondition: the client relies on it.
pub(crate) fn only_new(headers: &HeaderMap) -> Result<bool, Problem> {
    let is_star = |list: Cow<'_, [u8]>| list.trim_ascii() == b"*";
    if list(headers, &IF_NONE_MATCH).is_some_and(is_star)
        && !headers.contains_key(IF_MATCH)
        && !headers.contains_key(IF_UNMODIFIED_SINCE)
    {
        Ok(true)
    } else {
        unconditional(headers).map(|()| false)
    }
}

/// 400: a condition that is not supported for this method.
pub(crate) fn unsupported(name: &str) -> Problem {
    let detail = format!(
        "{name} is not supported here, and nothing was done: PUT takes If-None-Match: *, appends take If-Match, \
         and reads take both"
    );
    Problem::invalid("unsupported_condition", detail)
}
