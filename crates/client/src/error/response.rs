//! A response with its whole body, and accessors for its headers and problem details.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, DATE, LOCATION, RETRY_AFTER};
use http::{HeaderMap, StatusCode};
use streamkeeper_protocol::header_name;

use crate::transport::has_protocol_header;
use crate::{RequestContext, RequestError, StreamOffset, clock};

/// Maximum length of a server message that is quoted in an error.
const MAX_DETAIL_CHARS: usize = 300;

/// The codes of server errors after which nothing was written. A test compares them with the table
/// that the server and all clients follow.
const NOTHING_WRITTEN: &[&str] = &[
    "storage_corrupt",
    "invalid_prefix",
    "erase_unsupported",
    "unsupported_transfer_encoding",
    "too_many_connections",
    "too_many_live_reads",
    "too_many_live_appends",
    "too_many_readers",
    "authorizer_unavailable",
    "overloaded",
    "restarting",
    "quarantined",
    "shutting_down",
    "stopped",
    "storage_conflict",
    "storage_fenced",
    "no_owner",
    "too_many_hops",
    "storage_not_ready",
    "stream_limit_reached",
    "quota_exceeded",
    "storage_full",
];

/// A response with its whole body.
#[derive(Debug)]
pub(crate) struct BufferedResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// Whether an earlier attempt of the same request may have been executed.
    pub(crate) in_doubt: bool,
}

impl BufferedResponse {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.header(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.header(name)?.parse().ok()
    }

    /// Parses a header as seconds, with optional decimal places.
    pub(crate) fn seconds(&self, name: &str) -> Option<Duration> {
        Duration::try_from_secs_f64(self.header(name)?.parse().ok()?).ok()
    }

    pub(crate) fn offset(&self, name: &str) -> Option<StreamOffset> {
        self.header(name).map(StreamOffset::from)
    }

    pub(crate) fn next_offset(&self) -> Option<StreamOffset> {
        self.offset(header_name::STREAM_NEXT_OFFSET)
    }

    /// The next offset of a response that must have one.
    pub(crate) fn required_offset(
        &self,
        context: RequestContext,
    ) -> Result<StreamOffset, RequestError> {
        let reason = "it has no Stream-Next-Offset. Is the URL that of a stream?";
        self.next_offset().ok_or_else(|| RequestError::Protocol { context, reason: reason.into() })
    }

    pub(crate) fn closed(&self) -> bool {
        self.flag(header_name::STREAM_CLOSED)
    }

    pub(crate) fn incarnation(&self) -> Option<String> {
        self.header(header_name::STREAM_INCARNATION).map(str::to_owned)
    }

    /// Whether the request was bound to an earlier stream of the name.
    pub(crate) fn is_replaced(&self) -> bool {
        self.status == StatusCode::PRECONDITION_FAILED
            && self.code().is_some_and(|code| code == "stream_replaced")
    }

    pub(crate) fn is_json(&self) -> bool {
        self.header(CONTENT_TYPE.as_str()).is_some_and(is_json)
    }

