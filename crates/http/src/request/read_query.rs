//! The query of a read (sections 5.6 to 5.8).

use std::borrow::Cow;
use std::time::Duration;

use streamkeeper::ReadFrom;
use streamkeeper_protocol::{Cursor, Filter};

use crate::Problem;

/// The behaviour of a read at the end of the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    CatchUp,
    LongPoll,
    Sse,
    /// An extension: the stored data until the stream is closed.
    Raw,
}

/// The parsed query of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadQuery {
    pub(crate) mode: Mode,
    pub(crate) from: ReadFrom,
    /// The number of the first message, which replaces `from`.
    pub(crate) message: Option<u64>,
    pub(crate) cursor: Option<Cursor>,
    /// The client's limit for the wait of a long-poll.
    pub(crate) timeout: Option<Duration>,
    /// Whether messages of the State Protocol contain their offsets.
    pub(crate) message_offsets: bool,
    /// The client's limit for message bytes per page. Never exceeds the server's limit.
    pub(crate) page_bytes: u64,
    /// The conditions for messages that the client wants. Boxed, because most reads have none.
    pub(crate) filter: Option<Box<Filter>>,
    /// Whether the client loads a table and needs no changes that later ones replace.
    pub(crate) folds: bool,
}

impl ReadQuery {
    /// Parses a query string. Unknown parameters are ignored.
    pub(crate) fn parse(query: &str) -> Result<Self, Problem> {
        let (mut offset, mut live, mut cursor, mut timeout) = (None, None, None, None);
        let (mut message_offsets, mut page_size) = (None, None);
        let (mut filter, mut fold) = (None, None);
        for (key, value) in query.split('&').filter_map(parameter) {
            let slot = match &*key {
                "offset" => &mut offset,
                "live" => &mut live,
                "cursor" => &mut cursor,
                "timeout" => &mut timeout,
                "message-offsets" => &mut message_offsets,
                "page-size" => &mut page_size,
                "where" => &mut filter,
                "fold" => &mut fold,
                _ => continue,
            };
            if slot.replace(value).is_some() {
                return Err(Problem::repeated_parameter(&key));
            }
        }
        let mode = match live.as_deref() {
            None => Mode::CatchUp,
            Some("long-poll" | "true") => Mode::LongPoll,
            Some("sse") => Mode::Sse,
            Some("raw") => Mode::Raw,
            Some(_) => {
                let detail = "`live` is long-poll, true (which means long-poll), sse or raw";
                return Err(Problem::invalid("invalid_live", detail));
            }
        };
        let message = offset.as_deref().and_then(message);
        let from = match offset.as_deref() {
            Some(_) if message.is_some() => ReadFrom::Start,
            Some(token) => token.parse().map_err(|error| {
                let detail = format!("{error}, or a message number such as message:50");
                Problem::invalid("invalid_offset", detail)
            })?,
            None if mode == Mode::CatchUp => ReadFrom::Start,
            None => {
                let detail = "a live read needs the parameter `offset`, such as offset=-1";
                return Err(Problem::invalid("offset_required", detail));
            }
        };
        let timeout = timeout.as_deref().map(seconds).transpose()?;
        let message_offsets = match message_offsets.as_deref() {
            None | Some("true") => true,
            Some("false") => false,
            Some(_) => {
                let detail = "`message-offsets` is true or false";
                return Err(Problem::invalid("invalid_message_offsets", detail));
            }
        };
        let page_bytes = match page_size.as_deref().map(bytes) {
            None => u64::MAX,
            Some(Some(size)) => size,
            Some(None) => {
                let detail = "`page-size` is a number of bytes, such as 65536";
                return Err(Problem::invalid("invalid_page_size", detail));
            }
        };
        let cursor = cursor.as_deref().and_then(Cursor::parse);
        let filter = filter.as_deref().map(|text| parse_filter(text, mode)).transpose()?;
        let folds = match fold.as_deref() {
            None => false,
            Some("key") => true,
            Some(_) => {
                return Err(Problem::invalid(
                    "invalid_fold",
                    "`fold` has only one value: fold=key",
                ));
            }
        };
        Ok(Self {
            mode,
            from,
            message,
            cursor,
            timeout,
            message_offsets,
            page_bytes,
            filter,
            folds,
        })
    }
}

fn parse_filter(text: &str, mode: Mode) -> Result<Box<Filter>, Problem> {
    if mode == Mode::Raw {
        return Err(Problem::invalid("invalid_where", "`where` does not apply to live=raw"));
    }
    let filter = text.parse().map_err(|error| Problem::invalid("invalid_where", error))?;
    Ok(Box::new(filter))
}

/// Checks the filter of a request that returns no messages.
pub(crate) fn check_filter(query: &str) -> Result<(), Problem> {
    let mut filters = query.split('&').filter_map(parameter).filter(|(name, _)| name == "where");
    filters.try_for_each(|(_, text)| parse_filter(&text, Mode::CatchUp).map(drop))
}

/// Refuses parameters that restrict other requests, and that this kind of `request` cannot apply.
pub(crate) fn refuse(query: &str, names: &[&str], request: &str) -> Result<(), Problem> {
    let mut given = query.split('&').filter_map(parameter).map(|(name, _)| name);
    let Some(name) = given.find(|name| names.contains(&&**name)) else { return Ok(()) };
    let code = match &*name {
        "where" => "invalid_where",
        "fold" => "invalid_fold",
        _ => "unknown_parameter",
    };
    Err(Problem::invalid(code, format!("`{name}` does not apply to {request}; nothing was done")))
}

