//! The values in a filter, and their comparison with members of a message.

use std::cmp::Ordering;

use super::{InvalidFilter, spelling};
use crate::json::{replace_lone_halves, string_length, text};

/// A value to compare with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FilterValue {
    text: Box<str>,
    /// Whether it stands in quotes, and so is a text even if it looks like a number.
    is_quoted: bool,
}

/// Returns the text of a name or value; `None` if it has quotes and is no JSON string.
pub(super) fn unquote(text: &str) -> Option<Box<str>> {
    if text.starts_with('"') {
        serde_json::from_slice(&replace_lone_halves(text.as_bytes())).ok()
    } else {
        Some(text.into())
    }
}

/// Parses values that are separated by `|`. `left` is the path and the operator before them.
/// Returns the text after the next comma, if there is one.
pub(super) fn parse_all<'a>(
    left: &str,
    mut list: &'a str,
) -> Result<(Vec<FilterValue>, Option<&'a str>), InvalidFilter> {
    let mut values = Vec::new();
    loop {
        let (value, after) = FilterValue::parse(list)?;
        if !value.is_quoted {
            spelling::check_value(left, &value.text, values.is_empty())?;
        }
        values.push(value);
        match after.strip_prefix('|') {
            Some(more) => list = more,
            None => return Ok((values, after.strip_prefix(','))),
        }
    }
}

impl FilterValue {
    /// Parses the first value of a list. The rest is empty or begins with a separator.
    fn parse(list: &str) -> Result<(Self, &str), InvalidFilter> {
        let is_quoted = list.starts_with('"');
        let quoted = if is_quoted { string_length(list.as_bytes()) } else { Some(0) };
        let invalid = || InvalidFilter::InvalidText(list.to_owned());
        let quoted = quoted.ok_or_else(invalid)?;
        let end = list[quoted..].find([',', '|']).map_or(list.len(), |end| quoted + end);
        let (value, rest) = list.split_at(end);
        Ok((Self { text: unquote(value).ok_or_else(invalid)?, is_quoted }, rest))
    }

    /// Compares a member with this value. `None` if they have no order: a number and a text, or an
    /// object or array.
    pub(super) fn compare(&self, member: &[u8]) -> Option<Ordering> {
        match member.first()? {
            b'"' => Some((*text(member)?).cmp(self.text.as_bytes())),
            _ if self.is_quoted => None,
            b'-' | b'0'..=b'9' => compare_numbers(std::str::from_utf8(member).ok()?, &self.text),
            b't' | b'f' | b'n' => (*member == *self.text.as_bytes()).then_some(Ordering::Equal),
            _ => None,
        }
    }

    /// The only spelling of this value in JSON without `\u`. A number has several, and so has a text
    /// with a character that has a short escape.
    pub(super) fn plain_spelling(&self) -> Option<&str> {
        let is_number = !self.is_quoted && compare_numbers(&self.text, &self.text).is_some();
        let has_escape = self.text.contains(|c: char| c.is_control() || "\"\\/".contains(c));
        (!is_number && !has_escape).then_some(&self.text)
    }

    /// Whether a member is a text that begins with this value.
    pub(super) fn is_prefix_of(&self, member: &[u8]) -> bool {
        text(member).is_some_and(|text| text.starts_with(self.text.as_bytes()))
    }
}

/// Compares two numbers, exactly if both are integers. `None` if one is not a number.
fn compare_numbers(left: &str, right: &str) -> Option<Ordering> {
    if let (Ok(left), Ok(right)) = (left.parse::<i128>(), right.parse::<i128>()) {
        return Some(left.cmp(&right));
    }
    // `parse` also accepts names such as `inf`.
    let number = |text: &str| -> Option<f64> {
        let is_digits = !text.contains(|c: char| c.is_alphabetic() && !matches!(c, 'e' | 'E'));
        text.parse().ok().filter(|_| is_digits)
    };
    number(left)?.partial_cmp(&number(right)?)
}
