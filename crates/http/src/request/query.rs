//! The query of a request (sections 5.6 to 5.8): which operation takes which parameter, and what
//! the values mean.

use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use streamkeeper::ReadFrom;
use streamkeeper_protocol::{Cursor, Filter};

use crate::Problem;
use crate::request::operation::{Operation, parameters};

/// Default and maximum number of names per page.
pub(crate) const DEFAULT_LIMIT: usize = 100;
pub(crate) const MAX_LIMIT: usize = 1000;

/// Sets of operations.
const PAGES: u16 = 1;
const RAW: u16 = 1 << 1;
const HEAD: u16 = 1 << 2;
const LIST: u16 = 1 << 3;
const FOLLOW: u16 = 1 << 4;
const FORK: u16 = 1 << 5;
const DELETE: u16 = 1 << 6;
const TRIM: u16 = 1 << 7;
const ERASE: u16 = 1 << 8;
const ERASE_PREFIX: u16 = 1 << 9;
const BACKLOG: u16 = 1 << 10;
const DELETE_SUBSCRIPTION: u16 = 1 << 11;

/// Each parameter, the operations that take it, and those that refuse it because it restricts a
/// request and they cannot apply it. Other operations ignore it, so that an append can use the URL
/// of a read.
const PARAMETERS: &[(&str, u16, u16)] = &[
    ("offset", PAGES | RAW | FOLLOW, 0),
    ("live", PAGES | RAW, 0),
    ("cursor", PAGES | RAW, 0),
    ("timeout", PAGES | RAW, 0),
    ("page-size", PAGES | RAW, 0),
    ("whole-lines", PAGES, RAW | FOLLOW),
    ("epochs", PAGES, 0),
    ("message-offsets", PAGES | RAW, 0),
    ("where", PAGES | HEAD | ERASE, RAW | LIST | FOLLOW | FORK | DELETE | BACKLOG),
    ("fold", PAGES | RAW, LIST | FOLLOW | FORK),
    ("missing", RAW, 0),
    ("closed", RAW, 0),
    ("keep-alive", RAW, 0),
    ("prefix", LIST | FOLLOW | ERASE_PREFIX, 0),
    ("all", ERASE_PREFIX, 0),
    ("progress", ERASE | ERASE_PREFIX, 0),
    ("after", LIST | BACKLOG, 0),
    ("limit", LIST | BACKLOG, 0),
    ("stream", FOLLOW | BACKLOG, LIST),
    ("keep", DELETE_SUBSCRIPTION, 0),
];

/// The difference between the stored messages and those that a reader gets.
#[derive(Debug, Clone, Default)]
pub(crate) struct Projection {
    /// Conditions that each message must meet.
    pub(crate) filter: Option<Arc<Filter>>,
    /// Whether to leave out the changes of a table that later ones replace.
    pub(crate) folds: bool,
    /// Whether messages of the State Protocol contain their offsets. Its official clients rely on
    /// them.
    pub(crate) offsets: bool,
}

/// The parameters that an operation takes. The others have their defaults.
#[derive(Debug, Default)]
pub(crate) struct Query {
    /// `None` without `offset`, and for many streams.
    from: Option<ReadFrom>,
    /// The number of the first message, which replaces `from`.
    pub(crate) message: Option<u64>,
    pub(crate) cursor: Option<Cursor>,
    /// The client's limit for the wait of a long-poll.
    pub(crate) timeout: Option<Duration>,
    /// The client's limit for message bytes per page.
    pub(crate) page_bytes: Option<u64>,
    /// Whether the server's limit for message bytes per page is lifted: `page-size=all`.
    pub(crate) is_unpaged: bool,
    /// Whether a page of text consists of lines instead of messages.
    pub(crate) has_whole_lines: bool,
    pub(crate) projection: Projection,
    /// Whether a read returns the ends of the stream's epochs instead of its messages.
    pub(crate) lists_epochs: bool,
    /// Whether a raw read of a missing stream gets 204 instead of 404.
    pub(crate) missing_is_empty: bool,
    /// Whether a raw read of a closed stream gets 204 instead of its data.
    pub(crate) closed_is_empty: bool,
    /// Idle time after which a raw read gets a comment.
    pub(crate) keep_alive: Option<Duration>,
    /// `None`: only the `streams` that are given by name.
    pub(crate) prefix: Option<String>,
    /// Whether an erasure accepts an empty prefix.
    pub(crate) allows_all: bool,
    /// Whether an erasure reports its progress.
    pub(crate) shows_progress: bool,
    /// Whether a subscription is deleted only if it has no pending work and no workers.
    pub(crate) keeps_pending: bool,
    pub(crate) after: Option<String>,
    pub(crate) limit: Option<usize>,
    pub(crate) streams: Vec<String>,
    /// The `offset` for many streams, which may be the id of an event.
    pub(crate) start: Option<String>,
}

