//! Entity tags: the cache validators of reads (PROTOCOL.md section 10.1).

use core::fmt::NumBuffer;
use std::fmt::{self, Write};

use crate::Offset;

/// The entity tag of a read. It identifies the stream, the range, and whether the stream is closed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ETag(String);

impl ETag {
    /// Creates the tag of a read from `start` to `end`.
    ///
    /// `stream_id` must be unique among all streams that ever have the same name. It must not
    /// contain quotes, spaces or control characters. The tag changes when the stream is closed, so
    /// that a 304 response cannot hide the end of the stream. It also changes when the data
    /// before `end` was lost, and written again.
    pub fn new(stream_id: impl fmt::Display, start: Offset, end: Offset, closed: bool) -> Self {
        let mut tag = String::with_capacity(ROOM);
        tag.push('"');
        // Writing to a string cannot fail.
        let _ = write!(tag, "{stream_id}");
        for position in [start.position(), end.position()] {
            tag.push(':');
            tag.push_str(position.format_into(&mut NumBuffer::new()));
        }
        if closed {
            tag.push_str(":c");
        }
        tag.push('"');
        match end.run_tag() {
            Some(part) => Self(tag).with_part(&part),
            None => Self(tag),
        }
    }

    /// Returns the tag for the same read in a content coding, such as `gzip`. Each coding needs its
    /// own tag (RFC 9110, section 8.8.3.3).
    #[must_use]
    pub fn encoded(self, coding: &str) -> Self {
        self.with_part(coding)
    }

    /// Returns the tag for the same read in a revision of the storage, which changes when messages
    /// are erased. Revision 0 changes nothing.
    #[must_use]
    pub fn revised(self, revision: u64) -> Self {
        match revision {
            0 => self,
            revision => self.with_part(&format!("r{revision}")),
        }
    }

    fn with_part(mut self, part: &str) -> Self {
        self.0.pop();
        for part in [":", part, "\""] {
            self.0.push_str(part);
        }
        self
    }

    /// The tag with its quotes.
    pub fn into_string(self) -> String {
        self.0
    }

    /// The tag with its quotes, as in the `ETag` header.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether an `If-None-Match` value contains this tag (weak comparison, RFC 9110, section
    /// 13.1.2).
    ///
    /// A malformed value matches nothing. The reader then gets the data again, which is always
    /// correct.
    pub fn matches_if_none_match(&self, header: &str) -> bool {
        let header = header.trim_matches(SPACE);
        header == "*" || self.is_listed(header).unwrap_or(false)
    }

    /// Whether the tag is in a list of tags; `None` if the list is malformed.
    fn is_listed(&self, list: &str) -> Option<bool> {
        let own = self.0.trim_matches('"');
        TagList::new(list).try_fold(false, |listed, tag| Some(listed | (tag?.opaque == own)))
    }
}

/// An entity tag in a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListedTag<'a> {
    /// The text between the quotes.
    pub(crate) opaque: &'a str,
    /// Whether the tag is marked as weak.
    pub(crate) weak: bool,
}

/// An iterator over the entity tags in a header value. It ends with `None` as an item if the list
/// is malformed.
#[derive(Debug)]
pub(crate) struct TagList<'a>(&'a str);

impl<'a> TagList<'a> {
    pub(crate) fn new(list: &'a str) -> Self {
        Self(skip_separators(list))
    }

    fn split_first(&self) -> Option<(ListedTag<'a>, &'a str)> {
        let (tag, after) = split_tag(self.0)?;
        let after = after.trim_start_matches(SPACE);
        let ends = after.is_empty() || after.starts_with(',');
        ends.then(|| (tag, skip_separators(after)))
    }
}

impl<'a> Iterator for TagList<'a> {
    type Item = Option<ListedTag<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let split = self.split_first();
        self.0 = split.map_or("", |(_, rest)| rest);
        Some(split.map(|(tag, _)| tag))
    }
}

/// Capacity for a tag with a UUID and two positions.
const ROOM: usize = 80;

/// Optional whitespace in HTTP headers.
const SPACE: [char; 2] = [' ', '\t'];

/// Skips separators. Lists may contain empty elements.
fn skip_separators(list: &str) -> &str {
    list.trim_start_matches([' ', '\t', ','])
}

/// Splits off the first tag. Tags may contain commas.
fn split_tag(list: &str) -> Option<(ListedTag<'_>, &str)> {
    let strong = list.strip_prefix("W/");
    let quoted = strong.unwrap_or(list).strip_prefix('"')?;
    let (opaque, after) = quoted.split_once('"')?;
    Some((ListedTag { opaque, weak: strong.is_some() }, after))
}

impl fmt::Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tag(closed: bool) -> ETag {
        ETag::new("id", Offset::new(3), Offset::new(42), closed)
    }

    #[test]
    fn a_tag_names_the_stream_the_range_and_the_end() {
        assert_eq!(tag(false).as_str(), r#""id:3:42""#);
        assert_eq!(tag(true).as_str(), r#""id:3:42:c""#);
        let far = ETag::new("id", Offset::ZERO, Offset::new(u64::MAX), false);
        assert_eq!(far.into_string(), format!(r#""id:0:{}""#, u64::MAX));
        assert_eq!(tag(false).encoded("gzip").as_str(), r#""id:3:42:gzip""#);
        assert_eq!(tag(true).encoded("gzip").as_str(), r#""id:3:42:c:gzip""#);
    }

    #[test]
    fn lists_weak_tags_and_the_star_match() {
        for header in [
            "*",
            " * ",
            r#""id:3:42""#,
            r#"W/"id:3:42""#,
            r#""a,b" , W/"x","id:3:42""#,
            r#",, "id:3:42",,"#,
            "\"id:3:42\"\t,\"\"",
        ] {
            assert!(tag(false).matches_if_none_match(header), "{header:?}");
        }
    }

    #[test]
    fn other_tags_and_malformed_lists_do_not() {
        for header in [
            "",
            ",",
            "id:3:42",
            r#""id:3:42"#,
            r#""id:3:42:c""#,
            r#""x,"id:3:42",y""#,
            r#"w/"id:3:42""#,
            r#"W/ "id:3:42""#,
            r#""id:3:42" "x""#,
            r#""id:3:42", *"#,
            r#""id:3:42", x"#,
        ] {
            assert!(!tag(false).matches_if_none_match(header), "{header:?}");
        }
    }

    proptest! {
        #[test]
        fn a_tag_is_found_in_any_list(
            before in prop::collection::vec("(W/)?\"[!#-~]*\"", 0..4),
            after in prop::collection::vec("(W/)?\"[!#-~]*\"", 0..4),
            closed: bool,
        ) {
            let own = tag(closed).to_string();
            let list: Vec<String> = before.into_iter().chain([own]).chain(after).collect();
            prop_assert!(tag(closed).matches_if_none_match(&list.join(", ")));
        }

        #[test]
        fn matching_never_panics(header in ".*", listed in "[\"W/, a*]*") {
            let _ = (tag(true).matches_if_none_match(&header), tag(true).matches_if_none_match(&listed));
        }
    }
}
