//! Decides whether the server has sent a response, or a proxy in its place. Pure, and without
//! state. `sdk/cases/responses.json` has the cases, which the npm and Python packages share.
//!
//! A proxy without a route responds with 404, and a portal with 200. Neither says anything about a
//! stream, so a success, a 404 and a 410 need proof. Streamkeeper adds a header of the protocol to
//! every response. Other servers do not, and their proof is in the body.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method, StatusCode};
use serde_json::Value;
use streamkeeper_protocol::header_name::STREAM_NEXT_OFFSET;

/// The sentences by which other servers report a missing stream, in lower case.
const SAYS_MISSING: [&str; 5] = [
    "stream not found",
    "stream is gone",
    "stream is deleted",
    "source stream not found",
    "fork source not found",
];

/// The beginnings of the error codes for something missing. Gateways send codes of their own.
const MISSING_CODES: [&str; 3] = ["stream_", "offset_", "subscription_"];

/// The types of bodies that arrive over time, which no portal sends.
const LIVE_TYPES: [&str; 2] = ["text/event-stream", "application/x-ndjson"];

/// What a request accepts as proof, besides a header of the protocol.
#[derive(Debug, Clone, Default)]
pub(crate) struct Expected {
    /// A member of the JSON object that a success returns.
    pub(crate) member: Option<&'static str>,
    /// Whether the body of a success arrives over time.
    pub(crate) is_live: bool,
    /// Whether the request is a follower's or a running writer's, which outlasts a proxy's 401, 403
    /// or 405 too.
    pub(crate) is_endless: bool,
    /// Whether the request names an incarnation. The server is then Streamkeeper, which marks its
    /// refusals.
    pub(crate) is_bound: bool,
    /// The URL of the subscription that the request changes, if its success has no body.
    pub(crate) subscription: Option<String>,
}

/// The sender of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The server, or a proxy whose refusal no retry changes.
    Server,
    Proxy,
    /// The response has no body that could show it. A GET must decide.
    Doubtful,
}

impl Expected {
    /// Whether the head of a response is proof enough, so that its body can pass unread.
    pub(super) fn accepts_head(
        &self,
        method: &Method,
        status: StatusCode,
        headers: &HeaderMap,
    ) -> bool {
        if !status.is_success() {
            return has_protocol_header(headers);
        }
        if self.is_live && LIVE_TYPES.iter().any(|live| has_type(headers, live)) {
            return true;
        }
        // A page is of no use if a proxy has removed its offset.
        let is_page = method == Method::GET && !self.is_live && self.member.is_none();
        if is_page {
            headers.contains_key(STREAM_NEXT_OFFSET)
        } else {
            has_protocol_header(headers)
        }
    }

    /// Decides who has sent a response.
    pub(super) fn verdict(
        &self,
        method: &Method,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Verdict {
        if self.accepts_head(method, status, headers) {
            return Verdict::Server;
        }
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        let is_problem = has_type(headers, "application/problem+json");
        let code = json["code"].as_str().filter(|_| is_problem).or(json["error"]["code"].as_str());
        let is_from_server = match status.as_u16() {
            204 if method == Method::DELETE || self.subscription.is_some() => {
                return Verdict::Doubtful;
            }
            404 | 410 if method == Method::HEAD => return Verdict::Doubtful,
            200..=299 => self.member.is_some_and(|member| json.get(member).is_some()),
            404 | 410 => {
                code.is_some_and(|code| begins_with_any(code.as_bytes(), &MISSING_CODES))
                    || begins_with_any(body, &SAYS_MISSING)
            }
            400 if !self.is_endless => true,
            301 | 307 | 308 | 413 | 414 | 431 => true,
            // Other servers send these in plain text, but so may a proxy.
            400 | 409 | 412 => code.is_some() || !(self.is_bound || has_type(headers, "text/html")),
            ..=399 | 408 => false,
            _ => !self.is_endless || code.is_some(),
        };
        if is_from_server { Verdict::Server } else { Verdict::Proxy }
    }
}

/// Whether a response has a header that only a server of the protocol sends.
pub(crate) fn has_protocol_header(headers: &HeaderMap) -> bool {
    let mut names = headers.keys().map(|name| name.as_str());
    names.any(|name| name.starts_with("stream-") || name.starts_with("producer-"))
}

/// Whether the content type is `essence`, ignoring its parameters.
pub(crate) fn has_type(headers: &HeaderMap, essence: &str) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let sent = content_type.and_then(|content_type| content_type.split(';').next());
    sent.is_some_and(|sent| sent.trim().eq_ignore_ascii_case(essence))
}

fn begins_with_any(text: &[u8], beginnings: &[&str]) -> bool {
    beginnings.iter().any(|beginning| {
        text.get(..beginning.len()).is_some_and(|it| it.eq_ignore_ascii_case(beginning.as_bytes()))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    struct Case {
        method: String,
        result: Option<String>,
        #[serde(default)]
        is_live: bool,
        #[serde(default)]
        is_endless: bool,
        #[serde(default)]
        is_bound: bool,
        status: u16,
        headers: HashMap<String, String>,
        body: String,
        is_from_server: bool,
    }

    #[test]
    fn the_rule_agrees_with_the_table_of_all_clients() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../sdk/cases/responses.json");
        let cases: Vec<Case> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        let is_wrong = |case: &&Case| {
            let expected = Expected {
                member: case.result.clone().map(|member| &*member.leak()),
                is_live: case.is_live,
                is_endless: case.is_endless,
                is_bound: case.is_bound,
                subscription: None,
            };
            let method = case.method.parse().unwrap();
            let status = case.status.try_into().unwrap();
            let headers = (&case.headers).try_into().unwrap();
            let verdict = expected.verdict(&method, status, &headers, case.body.as_bytes());
            (verdict == Verdict::Server) != case.is_from_server
        };
        let wrong: Vec<_> = cases.iter().filter(is_wrong).collect();
        assert!(!cases.is_empty() && wrong.is_empty(), "{wrong:#?}");
    }
}