/// Parses the number in `message:50`. Numbers that are too large become `u64::MAX`, because no
/// stream has so many messages.
pub(crate) fn message(offset: &str) -> Option<u64> {
    let number = offset.strip_prefix("message:")?;
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| number.parse().unwrap_or(u64::MAX))
}

/// Parses a number of bytes. Numbers that are too large become `u64::MAX`, because the page size is
/// limited anyway.
fn bytes(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(u64::MAX)).filter(|size| *size > 0)
}

/// Parses a time in seconds, with an optional fraction.
fn seconds(text: &str) -> Result<Duration, Problem> {
    let is_decimal = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let seconds = text.parse().ok().filter(|_| is_decimal);
    seconds
        .map(|seconds: f64| Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
        .ok_or_else(|| {
            Problem::invalid(
                "invalid_timeout",
                "`timeout` is a number of seconds, such as 20 or 0.5",
            )
        })
}

/// Parses a query parameter; `None` if the text between two separators is empty.
pub(crate) fn parameter(pair: &str) -> Option<(Cow<'_, str>, Cow<'_, str>)> {
    // Fast path: most parameters need no decoding.
    if pair.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
        return form_urlencoded::parse(pair.as_bytes()).next();
    }
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    (!pair.is_empty()).then_some((key.into(), value.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(query: &str) -> &'static str {
        ReadQuery::parse(query).map_or_else(|problem| problem.code(), |_| "ok")
    }

    #[test]
    fn queries_are_strict_about_what_they_know() {
        let token = "0000000000000000_0000000000000001";
        let cases = [
            ("", "ok"),
            ("offset=-1", "ok"),
            ("offset=now&live=sse", "ok"),
            ("other=1&other=2", "ok"),
            ("live=long-poll", "offset_required"),
            ("live=sse", "offset_required"),
            ("live=websocket&offset=-1", "invalid_live"),
            ("live=&offset=-1", "invalid_live"),
            ("offset=", "invalid_offset"),
            ("offset", "invalid_offset"),
            ("offset=a%20b", "invalid_offset"),
            ("offset=a,b", "invalid_offset"),
            ("offset=%00", "invalid_offset"),
            ("%6fffset=%2D1&&", "ok"),
            ("offset=+-1", "invalid_offset"),
            ("offset=-1&%6fffset=-1", "repeated_parameter"),
            ("=&=1&live", "invalid_live"),
            ("offset=%0d%0a", "invalid_offset"),
            ("offset=../x", "invalid_offset"),
            ("offset=-1&offset=-1", "repeated_parameter"),
            ("offset=-1&live=sse&live=sse", "repeated_parameter"),
            ("offset=-1&cursor=junk", "ok"),
            ("offset=-1&live=true", "ok"),
            ("offset=-1&live=TRUE", "invalid_live"),
            ("offset=-1&live=raw", "ok"),
            ("live=raw", "offset_required"),
            ("offset=-1&live=long-poll&timeout=5", "ok"),
            ("offset=-1&live=long-poll&timeout=0.25", "ok"),
            ("offset=-1&live=long-poll&timeout=99999999999999999999999", "ok"),
            ("offset=-1&timeout=", "invalid_timeout"),
            ("offset=-1&timeout=-1", "invalid_timeout"),
            ("offset=-1&timeout=1e3", "invalid_timeout"),
            ("offset=-1&timeout=5s", "invalid_timeout"),
            ("offset=-1&timeout=.", "invalid_timeout"),
            ("offset=-1&timeout=1&timeout=1", "repeated_parameter"),
            ("message-offsets=true", "ok"),
            ("message-offsets=false", "ok"),
            ("message-offsets", "invalid_message_offsets"),
            ("page-size=1", "ok"),
            ("page-size=99999999999999999999999", "ok"),
            ("page-size=0", "invalid_page_size"),
            ("page-size=", "invalid_page_size"),
            ("page-size=1MiB", "invalid_page_size"),
            ("page-size=-1", "invalid_page_size"),
            ("offset=@2026-11-27T12:00:00Z", "ok"),
            ("offset=%402026-11-27T12:00:00%2B01:00", "ok"),
            ("offset=@2026-11-27T12:00:00+01:00", "ok"),
            ("offset=@yesterday", "invalid_offset"),
            ("offset=message:0", "ok"),
            ("offset=message%3A99999999999999999999999&live=sse", "ok"),
            ("offset=message:", "invalid_offset"),
            ("offset=message:-1", "invalid_offset"),
            ("offset=message:1.5", "invalid_offset"),
            ("offset=Message:1", "invalid_offset"),
            ("offset=5", "invalid_offset"),
            ("fold=key", "ok"),
            ("fold", "invalid_fold"),
            ("fold=value", "invalid_fold"),
            ("fold=key&fold=key", "repeated_parameter"),
            ("where=type=order,value.n%3E=10", "ok"),
            ("where=type%3D%22a%20b%22&offset=-1&live=sse", "ok"),
            ("where=", "invalid_where"),
            ("where=type", "invalid_where"),
            ("where=type=a&where=type=b", "repeated_parameter"),
            ("where=type=order&offset=-1&live=raw", "invalid_where"),
        ];
        for (query, expected) in cases {
            assert_eq!(code(query), expected, "{query:?}");
        }
        assert_eq!(code(&format!("offset={token}")), "ok");
    }
}
