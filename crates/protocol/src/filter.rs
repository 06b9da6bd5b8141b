//! Filters: conditions on the members of JSON messages.

mod needles;
mod spelling;
mod value;

use std::cmp::Ordering;
use std::str::FromStr;

use self::needles::Needles;
use self::value::FilterValue;
use crate::json::{members, string_length, text};

/// Maximum length of a filter in bytes.
pub const MAX_FILTER_BYTES: usize = 1024;

/// Maximum number of conditions in a filter.
pub const MAX_CONDITIONS: usize = 8;

/// Maximum number of names in the path to a member.
pub const MAX_PATH_NAMES: usize = 8;

/// Conditions on the members of a JSON message, all of which must hold.
///
/// A condition is a path, an operator and a value: `value.region=eu`. Conditions are separated by
/// commas, alternative values by `|`. Numbers are compared with numbers, texts with texts by their
/// bytes. A name or value in double quotes is a JSON string, and may contain any character:
/// `"log.level"="1"`.
///
/// | operator | holds if the member |
/// |---|---|
/// | `=`, `!=` | is one of the values; is none of them, or is missing |
/// | `<`, `<=`, `>`, `>=` | comes before or after the value |
/// | `^=` | is a text that begins with one of the values |
///
/// ```
/// use streamkeeper_protocol::Filter;
///
/// let filter: Filter = "type=order,value.region=eu|us,value.n>=10".parse()?;
/// assert!(filter.matches(br#"{"type":"order","value":{"region":"eu","n":12}}"#));
/// assert!(!filter.matches(br#"{"type":"order","value":{"region":"eu","n":9}}"#));
/// # Ok::<(), streamkeeper_protocol::InvalidFilter>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter(Vec<Condition>);

/// Error for a text that is not a [`Filter`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidFilter {
    /// The filter has more than [`MAX_FILTER_BYTES`].
    #[error("the filter is longer than {MAX_FILTER_BYTES} bytes")]
    TooLong,
    /// The filter has more than [`MAX_CONDITIONS`].
    #[error("the filter has more than {MAX_CONDITIONS} conditions")]
    TooManyConditions,
    /// A path has more than [`MAX_PATH_NAMES`].
    #[error("the path `{0}` has more than {MAX_PATH_NAMES} names")]
    PathTooLong(String),
    /// A condition has no operator, or an empty name before it.
    #[error("`{0}` does not begin with a condition, such as `type=order` or `value.n>=10`")]
    NotACondition(String),
    /// A name or value has an opening quote and does not end with a closing one.
    #[error("`{0}` does not begin with a text in double quotes")]
    InvalidText(String),
    /// An operator for the order has several values.
    #[error("only =, != and ^= can have several values: `{0}`")]
    ManyValues(String),
    /// The conditions are written as in another language. Contains the correct form.
    #[error("{0}")]
    Misspelt(&'static str),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Condition {
    path: Vec<Box<str>>,
    operator: Operator,
    values: Vec<FilterValue>,
    /// Only for operators that need one of the values in the message.
    needles: Option<Needles>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    StartsWith,
}