impl Query {
    /// Parses the query of a request.
    pub(crate) fn parse(operation: Operation, uri: &Uri) -> Result<Self, Problem> {
        Self::parse_as(operation, describe(operation), uri)
    }

    /// Parses the query of a request for the backlog of a subscription.
    pub(crate) fn of_backlog(uri: &Uri) -> Result<Self, Problem> {
        Self::parse_as(Operation::Control, (BACKLOG, "a backlog"), uri)
    }

    /// Parses the query of a request that deletes a subscription.
    pub(crate) fn of_subscription_deletion(uri: &Uri) -> Result<Self, Problem> {
        Self::parse_as(Operation::Control, (DELETE | DELETE_SUBSCRIPTION, "DELETE"), uri)
    }

    fn parse_as(
        operation: Operation,
        (set, description): (u16, &str),
        uri: &Uri,
    ) -> Result<Self, Problem> {
        let mut query = Self::default();
        query.projection.offsets = set == PAGES;
        let mut seen = 0_u32;
        let mut valid = Ok(());
        for (name, value) in parameters(uri) {
            let found = PARAMETERS.iter().enumerate().find(|(_, (known, ..))| *known == name);
            let (index, &(_, taken, refused)) = found.unwrap_or((0, &("", 0, 0)));
            if taken & set != 0 {
                if seen & 1 << index != 0 && !(name == "stream" && set == FOLLOW) {
                    let detail = format!("the parameter `{name}` is given more than once");
                    return Err(Problem::invalid("repeated_parameter", detail));
                }
                seen |= 1 << index;
                valid = valid.and_then(|()| query.set(operation, &name, &value));
            } else if set == ERASE_PREFIX && !name.starts_with("ds-") {
                let detail =
                    format!("{description} does not take the parameter {name:?}; nothing was done");
                return Err(Problem::invalid("unknown_parameter", detail));
            } else if refused & set != 0 {
                let detail = format!("`{name}` does not apply to {description}; nothing was done");
                return Err(Problem::invalid(code(&name), detail));
            } else if set & (ERASE | TRIM) != 0 && !name.starts_with("ds-")
                || set & DELETE != 0 && restricts(&name)
            {
                // If a misspelt `where` were ignored, all messages of a range would be destroyed.
                return Err(unknown_parameter(&name, description));
            }
        }
        valid?;
        if operation.is_live_read() && set != FOLLOW && query.from.is_none() {
            return Err(offset_required());
        }
        if query.streams.is_empty() {
            query.prefix.get_or_insert_default();
        }
        Ok(query)
    }

    /// The parameter `prefix` of a query that is not checked yet, for the permission. A second one
    /// is refused later.
    pub(crate) fn prefix_of(uri: &Uri) -> String {
        let prefix = parameters(uri).find(|(name, _)| name == "prefix");
        prefix.map_or_default(|(_, value)| value.into_owned())
    }

    /// Whether a `GET` is for the names below its path, and not for the stream of that name.
    pub(crate) fn is_of_folder(uri: &Uri) -> bool {
        parameters(uri).any(|(name, value)| name == "list" && value == "true")
    }

    /// The position at which a read begins.
    pub(crate) fn from(&self) -> ReadFrom {
        self.from.unwrap_or(ReadFrom::Start)
    }

    pub(crate) fn begin_at(&mut self, from: ReadFrom) {
        self.from = Some(from);
    }

