//! The form `SETTINGS:PREFIX` of quotas, restart policies and retention rules, as in
//! `streams=1000,bytes=10GiB:acme/`. Pure.

use std::fmt;

use streamkeeper::StreamName;

use super::path::bare;

/// The reason why a text is no prefix.
pub(super) const NO_PREFIX: &str =
    "expected the beginning of stream names after the colon, or * for all streams";

/// The reason why a text is several prefixes.
pub(super) const SEVERAL_PREFIXES: &str =
    "expected one prefix, without a comma or semicolon after it";

/// An invalid part of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mistake {
    part: String,
    reason: String,
}

impl Mistake {
    pub(super) fn new(part: &str, reason: impl Into<String>) -> Self {
        Self { part: part.to_owned(), reason: reason.into() }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`: {}", self.part.escape_debug(), self.reason)
    }
}

/// A value with a valid prefix and known keys, none of which is repeated.
pub(super) struct Prefixed<'a> {
    /// The beginning of the names; empty for all streams.
    pub(super) prefix: String,
    /// Each key with its value.
    settings: Vec<(&'a str, &'a str)>,
}

impl<'a> Prefixed<'a> {
    pub(super) fn parse(text: &'a str, keys: &[&str]) -> Result<Self, Mistake> {
        let text = bare(text);
        let Some((written, prefix)) = text.split_once(':') else {
            let reason = "expected a colon and a prefix after the settings, or :* for all streams";
            return Err(Mistake::new(text, reason));
        };
        let prefix = names_below(prefix, keys).map_err(|reason| Mistake::new(text, reason))?;
        let mut settings = Vec::new();
        for setting in written.split(',') {
            let invalid = |reason: &str| Err(Mistake::new(setting, reason));
            let Some((key, value)) = setting.split_once('=') else {
                return invalid("expected NAME=VALUE");
            };
            if !keys.contains(&key) {
                return invalid(&format!("expected one of {}", keys.join(", ")));
            }
            if settings.iter().any(|(given, _)| *given == key) {
                return invalid("it is given twice");
            }
            settings.push((key, value));
        }
        Ok(Self { prefix, settings })
    }

    /// Calls `set` with each key and its value. Its error is the reason why the value is invalid.
    pub(super) fn apply(
        &self,
        mut set: impl FnMut(&str, &str) -> Result<(), String>,
    ) -> Result<(), Mistake> {
        self.settings.iter().try_for_each(|(key, value)| {
            set(key, value).map_err(|reason| Mistake::new(&format!("{key}={value}"), reason))
        })
    }
}

/// Returns the beginning of the names that a prefix means. `*` means all names.
///
/// Refuses only prefixes that cannot have been meant. A server warns about all others that match no
/// stream.
fn names_below(prefix: &str, keys: &[&str]) -> Result<String, &'static str> {
    let prefix = bare(prefix);
    let begin = prefix.trim_end_matches('*').trim_start_matches('/');
    let is_name = begin.is_empty() || StreamName::new(begin).is_ok();
    let is_setting =
        |part: &str| part.split_once('=').is_some_and(|it| keys.contains(&it.0.trim()));
    let is_list = begin.split([',', ';', ' ']).skip(1).any(is_setting);
    if prefix.is_empty() || !is_name || is_list || begin.contains('*') {
        return Err(NO_PREFIX);
    }
    if begin.ends_with("/,") || begin.ends_with("/;") {
        return Err(SEVERAL_PREFIXES);
    }
    // Without the second colon, `period=2/` may be a name.
    if begin.split_once(':').is_some_and(|(first, _)| is_setting(first) && !first.contains('/')) {
        return Err("expected a comma between two settings, and a colon only before the prefix");
    }
    Ok(begin.to_owned())
}

#[cfg(test)]
mod tests {
    use crate::config::{RestartRule, RetentionRuleList, StreamQuota};

    #[test]
    fn all_three_kinds_refuse_and_accept_the_same_prefixes() {
        for (prefix, is_valid) in [
            ("a/,", false),
            ("a/;", false),
            ("SETTING:a/", false),
            ("a/,SETTING:b/", false),
            ("a/*/b", false),
            ("SETTING/a:b/", true),
            ("a,b/", true),
            ("a:b*", true),
        ] {
            let text = |setting| format!("{setting}:{}", prefix.replace("SETTING", setting));
            let accepted = [
                text("streams=1").parse::<StreamQuota>().is_ok(),
                text("restarts=1").parse::<RestartRule>().is_ok(),
                text("max-bytes=1").parse::<RetentionRuleList>().is_ok(),
            ];
            assert_eq!(accepted, [is_valid; 3], "{prefix}");
        }
    }
}
