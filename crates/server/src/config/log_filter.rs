//! The log filter: a level, or directives such as `info,streamkeeper=debug`.

use std::fmt;
use std::str::FromStr;

use tracing_subscriber::EnvFilter;

use super::path::bare;

/// The target of the access log, which has a flag of its own.
pub(crate) const ACCESS_LOG: &str = "streamkeeper::access";

/// The levels that a directive may name.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// A filter of log events, checked when it is made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFilter {
    directives: String,
}

/// The error for an invalid log filter, with the accepted forms.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected off, error, warn, info, debug or trace, or directives such as info,streamkeeper=debug{why}"
)]
pub struct InvalidLogFilter {
    why: String,
}

impl LogFilter {
    /// The directives, as they were given.
    pub(crate) fn as_str(&self) -> &str {
        &self.directives
    }

    pub(crate) fn to_env_filter(&self) -> EnvFilter {
        // ractor wraps each actor in a span, which costs more than it is worth. Directives can
        // enable it.
        let directives = format!("ractor=warn,{ACCESS_LOG}=info,{}", self.directives);
        // Checked when the filter was made.
        EnvFilter::try_new(directives).unwrap_or_else(|_| EnvFilter::new("ractor=warn,info"))
    }
}

impl FromStr for LogFilter {
    type Err = InvalidLogFilter;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = bare(text);
        let invalid = |why: String| Err(InvalidLogFilter { why });
        let mut named = 0;
        for directive in text.split(',').map(str::trim).filter(|text| !text.is_empty()) {
            named += 1;
            // A word alone would be taken as the name of a module, so a misspelt level would
            // silence everything else.
            let level = directive.rsplit_once('=').map_or(directive, |(_, level)| level);
            let is_level = LEVELS.iter().any(|known| known.eq_ignore_ascii_case(level));
            if !is_level && !directive.ends_with(']') {
                return invalid(format!("; `{directive}` names no level"));
            }
        }
        if named == 0 {
            return invalid(String::new());
        }
        match EnvFilter::try_new(text) {
            Ok(_) => Ok(Self { directives: text.to_owned() }),
            Err(error) => invalid(format!("; {error}")),
        }
    }
}

impl fmt::Display for LogFilter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.directives)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_directives_are_understood_and_nothing_else() {
        for good in ["info", "WARN", "off", "info,streamkeeper=debug", "a::b=trace, error"] {
            assert!(good.parse::<LogFilter>().is_ok(), "{good}");
        }
        for bad in ["", ",", "loud", "=== nonsense", "info,loud", "streamkeeper=loud", "a=", "7"] {
            let error = bad.parse::<LogFilter>().expect_err(bad).to_string();
            assert!(error.contains("info") && error.contains("streamkeeper=debug"), "{error}");
        }
    }
}
