//! A retention rule as it is written: `max-age=30d,max-bytes=1GiB:logs/`. Pure.

use std::num::NonZeroU64;
use std::str::FromStr;

use streamkeeper::protocol::header::MAX_RETENTION_LIMIT;
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::{MaxAge, Retention, RetentionRule};

use super::path::bare;
use super::prefix::names_below;
use super::value;

/// The keys of a rule.
const KEYS: [&str; 5] = ["max-age", "max-messages", "max-bytes", "delete-after", "own-limits"];

/// One value of `--retention-rule`: a rule, or several that white space separates.
///
/// ```
/// use streamkeeper_server::ServerConfig;
///
/// let mut config = ServerConfig::default();
/// config.routes.retention_rule.push("max-age=30d,max-bytes=1GiB:logs/".parse()?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionRuleList(Vec<RetentionRule>);

/// The error for an invalid retention rule, with the accepted form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{}`: {reason}. The form is SETTINGS:PREFIX, such as max-age=30d,max-bytes=1GiB:logs/. A space \
     separates two rules",
    part.escape_debug()
)]
pub struct InvalidRetentionRule {
    part: String,
    reason: String,
}

impl InvalidRetentionRule {
    fn new(part: &str, reason: impl Into<String>) -> Self {
        Self { part: part.to_owned(), reason: reason.into() }
    }
}

impl From<RetentionRule> for RetentionRuleList {
    fn from(rule: RetentionRule) -> Self {
        Self(vec![rule])
    }
}

impl FromStr for RetentionRuleList {
    type Err = InvalidRetentionRule;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        bare(text).split_whitespace().map(parse).collect::<Result<_, _>>().map(Self)
    }
}

/// Returns the rules of all values of the flag.
pub(crate) fn all(values: &[RetentionRuleList]) -> impl Iterator<Item = RetentionRule> {
    values.iter().flat_map(|list| list.0.iter().cloned())
}

/// Writes all rules as one value of the flag.
pub(crate) fn to_text(values: &[RetentionRuleList]) -> String {
    all(values).map(|rule| rule.to_string()).collect::<Vec<_>>().join(" ")
}

/// Checks that no prefix has two rules. One of them would silently have no effect.
pub(super) fn contradiction(values: &[RetentionRuleList]) -> Option<String> {
    let mut rules = RetentionRules::default();
    all(values).find_map(|rule| {
        let earlier = rules.insert(rule.clone())?;
        Some(format!(
            "--retention-rule has two rules for one prefix, `{earlier}` and `{rule}`: write all \
             settings in one rule, separated by commas"
        ))
    })
}

/// Parses one rule.
///
/// # Errors
///
/// The text is not of the form SETTINGS:PREFIX, or has an invalid part.
pub fn parse(text: &str) -> Result<RetentionRule, InvalidRetentionRule> {
    let text = bare(text);
    let Some((settings, prefix)) = text.split_once(':') else {
        let reason = "expected a colon and a prefix after the settings, or :* for all streams";
        return Err(InvalidRetentionRule::new(text, reason));
    };
    let mut rule = without_limits(prefix).ok_or_else(|| {
        let reason = "expected the beginning of stream names after the colon, or * for all streams";
        InvalidRetentionRule::new(text, reason)
    })?;
    if let Some(reason) = likely_mistake(rule.prefix()) {
        return Err(InvalidRetentionRule::new(text, reason));
    }
    let mut given = Vec::new();
    for setting in settings.split(',') {
        let invalid = |reason: &str| InvalidRetentionRule::new(setting, reason);
        let (key, value) = setting.split_once('=').ok_or_else(|| invalid("expected NAME=VALUE"))?;
        if given.contains(&key) {
            return Err(invalid("it is given twice"));
        }
        given.push(key);
        set(&mut rule, key, value).map_err(|reason| invalid(&reason))?;
    }
    Ok(rule)
}

/// Creates the rule of a prefix; `None` if the prefix is invalid.
fn without_limits(prefix: &str) -> Option<RetentionRule> {
    // Only a lone star means all streams: `/` and `/*` are what `$UNSET/` and `$UNSET/*` expand to.
    if bare(prefix) == "*" {
        return Some(RetentionRule::for_all_streams());
    }
    let prefix = names_below(prefix, |key| KEYS.contains(&key))?;
    RetentionRule::for_prefix(&prefix).ok().filter(|_| !prefix.contains(char::is_whitespace))
}

