//! A retention rule as it is written: `max-age=30d,max-bytes=1GiB:logs/`. Pure.

use std::num::NonZeroU64;
use std::str::FromStr;

use streamkeeper::protocol::header::MAX_RETENTION_LIMIT;
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::{MaxAge, Retention, RetentionRule};

use super::path::bare;
use super::prefix::{Mistake, NO_PREFIX, Prefixed, SEVERAL_PREFIXES};
use super::value;

/// The keys of a rule.
const KEYS: [&str; 5] = ["max-age", "max-messages", "max-bytes", "delete-after", "own-limits"];

/// One value of `--retention-rule`: a rule, or several that white space separates.
///
/// ```
/// use streamkeeper_server::ServerConfig;
///
/// let mut config = ServerConfig::default();
/// config.operation.retention_rule.push("max-age=30d,max-bytes=1GiB:logs/".parse()?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionRuleList(Vec<RetentionRule>);

/// The error for an invalid retention rule, with the accepted form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{mistake}. The form is SETTINGS:PREFIX, such as max-age=30d,max-bytes=1GiB:logs/. A space \
     separates two rules"
)]
pub struct InvalidRetentionRule {
    mistake: Mistake,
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
pub fn all(values: &[RetentionRuleList]) -> impl Iterator<Item = RetentionRule> {
    values.iter().flat_map(|list| list.0.iter().cloned())
}

/// Writes all rules as one value of the flag.
pub(crate) fn to_text(values: &[RetentionRuleList]) -> String {
    all(values).map(|rule| rule.to_string()).collect::<Vec<_>>().join(" ")
}

/// Checks that no prefix has two rules. One of them would silently have no effect.
pub fn contradiction(values: &[RetentionRuleList]) -> Option<String> {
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
    rule_of(bare(text)).map_err(|mistake| InvalidRetentionRule { mistake })
}

fn rule_of(text: &str) -> Result<RetentionRule, Mistake> {
    let given = Prefixed::parse(text, &KEYS)?;
    let prefix = &given.prefix;
    let written = text.split_once(':').map_or("", |(_, written)| bare(written));
    // Only a lone star means all streams: `/` and `/*` are what `$UNSET/` and `$UNSET/*` expand to.
    if (prefix.is_empty() && written != "*") || prefix.contains(char::is_whitespace) {
        return Err(Mistake::new(text, NO_PREFIX));
    }
    if let Some(reason) = likely_mistake(prefix) {
        return Err(Mistake::new(text, reason));
    }
    let rule = RetentionRule::for_prefix(written.trim_start_matches('/'));
    let mut rule = rule.map_err(|error| Mistake::new(text, error.to_string()))?;
    given.apply(|key, value| set(&mut rule, key, value))?;
    Ok(rule)
}

/// Returns a warning for each time in a value of the flag that may have been meant as months.
pub(super) fn ambiguous_times(text: &str) -> Vec<String> {
    const MAX_MONTHS: u32 = 24;
    let mut warnings = Vec::new();
    let rules = bare(text).split_whitespace().filter_map(|rule| Prefixed::parse(rule, &KEYS).ok());
    for rule in rules {
        _ = rule.apply(|key, value| {
            let count = value.strip_suffix('m').and_then(|count| count.parse().ok());
            if let Some(count @ ..=MAX_MONTHS) = count.filter(|_| key != "max-bytes") {
                warnings.push(format!(
                    "--retention-rule: {key}={value} means minutes; write {count}min to confirm \
                     that, or {count}months"
                ));
            }
            Ok(())
        });
    }
    warnings
}

/// Explains why a valid prefix is probably not the one that was meant.
///
/// Such a prefix matches nothing. If its rule is an exemption, a rule with a shorter prefix would
/// then delete the data.
fn likely_mistake(prefix: &str) -> Option<&'static str> {
    if prefix.ends_with([',', ';']) || prefix.contains("/,") || prefix.contains("/;") {
        return Some(SEVERAL_PREFIXES);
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
        _ if text == "keep" => {}
        _ if text == "replace" => rule.replaces_own_limits = true,
        _ => return Err("expected keep or replace".to_owned()),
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
            "max-age=1500ms,max-bytes=1000:a:b*",
            "delete-after=36500d:*",
            "own-limits=keep:logs/audit/",
            "own-limits=keep:a,b/50%/",
        ] {
            assert_eq!(rules(text), [text]);
        }
    }

    #[test]
    fn quotes_line_ends_and_empty_entries_are_ignored() {
        let list = "\"max-age=60s:/a/*  max-bytes=1KiB:b*\"\r\n";
        assert_eq!(rules(list), ["max-age=1m:a/", "max-bytes=1KiB:b*"]);
        assert_eq!(rules(" "), [""; 0]);
    }

    #[test]
    fn an_error_names_the_wrong_part_and_the_accepted_form() {
        for (text, reason) in [
            ("max-age=1d", "or :* for all streams"),
            ("max-age=1d:", "or * for all streams"),
            ("max-age=1d:log", "write `log/` for the names below it, or `log*`"),
            ("max-age=1d:/", "or * for all streams"),
            ("max-age=1d:/*", "or * for all streams"),
            ("max-age=1d:a/*/b", "expected the beginning of stream names"),
            ("max-age=1d:__ds/", "expected the beginning of stream names"),
            ("max-age=1d:a/,max-bytes=1:b/", "expected the beginning of stream names"),
            ("max-age=1d:my/ logs/", "`logs/`: expected a colon"),
            ("own-limits=keep:a/b/, max-age=1d:a/", "expected one prefix"),
            ("own-limits=keep:a/b; max-age=1d:a/", "expected one prefix"),
            ("own-limits=keep:a/,b/", "expected one prefix"),
            ("own-limits=keep:my%20logs/", "without percent-encoding"),
            (":logs/", "``: expected NAME=VALUE"),
            ("age=1d:a/", "`age=1d`: expected one of max-age, max-messages"),
            ("max-age=30:a/", "`max-age=30`: expected a time"),
            ("max-age=0s:a/", "expected a time from 1ms"),
            ("delete-after=101y:a/", "expected a time from 1ms to 100y"),
            ("max-messages=0:a/", "expected a number from 1"),
            ("max-bytes=-1:a/", "expected a size"),
            ("max-bytes=0:a/", "expected a size"),
            ("own-limits=true:a/", "expected keep or replace"),
            ("max-age=1d,max-age=2d:a/", "`max-age=2d`: it is given twice"),
        ] {
            let message = text.parse::<RetentionRuleList>().expect_err(text).to_string();
            assert!(message.contains(reason) && message.contains("SETTINGS:PREFIX"), "{message}");
        }
    }
}