/// The operators as written. Longer ones come first.
const OPERATORS: [(&str, Operator); 7] = [
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    (">=", Operator::GreaterOrEqual),
    ("^=", Operator::StartsWith),
    ("=", Operator::Equal),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

impl Filter {
    /// Whether all conditions hold for a message. A message is JSON without insignificant white
    /// space, as streams return it.
    pub fn matches(&self, message: &[u8]) -> bool {
        self.0.iter().all(|condition| condition.holds(message))
    }
}

impl FromStr for Filter {
    type Err = InvalidFilter;

    fn from_str(filter: &str) -> Result<Self, InvalidFilter> {
        if filter.len() > MAX_FILTER_BYTES {
            return Err(InvalidFilter::TooLong);
        }
        let mut conditions = Vec::new();
        let mut rest = Some(filter);
        while let Some(text) = rest {
            if conditions.len() == MAX_CONDITIONS {
                return Err(InvalidFilter::TooManyConditions);
            }
            let (condition, after) = Condition::parse(text)?;
            conditions.push(condition);
            rest = after;
        }
        match spelling::mistake(filter) {
            Some(mistake) => Err(InvalidFilter::Misspelt(mistake)),
            None => Ok(Self(conditions)),
        }
    }
}

impl Condition {
    /// Parses the first condition of a list. Returns the text after its comma, if there is one.
    fn parse(list: &str) -> Result<(Self, Option<&str>), InvalidFilter> {
        let invalid = || InvalidFilter::NotACondition(list.to_owned());
        let mut path = Vec::<Box<str>>::new();
        let mut written = Vec::new();
        let mut after = list;
        while let Some(rest) = if path.is_empty() { Some(list) } else { after.strip_prefix('.') } {
            let plain = rest.find(['.', '=', '!', '<', '>', '^', ',', '|', '"']);
            let end = string_length(rest.as_bytes()).or(plain.filter(|end| *end > 0));
            let name;
            (name, after) = rest.split_at(end.ok_or_else(invalid)?);
            spelling::check_name(name)?;
            written.push(name);
            path.push(value::unquote(name).ok_or_else(|| InvalidFilter::InvalidText(rest.into()))?);
        }
        let found = OPERATORS.into_iter().find(|(text, _)| after.starts_with(text));
        let (text, operator) = found.ok_or_else(invalid)?;
        if path.len() > MAX_PATH_NAMES {
            return Err(InvalidFilter::PathTooLong(path.join(".")));
        }
        let (left, values) = list.split_at(list.len() - after.len() + text.len());
        if operator == Operator::NotEqual {
            spelling::check_negated(&written)?;
        }
        let (values, rest) = value::parse_all(left, values)?;
        if values.len() > 1 && operator.has_order() {
            return Err(InvalidFilter::ManyValues(list.to_owned()));
        }
        let needs_value = matches!(operator, Operator::Equal | Operator::StartsWith);
        let needles = needs_value.then(|| Needles::of(&values)).flatten();
        Ok((Self { path, operator, values, needles }, rest))
    }

    fn holds(&self, message: &[u8]) -> bool {
        if self.needles.as_ref().is_some_and(|needles| needles.are_absent_from(message)) {
            return false;
        }
        let member = find(message, &self.path);
        let any = |test: &dyn Fn(&FilterValue, &[u8]) -> bool| {
            member.is_some_and(|member| self.values.iter().any(|value| test(value, member)))
        };
        let order = |test: fn(Ordering) -> bool| {
            any(&|value, member| value.compare(member).is_some_and(test))
        };
        match self.operator {
            Operator::Equal => order(Ordering::is_eq),
            Operator::NotEqual => !order(Ordering::is_eq),
            Operator::Less => order(Ordering::is_lt),
            Operator::LessOrEqual => order(Ordering::is_le),
            Operator::Greater => order(Ordering::is_gt),
            Operator::GreaterOrEqual => order(Ordering::is_ge),
            Operator::StartsWith => any(&FilterValue::is_prefix_of),
        }
    }
}

impl Operator {
    fn has_order(self) -> bool {
        !matches!(self, Self::Equal | Self::NotEqual | Self::StartsWith)
    }
}

/// Returns the member at a path. Of several members with one name, parsers use the last.
fn find<'a>(message: &'a [u8], path: &[Box<str>]) -> Option<&'a [u8]> {
    path.iter().try_fold(message, |value, name| {
        let is_it = |(found, _): &(&[u8], &[u8])| {
            text(found).is_some_and(|found| *found == *name.as_bytes())
        };
        members(value).filter(is_it).last().map(|(_, value)| value)
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const MESSAGE: &[u8] = br#"{"type":"order","key":"17","value":{"n":12,"big":9007199254740993,"at":"2026-11-27T12:00:00Z","name":"a,b|\"c\"","paid":true,"note":null,"tags":["x"],"a":{"b":{"c":"d"}}},"headers":{"operation":"insert"}}"#;

    fn matches(filter: &str) -> bool {
        filter.parse::<Filter>().unwrap().matches(MESSAGE)
    }

    #[test]
    fn conditions_compare_members() {
        for filter in [
            "type=order",
            "type=order,key=17",
            "type=user|order",
            "type!=user",
            "type!=user|group",
            "type^=or",
            "type^=x|ord",
            "key=\"17\"",
            "value.n=12",
            "value.n=12.0",
            "value.n>=12,value.n<=12,value.n>11.5,value.n<1e2",
            "value.big=9007199254740993",
            "value.at>=2026-11-27,value.at<2026-11-28",
            "value.name=\"a,b|\\\"c\\\"\"",
            "value.paid=true",
            "value.note=null",
            "value.missing!=1",
            "value.tags!=x",
            "value.a.b.c=d",
            "headers.operation=insert",
        ] {
            assert!(matches(filter), "{filter}");
        }
        for filter in [
            "type=user",
            "type=order,key=18",
            "type!=user|order",
            "value.n=\"12\"",
            "value.n>12",
            "value.n<abc",
            "value.n^=1",
            "value.big=9007199254740992",
            "value.paid=\"true\"",
            "value.missing=1",
            "value.missing<1",
            "value.tags=x",
            "value.a.b=d",
            "value=12",
            "type=",
        ] {
            assert!(!matches(filter), "{filter}");
        }
    }

    #[test]
    fn other_messages_do_not_match() {
        let filter: Filter = "type=order".parse().unwrap();
        for message in [&b"1"[..], b"[]", b"null", b"\"type\"", b"{}", b"", b"{\"type\":"] {
            assert!(!filter.matches(message));
        }
        assert!(filter.matches(br#"{"\u0074ype":"\u006frder"}"#));
        assert!(filter.matches(br#"{"type":"user","type":"order"}"#), "parsers use the last");
    }

    #[test]
    fn a_name_in_quotes_may_contain_any_character() {
        let message = br#"{"log.level":"error","log":{"level":"info","a=b,\"":1},"$":{"":2}}"#;
        for (filter, holds) in [
            (r#""log.level"=error"#, true),
            (r#""log.level"=info"#, false),
            (r#"log.level=info,"log"."le\u0076el"^=i"#, true),
            (r#"log."a=b,\"">=1"#, true),
            (r#""$".""=2"#, true),
        ] {
            assert_eq!(filter.parse::<Filter>().unwrap().matches(message), holds, "{filter}");
        }
        for filter in [r#""a"b=1"#, r#"a"b"=1"#, r#""a".=1"#, r#""a""#, r#""\x"=1"#] {
            assert!(filter.parse::<Filter>().is_err(), "{filter}");
        }
    }

    #[test]
    fn errors_name_the_part_that_is_wrong() {
        let error = |filter: &str| filter.parse::<Filter>().unwrap_err();
        for filter in
            ["", "type", "=order", "a..b=1", ".a=1", "a!1", "a^b", "a=1,", "a=1,,b=2", "\"a=1"]
        {
            assert_matches!(error(filter), InvalidFilter::NotACondition(_), "{filter}");
        }
        for filter in ["a=\"b", "a=\"b\"c", "a=\"\\x\""] {
            assert_matches!(error(filter), InvalidFilter::InvalidText(_), "{filter}");
        }
        assert_eq!(error("a<1|2"), InvalidFilter::ManyValues("a<1|2".to_owned()));
        let no_operator =
            "`type` does not begin with a condition, such as `type=order` or `value.n>=10`";
        assert_eq!(error("type").to_string(), no_operator);
    }

    #[test]
    fn filters_are_bounded() {
        let conditions = |count: usize| vec!["a=1"; count].join(",").parse::<Filter>();
        assert!(conditions(MAX_CONDITIONS).is_ok());
        assert_eq!(conditions(MAX_CONDITIONS + 1), Err(InvalidFilter::TooManyConditions));
        let path = |names: usize| format!("{}=1", vec!["a"; names].join(".")).parse::<Filter>();
        assert!(path(MAX_PATH_NAMES).is_ok());
        assert_matches!(path(MAX_PATH_NAMES + 1), Err(InvalidFilter::PathTooLong(_)));
        let length = |bytes: usize| format!("a={}", "x".repeat(bytes - 2)).parse::<Filter>();
        assert!(length(MAX_FILTER_BYTES).is_ok());
        assert_eq!(length(MAX_FILTER_BYTES + 1), Err(InvalidFilter::TooLong));
    }
}