/// Explains why a valid prefix is probably not the one that was meant.
///
/// Such a prefix matches nothing. If its rule is an exemption, a rule with a shorter prefix would
/// then delete the data.
fn likely_mistake(prefix: &str) -> Option<&'static str> {
    if prefix.ends_with([',', ';']) || prefix.contains("/,") || prefix.contains("/;") {
        return Some("expected one prefix, without a comma or semicolon after it");
    }
    let is_escape = |bytes: &[u8]| bytes[0] == b'%' && bytes[1..].iter().all(u8::is_ascii_hexdigit);
    if prefix.as_bytes().windows(3).any(is_escape) {
        return Some("expected a prefix without percent-encoding. End it before any space");
    }
    None
}

fn set(rule: &mut RetentionRule, key: &str, text: &str) -> Result<(), String> {
    let Retention { max_age, max_messages, max_bytes } = &mut rule.retention;
    match key {
        "max-age" => *max_age = Some(time(text)?),
        "max-messages" => {
            let count = limit(text.parse().ok());
            *max_messages = Some(count.ok_or("expected a number from 1 on, such as 1000")?);
        }
        "max-bytes" => {
            let size = limit(value::written_size(text));
            *max_bytes = Some(size.ok_or("expected a size from 1 byte on, such as 64KiB or 1GiB")?);
        }
        "delete-after" => rule.delete_after = Some(time(text)?),
        "own-limits" if text == "keep" => {}
        "own-limits" if text == "replace" => rule.replaces_own_limits = true,
        "own-limits" => return Err("expected keep or replace".to_owned()),
        _ => return Err(format!("expected one of {}", KEYS.join(", "))),
    }
    Ok(())
}

/// Parses a time. One that is too long is refused, because a shorter one would delete data early.
fn time(text: &str) -> Result<MaxAge, &'static str> {
    let time = value::written_duration(text).ok();
    let millis = time.and_then(|time| u64::try_from(time.as_millis()).ok());
    let time = millis.and_then(|millis| MaxAge::from_millis(millis).ok());
    time.ok_or("expected a time from 1ms to 100y with its unit, such as 90s, 12h or 30d")
}

fn limit(number: Option<u64>) -> Option<NonZeroU64> {
    NonZeroU64::new(number.filter(|number| *number <= MAX_RETENTION_LIMIT)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(text: &str) -> Vec<String> {
        all(&[text.parse().expect(text)]).map(|rule| rule.to_string()).collect()
    }

    #[test]
    fn a_rule_is_written_as_it_is_read() {
        for text in [
            "max-age=30d,max-messages=7,max-bytes=1GiB,delete-after=90m,own-limits=replace:logs/",
            "max-age=1500ms,max-bytes=1000:a:b",
            "delete-after=36500d:*",
            "own-limits=keep:logs/audit/",
            "own-limits=keep:a,b/50%/",
        ] {
            assert_eq!(rules(text), [text]);
        }
    }

    #[test]
    fn quotes_line_ends_and_empty_entries_are_ignored() {
        let list = "\"max-age=60s:/a/*  max-bytes=1KiB:b\"\r\n";
        assert_eq!(rules(list), ["max-age=1m:a/", "max-bytes=1KiB:b"]);
        assert_eq!(rules(" "), [""; 0]);
    }

    #[test]
    fn an_error_names_the_wrong_part_and_the_accepted_form() {
        for (text, reason) in [
            ("max-age=1d", "or :* for all streams"),
            ("max-age=1d:", "or * for all streams"),
            ("max-age=1d:/", "or * for all streams"),
            ("max-age=1d:/*", "or * for all streams"),
            ("max-age=1d:a/*/b", "expected the beginning of stream names"),
            ("max-age=1d:__ds/", "expected the beginning of stream names"),
            ("max-age=1d:a/,max-bytes=1:b/", "expected the beginning of stream names"),
            ("max-age=1d:my logs/", "`logs/`: expected a colon"),
            ("own-limits=keep:a/b/, max-age=1d:a/", "expected one prefix"),
            ("own-limits=keep:a/b; max-age=1d:a/", "expected one prefix"),
            ("own-limits=keep:a/,b/", "expected one prefix"),
            ("own-limits=keep:my%20logs/", "without percent-encoding"),
            (":logs/", "``: expected NAME=VALUE"),
            ("age=1d:a", "`age=1d`: expected one of max-age, max-messages"),
            ("max-age=30:a", "`max-age=30`: expected a time"),
            ("max-age=0s:a", "expected a time from 1ms"),
            ("delete-after=101y:a", "expected a time from 1ms to 100y"),
            ("max-messages=0:a", "expected a number from 1"),
            ("max-bytes=-1:a", "expected a size"),
            ("max-bytes=0:a", "expected a size"),
            ("own-limits=true:a", "expected keep or replace"),
            ("max-age=1d,max-age=2d:a", "`max-age=2d`: it is given twice"),
        ] {
            let message = text.parse::<RetentionRuleList>().expect_err(text).to_string();
            assert!(message.contains(reason) && message.contains("SETTINGS:PREFIX"), "{message}");
        }
    }
}