    /// The delay from `Retry-After`.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        retry_after(&self.headers)
    }

    /// A member of the problem details (RFC 9457), or of the object in their `error` member.
    pub(crate) fn member(&self, name: &str) -> Option<String> {
        let value: serde_json::Value = serde_json::from_slice(&self.body).ok()?;
        let found = value.get(name).or_else(|| value.get("error")?.get(name))?;
        found.as_str().map(str::to_owned)
    }

    /// The machine-readable `code` of the problem.
    pub(crate) fn code(&self) -> Option<String> {
        self.member("code")
    }

    /// Whether this is the problem with `code`. Other servers of the protocol send no problem
    /// details, so this is the one place in which the words of their explanation decide.
    pub(crate) fn is_problem(&self, code: &str, words: &str) -> bool {
        let content_type = self.header(CONTENT_TYPE.as_str()).unwrap_or_default();
        match self.code().filter(|_| content_type.starts_with("application/problem+json")) {
            Some(sent) => sent == code,
            None => self.detail().to_ascii_lowercase().contains(words),
        }
    }

    /// The server's explanation in one line.
    pub(crate) fn detail(&self) -> String {
        let said = self.advice().unwrap_or_else(|| self.explanation());
        let safe = said.chars().map(|char| if char.is_control() { ' ' } else { char });
        safe.take(MAX_DETAIL_CHARS).collect()
    }

    /// The cause and the cure for a status whose body does not name them.
    fn advice(&self) -> Option<String> {
        match self.status.as_u16() {
            // The query may contain a credential.
            301 | 307 | 308 => {
                let target = self.header(LOCATION.as_str())?.split('?').next()?;
                Some(format!("moved to {target}. Use that URL"))
            }
            414 | 431 => {
                Some("the URL or the headers are too long. For many streams, use a prefix".into())
            }
            502..=504 if !has_protocol_header(&self.headers) && self.code().is_none() => {
                Some(format!("{}, probably from a proxy", self.explanation()))
            }
            _ => None,
        }
    }

    fn explanation(&self) -> String {
        let said = ["detail", "message", "title"].iter().find_map(|name| self.member(name));
        let said = said.unwrap_or_else(|| String::from_utf8_lossy(&self.body).into_owned());
        let said = said.trim();
        let reason = self.status.canonical_reason().unwrap_or("no reason given");
        if said.is_empty() {
            return reason.to_owned();
        }
        if said.starts_with('<') {
            return format!("{reason}, with a web page");
        }
        said.to_owned()
    }

    /// Whether the server rejected the request before executing any part of it.
    pub(crate) fn was_refused_early(&self) -> bool {
        self.status.is_client_error()
            || self.code().is_some_and(|code| NOTHING_WRITTEN.contains(&code.as_str()))
    }
}

/// Parses `Retry-After`: seconds, or a date, which is compared with the server's own `Date`.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let until = clock::http_date(text)?;
    let date = headers.get(DATE).and_then(|date| date.to_str().ok()).and_then(clock::http_date);
    let now = date.unwrap_or_else(clock::unix_seconds);
    Some(Duration::from_secs(until.saturating_sub(now)))
}

/// Whether a content type is JSON, ignoring its parameters.
pub(crate) fn is_json(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default().trim();
    essence.eq_ignore_ascii_case("application/json")
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn response(
        status: u16,
        headers: &[(&'static str, &'static str)],
        body: &'static str,
    ) -> BufferedResponse {
        let status = StatusCode::from_u16(status).unwrap();
        let headers = headers
            .iter()
            .map(|(n, v)| (n.parse().unwrap(), HeaderValue::from_static(v)))
            .collect();
        BufferedResponse { status, headers, body: body.into(), in_doubt: false }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let date = ("date", "Sun, 06 Nov 1994 08:49:37 GMT");
        for (headers, seconds) in [
            (&[("retry-after", "7")][..], Some(7)),
            (&[date, ("retry-after", "Sun, 06 Nov 1994 08:50:37 GMT")], Some(60)),
            (&[date, ("retry-after", "Sun, 06 Nov 1994 08:00:00 GMT")], Some(0)),
            (&[("retry-after", "soon")], None),
            (&[("retry-after", "-1")], None),
            (&[], None),
        ] {
            let after = response(429, headers, "").retry_after();
            assert_eq!(after.map(|after| after.as_secs()), seconds, "{headers:?}");
        }
    }

    #[test]
    fn details_come_from_problems_or_text() {
        for (body, detail, code) in [
            (r#"{"code":"stream_full","detail":"it is full"}"#, "it is full", Some("stream_full")),
            (r#"{"error":{"code":"FENCED","message":"too late"}}"#, "too late", Some("FENCED")),
            ("Content-type mismatch\n", "Content-type mismatch", None),
            ("a\u{1b}[31mb", "a [31mb", None),
            ("", "Conflict", None),
            ("<!DOCTYPE HTML> <html>", "Conflict, with a web page", None),
        ] {
            let response = response(409, &[], body);
            assert_eq!((response.detail().as_str(), response.code().as_deref()), (detail, code));
        }
    }

    #[test]
    fn json_is_recognized_by_the_essence() {
        assert!(is_json("application/json") && is_json("Application/JSON; charset=utf-8"));
        assert!(!is_json("application/json-seq") && !is_json("text/plain"));
    }
}
