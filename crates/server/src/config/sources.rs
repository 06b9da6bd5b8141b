//! The sources of a configuration: which one has given the retention rules, and which values
//! another source hides.

use std::path::{self, Path};
use std::{env, fs};

use clap::{Arg, ArgAction, ArgMatches, Args, Command};
use streamkeeper::protocol::stream::RetentionRules;

use super::file::{ConfigFile, Source, flags, is_switch};
use super::path::bare;
use super::retention_rule::{self, RetentionRuleList};
use super::{ServerConfig, ineffective, value};

const RULES: &str = "retention-rule";
const DATA_DIR: &str = "data-dir";

/// The retention rules that a configuration overrides.
#[derive(Debug, Clone, Default)]
pub struct RuleOrigin {
    /// The rules that were given too, but are hidden by a flag or a variable.
    pub hidden: RetentionRules,
    /// The flag or variable that would hide any rules in the configuration file, if there is one.
    pub overrides_file: Option<String>,
}

/// The origin of a configuration's rules, and warnings about its values. The default is for an
/// embedding program, whose values are all deliberate.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sources {
    pub(crate) rules: RuleOrigin,
    /// A sentence for each value that has no effect, or perhaps not the intended one.
    pub(crate) warnings: Vec<String>,
}

impl Sources {
    pub(super) fn of(config: &ServerConfig, matches: &ArgMatches, file: &ConfigFile) -> Self {
        let command = ServerConfig::augment_args(Command::new("streamkeeper"));
        let mut sources = Self::default();
        for flag in flags(&command) {
            let source = file.source(matches, flag);
            let hidden = hidden_values(flag, source, file);
            if flag.get_long() == Some(RULES) {
                sources.rules = origin(config, flag, source, &hidden);
                let texts = matches.get_raw(flag.get_id().as_str()).into_iter().flatten();
                let texts = texts.filter_map(|text| text.to_str());
                sources.warnings.extend(texts.flat_map(retention_rule::ambiguous_times));
            }
            if flag.get_long() == Some(DATA_DIR) {
                sources.warnings.extend(hidden_data_dir(config, flag, source, file));
            } else if source == Source::Variable {
                sources.warnings.extend(hidden_by_variable(flag, matches, file));
            }
            if let Some(name) = flag.get_long().filter(|_| differs_from_default(flag, matches)) {
                sources.warnings.extend(ineffective::warning(name, source, config));
            }
            sources.warnings.extend(hidden.into_iter().map(|hidden| hidden.warning));
        }
        sources
    }
}

/// Values that were given, but are not in effect.
struct Hidden {
    values: Vec<String>,
    warning: String,
}

/// The name of the flag or the variable, if one of them has given the value.
fn overriding(flag: &Arg, source: Source) -> Option<String> {
    match source {
        Source::Flag => Some(format!("--{}", flag.get_long()?)),
        Source::Variable => Some(flag.get_env()?.to_string_lossy().into_owned()),
        Source::File | Source::Default => None,
    }
}

/// Whether a flag has another value than its default. A file from `config show` repeats all defaults.
fn differs_from_default(flag: &Arg, matches: &ArgMatches) -> bool {
    let id = flag.get_id().as_str();
    if is_switch(flag) {
        return matches.get_flag(id);
    }
    let defaults = flag.get_default_values().iter().map(|value| value.as_os_str());
    matches.get_raw(id).is_some_and(|values| values.ne(defaults))
}

fn is_list(flag: &Arg) -> bool {
    matches!(flag.get_action(), ArgAction::Append)
}

fn hidden_values(flag: &Arg, source: Source, file: &ConfigFile) -> Vec<Hidden> {
    let name = flag.get_long().unwrap_or_default();
    let mut hidden = Vec::new();
    if let Some(values) = file.replaced.get(name) {
        let warning = format!(
            "the configuration file has the key `{name}` in two spellings, and only one of them \
             has an effect; join their values"
        );
        hidden.push(Hidden { values: values.clone(), warning });
    }
    let variable = flag.get_env().unwrap_or_default().to_string_lossy();
    // Operators override single values on purpose, but may expect lists to be joined.
    let Some(winner) = overriding(flag, source).filter(|_| is_list(flag)) else { return hidden };
    let mut hide = |loser: &str, values: Vec<String>| {
        if values.iter().any(|value| !value.is_empty()) {
            let warning = format!(
                "{loser} has no effect, because {winner} replaces the whole list; give all its \
                 values in one place"
            );
            hidden.push(Hidden { values, warning });
        }
    };
    hide(&format!("`{name}` in the configuration file"), file.values_of(name).to_vec());
    if source == Source::Flag {
        hide(&variable, env::var(&*variable).into_iter().collect());
    }
    hidden
}

/// Returns a warning if a variable overrides another single value in the configuration file. Unlike
/// a flag, it may come from an image or a unit. The warning omits both values, which may be secrets.
fn hidden_by_variable(flag: &Arg, matches: &ArgMatches, file: &ConfigFile) -> Option<String> {
    if is_list(flag) {
        return None;
    }
    let name = flag.get_long()?;
    let in_file = file.values_of(name).first()?;
    let id = flag.get_id().as_str();
    let used = if is_switch(flag) {
        matches.get_flag(id).to_string()
    } else {
        matches.get_raw(id)?.next()?.to_string_lossy().into_owned()
    };
    let variable = overriding(flag, Source::Variable)?;
    (bare(in_file) != bare(&used)).then(|| {
        format!(
            "`{name}` in the configuration file has no effect, because the variable {variable} \
             overrides it; change that variable, or use the flag --{name}"
        )
    })
}

/// Returns a warning if a flag or a variable overrides the data directory in the configuration
/// file. The systemd unit and the image set that variable, so the operator may not know of it.
fn hidden_data_dir(
    config: &ServerConfig,
    flag: &Arg,
    source: Source,
    file: &ConfigFile,
) -> Option<String> {
    let winner = overriding(flag, source)?;
    let in_file = value::path(file.values_of(DATA_DIR).first()?).ok()?;
    let used = &config.storage.data_dir;
    let resolved = |dir: &Path| fs::canonicalize(dir).or_else(|_| path::absolute(dir)).ok();
    (resolved(&in_file) != resolved(used)).then(|| {
        format!(
            "`{DATA_DIR}` in the configuration file is {in_file:?}, but has no effect, because \
             {winner} sets {used:?}. To use another disk, mount it at that path or above it"
        )
    })
}

fn origin(config: &ServerConfig, flag: &Arg, source: Source, hidden: &[Hidden]) -> RuleOrigin {
    let values = hidden.iter().flat_map(|hidden| &hidden.values);
    let lists: Vec<RetentionRuleList> = values.filter_map(|text| text.parse().ok()).collect();
    RuleOrigin {
        hidden: retention_rule::all(&lists).collect(),
        overrides_file: overriding(flag, source).filter(|_| config.operation.config.is_some()),
    }
}