    fn set(&mut self, operation: Operation, name: &str, value: &str) -> Result<(), Problem> {
        let invalid = |form: &str| Problem::invalid(code(name), format!("`{name}` {form}"));
        let within = |least, most, form| {
            let number = value.parse().ok().filter(|number| (least..=most).contains(number));
            number.ok_or_else(|| invalid(form))
        };
        match (name, value) {
            ("offset", _) if operation == Operation::Follow => self.start = Some(value.into()),
            ("offset", _) => {
                self.message = message(value);
                let from = self.message.map_or_else(|| value.parse(), |_| Ok(ReadFrom::Start));
                self.from = Some(from.map_err(invalid_position)?);
            }
            ("live", "long-poll" | "true" | "false" | "sse" | "raw") => {}
            ("live", _) => Err(invalid("is long-poll, true (the same), false, sse or raw"))?,
            ("cursor", _) => self.cursor = Cursor::parse(value),
            ("timeout", _) => {
                let form = "is a number of seconds, such as 20 or 0.5";
                self.timeout = Some(seconds(value).ok_or_else(|| invalid(form))?);
            }
            ("page-size", "all") => self.is_unpaged = true,
            ("page-size", _) => {
                let size = number(value);
                let form = "is a number of bytes, such as 65536, or all";
                self.page_bytes = Some(size.filter(|size| *size > 0).ok_or_else(|| invalid(form))?);
            }
            ("epochs", "true") if operation == Operation::Read => self.lists_epochs = true,
            ("whole-lines", "true") if operation == Operation::Read => self.has_whole_lines = true,
            ("epochs" | "whole-lines", _) => {
                Err(invalid("is true, and does not apply to live reads"))?
            }
            ("message-offsets", "true" | "false") => self.projection.offsets &= value == "true",
            ("message-offsets", _) => Err(invalid("is true or false"))?,
            ("where", _) => {
                let filter = value.parse().map_err(|error| Problem::invalid(code(name), error))?;
                self.projection.filter = Some(Arc::new(filter));
            }
            // Clients keep the parameter for their live reads, which return every change.
            ("fold", "key") => self.projection.folds = operation == Operation::Read,
            ("fold", _) => Err(invalid("has only one value: fold=key"))?,
            ("missing", "204") => self.missing_is_empty = true,
            ("closed", "204") => self.closed_is_empty = true,
            ("missing" | "closed", _) => Err(invalid("is 204, or is left out"))?,
            ("keep-alive", _) => {
                let seconds = within(1, 3600, "is a number of seconds from 1 to 3600, such as 15")?;
                self.keep_alive = Some(Duration::from_secs(seconds as u64));
            }
            ("prefix", _) => self.prefix = Some(value.into()),
            ("all", "true" | "false") => self.allows_all = value == "true",
            ("progress", "true" | "false") => self.shows_progress = value == "true",
            ("all" | "progress", _) => Err(invalid("is true or false"))?,
            ("keep", "pending") => self.keeps_pending = true,
            ("keep", _) => Err(invalid("has only one value: keep=pending; nothing was done"))?,
            ("after", _) => self.after = (!value.is_empty()).then(|| value.into()),
            ("limit", _) => self.limit = Some(within(1, MAX_LIMIT, "is a number from 1 to 1000")?),
            ("stream", _) => self.streams.push(value.into()),
            _ => unreachable!("{name} is in the table of parameters"),
        }
        Ok(())
    }
}

/// Whether a parameter seems meant to spare messages, in any case and with at most one typing slip.
fn restricts(name: &str) -> bool {
    const WORDS: [&str; 9] =
        ["where", "filter", "fold", "offset", "limit", "keep", "dry", "dry-run", "preview"];
    let name = name.split(['[', '.']).next().unwrap_or(name).trim().to_ascii_lowercase();
    name.len() < 10 && WORDS.iter().any(|word| strsim::osa_distance(word, &name) <= 1)
}

/// The set of an operation, and its name in errors.
fn describe(operation: Operation) -> (u16, &'static str) {
    match operation {
        Operation::Read | Operation::LongPoll | Operation::Sse => (PAGES, "a read"),
        Operation::Raw => (RAW, "live=raw"),
        Operation::Head => (HEAD, "HEAD"),
        Operation::List => (LIST, "a listing"),
        Operation::Follow => (FOLLOW, "a read of many streams"),
        Operation::Create { is_fork: true, .. } => (FORK, "a fork"),
        Operation::Delete => (DELETE, "DELETE"),
        Operation::Trim => (TRIM, "a trim"),
        Operation::Erase => (ERASE, "an erasure"),
        Operation::ErasePrefix => (ERASE_PREFIX, "an erasure below a prefix"),
        Operation::Create { .. } | Operation::Append { .. } => (0, ""),
        Operation::Preflight | Operation::Control | Operation::Unknown => (0, ""),
    }
}

/// The code of an error about a parameter.
fn code(name: &str) -> &'static str {
    match name {
        "live" => "invalid_live",
        "timeout" => "invalid_timeout",
        "page-size" => "invalid_page_size",
        "message-offsets" => "invalid_message_offsets",
        "limit" => "invalid_limit",
        "where" => "invalid_where",
        "fold" => "invalid_fold",
        "missing" | "closed" | "keep-alive" => "invalid_raw_parameter",
        _ => "unknown_parameter",
    }
}

