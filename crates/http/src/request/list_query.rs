//! The query of a listing: prefix, start and page size, or the streams to follow.

use std::borrow::Cow;

use crate::Problem;
use crate::request::read_query::{parameter, refuse};

/// Maximum number of names per page.
pub(crate) const MAX_LIMIT: usize = 1000;

/// The query of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListQuery {
    /// The prefix of the names; empty for all.
    pub(crate) prefix: String,
    pub(crate) after: Option<String>,
    pub(crate) limit: Option<usize>,
    /// With `live=sse`, the streams are followed instead of listed.
    pub(crate) group: Option<GroupQuery>,
}

/// The query of a reader that follows many streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupQuery {
    /// `None`: only streams that are given by name.
    pub(crate) prefix: Option<String>,
    pub(crate) streams: Vec<String>,
    /// An offset, or the id of an event.
    pub(crate) offset: Option<String>,
}

impl ListQuery {
    /// Parses a query string. Unknown parameters are ignored.
    pub(crate) fn parse(query: &str) -> Result<Self, Problem> {
        let (mut prefix, mut after, mut limit) = (None, None, None);
        let group = GroupQuery::parse(query)?;
        match group {
            Some(_) => {
                refuse(query, &["where", "fold", "after", "limit"], "a read of many streams")
            }
            None => refuse(query, &["where", "fold", "stream"], "a listing"),
        }?;
        for (key, value) in query.split('&').filter_map(parameter) {
            let slot = match &*key {
                "prefix" => &mut prefix,
                "after" => &mut after,
                "limit" => &mut limit,
                _ => continue,
            };
            if slot.replace(value).is_some() {
                return Err(Problem::repeated_parameter(&key));
            }
        }
        let limit = match limit.as_deref().map(str::parse) {
            None => None,
            Some(Ok(limit @ 1..=MAX_LIMIT)) => Some(limit),
            Some(_) => {
                let detail = format!("`limit` is a number from 1 to {MAX_LIMIT}");
                return Err(Problem::invalid("invalid_limit", detail));
            }
        };
        let after = after.filter(|after| !after.is_empty()).map(Cow::into_owned);
        let prefix = prefix.map_or_else(String::new, Cow::into_owned);
        Ok(Self { prefix, after, limit, group })
    }
}

impl GroupQuery {
    /// Parses a query string; `None` without `live=sse`.
    fn parse(query: &str) -> Result<Option<Self>, Problem> {
        if !query
            .split('&')
            .filter_map(parameter)
            .any(|(key, value)| key == "live" && value == "sse")
        {
            return Ok(None);
        }
        let (mut prefix, mut streams, mut offset) = (None, Vec::new(), None);
        for (key, value) in query.split('&').filter_map(parameter) {
            let slot = match &*key {
                "stream" => {
                    streams.push(value.into_owned());
                    continue;
                }
                "prefix" => &mut prefix,
                "offset" => &mut offset,
                _ => continue,
            };
            if slot.replace(value.into_owned()).is_some() {
                return Err(Problem::repeated_parameter(&key));
            }
        }
        if streams.is_empty() {
            prefix.get_or_insert_default();
        }
        Ok(Some(Self { prefix, streams, offset }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_strict_about_what_they_know() {
        let code = |query| ListQuery::parse(query).map_or_else(|problem| problem.code(), |_| "ok");
        for (query, expected) in [
            ("", "ok"),
            ("prefix=a%2F&after=b&limit=1000&x=1", "ok"),
            ("limit=0", "invalid_limit"),
            ("limit=1001", "invalid_limit"),
            ("limit=x", "invalid_limit"),
            ("limit=", "invalid_limit"),
            ("prefix=a&prefix=b", "repeated_parameter"),
        ] {
            assert_eq!(code(query), expected, "{query}");
        }
        let query = ListQuery::parse("prefix=a%2F&after=a%2Fb").unwrap();
        assert_eq!((query.prefix.as_str(), query.after.as_deref()), ("a/", Some("a/b")));
    }

    #[test]
    fn only_a_live_listing_knows_streams_and_offsets() {
        let group = |query| ListQuery::parse(query).unwrap().group;
        for listing in ["offset=1&offset=2", "live=long-poll", "live", "live=SSE"] {
            assert_eq!(group(listing), None, "{listing}");
        }
        let all = group("live=sse&offset=now").unwrap();
        assert_eq!((all.prefix.as_deref(), all.offset.as_deref()), (Some(""), Some("now")));
        let named = group("stream=a%2Fb&live=sse&stream=c").unwrap();
        assert_eq!((named.prefix, named.streams), (None, vec!["a/b".to_owned(), "c".to_owned()]));
        let repeated = ListQuery::parse("live=sse&offset=1&offset=2").unwrap_err();
        assert_eq!(repeated.code(), "repeated_parameter");
    }
}