pub(crate) fn offset_required() -> Problem {
    let detail = "a live read needs the parameter `offset`, such as offset=-1";
    Problem::invalid("offset_required", detail)
}

/// The refusal of a parameter by a request that removes messages.
pub(crate) fn unknown_parameter(name: &str, operation: &str) -> Problem {
    let detail = format!(
        "{operation} does not take the parameter {name:?}, and nothing was done. To select messages, use \
         Stream-Erase with a range and `where`"
    );
    Problem::invalid("unknown_parameter", detail)
}

/// The error for text that is neither an offset nor a message number.
pub(crate) fn invalid_position(error: impl std::fmt::Display) -> Problem {
    Problem::invalid("invalid_offset", format!("{error}, or a message number such as message:50"))
}

/// Parses the number in `message:50`.
pub(crate) fn message(offset: &str) -> Option<u64> {
    number(offset.strip_prefix("message:")?)
}

/// Parses decimal digits. Numbers that are too large become `u64::MAX`, which no stream reaches.
pub(crate) fn number(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(u64::MAX))
}

/// Parses a time in seconds, with an optional fraction.
fn seconds(text: &str) -> Option<Duration> {
    let is_decimal = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let seconds: f64 = text.parse().ok().filter(|_| is_decimal)?;
    Some(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(query: &str) -> &'static str {
        let uri = format!("/a?{query}").parse().unwrap();
        code_of(Operation::of(&http::Method::GET, &uri, &http::HeaderMap::new()), query)
    }

    fn code_of(operation: Operation, query: &str) -> &'static str {
        let uri = format!("/a?{query}").parse().unwrap();
        Query::parse(operation, &uri).map_or_else(|problem| problem.code(), |_| "ok")
    }

    #[test]
    fn a_restriction_is_applied_or_refused_by_each_operation_that_it_would_limit() {
        use Operation::*;
        let fork = Create { is_fork: true, is_live: false };
        for operation in [Read, LongPoll, Sse, Raw, Head, List, Follow, fork, Delete, Trim, Erase] {
            let offset = if operation.is_live_read() { "&offset=-1" } else { "" };
            let uri = format!("/a?where=a=1{offset}").parse().unwrap();
            match Query::parse(operation, &uri) {
                Ok(query) => assert!(query.projection.filter.is_some(), "{operation:?}"),
                Err(problem) => assert_eq!(problem.status(), 400),
            }
        }
    }

    #[test]
    fn each_parameter_of_the_table_is_read() {
        for (name, ..) in PARAMETERS {
            let read = Query::default().set(Operation::Read, name, "?");
            let is_text = ["cursor", "prefix", "after", "stream"].contains(name);
            assert_eq!(read.is_ok(), is_text, "{name}");
        }
    }

    #[test]
    fn other_operations_are_strict_about_their_own_parameters() {
        use Operation::*;
        for (operation, query, expected) in [
            (List, "prefix=a%2F&after=b&limit=1000&x=1&offset=1&offset=2", "ok"),
            (List, "limit=0", "invalid_limit"),
            (List, "limit=1001", "invalid_limit"),
            (List, "limit=", "invalid_limit"),
            (List, "prefix=a&prefix=b", "repeated_parameter"),
            (List, "stream=a", "unknown_parameter"),
            (Follow, "stream=a&stream=b&live=sse&live=sse", "ok"),
            (Follow, "offset=1&offset=2", "repeated_parameter"),
            (Follow, "limit=1&after=a", "ok"),
            (Raw, "offset=-1&missing=204&closed=204&keep-alive=15", "ok"),
            (Raw, "offset=-1&missing=404", "invalid_raw_parameter"),
            (Raw, "offset=-1&closed", "invalid_raw_parameter"),
            (Raw, "offset=-1&keep-alive=1.5", "invalid_raw_parameter"),
            (Read, "keep-alive=0", "ok"),
            (Trim, "ds-key=1", "ok"),
            (Erase, "wher=a=1", "unknown_parameter"),
        ] {
            assert_eq!(code_of(operation, query), expected, "{operation:?} {query}");
        }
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
            ("epochs=true", "ok"),
            ("epochs=1", "unknown_parameter"),
            ("epochs=true&offset=-1&live=sse", "unknown_parameter"),
            ("whole-lines=true", "ok"),
            ("whole-lines=1", "unknown_parameter"),
            ("whole-lines=true&offset=-1&live=long-poll", "unknown_parameter"),
            ("whole-lines=true&offset=-1&live=raw", "unknown_parameter"),
            ("page-size=1", "ok"),
            ("page-size=all", "ok"),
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
