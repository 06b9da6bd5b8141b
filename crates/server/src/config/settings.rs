//! A configuration together with its original texts, so that two configurations can be compared.

use std::collections::BTreeMap;

use clap::{ArgMatches, Args, Command};

use super::ServerConfig;
use super::file::{ConfigFile, flags};
use super::sources::Sources;

/// A configuration, and the text of each flag, given or default.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The configuration.
    pub config: ServerConfig,
    values: BTreeMap<String, Vec<String>>,
    pub(crate) sources: Sources,
}

impl Settings {
    /// Combines a configuration with the arguments and the file from which it was parsed.
    pub fn new(config: ServerConfig, matches: &ArgMatches, file: &ConfigFile) -> Self {
        let sources = Sources::of(&config, matches, file);
        let command = ServerConfig::augment_args(Command::new("streamkeeper"));
        let values = flags(&command).filter_map(|flag| {
            let texts = matches.get_raw(flag.get_id().as_str()).into_iter().flatten();
            let texts = texts.map(|text| text.to_string_lossy().into_owned());
            Some((flag.get_long()?.to_owned(), texts.collect()))
        });
        Self { values: values.collect(), config, sources }
    }

    /// A sentence for each value that another source hides, or that is easily misunderstood.
    pub fn warnings(&self) -> &[String] {
        &self.sources.warnings
    }

    /// The names of the flags with different values.
    pub(crate) fn differences(&self, other: &Self) -> Vec<String> {
        let differs = |name: &&String| self.values.get(*name) != other.values.get(*name);
        self.values.keys().filter(differs).cloned().collect()
    }

    /// Replaces the value of a flag by that of other settings.
    pub(crate) fn take_over(&mut self, name: &str, other: &Self) {
        if let Some(texts) = other.values.get(name) {
            self.values.insert(name.to_owned(), texts.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    fn settings(arguments: &[&str]) -> Settings {
        let command = ServerConfig::augment_args(Command::new("streamkeeper").no_binary_name(true));
        let matches = command.get_matches_from(arguments);
        let config = ServerConfig::from_arg_matches(&matches).expect("a configuration");
        Settings::new(config, &matches, &ConfigFile::default())
    }

    #[test]
    fn differences_are_reported_by_flag_name() {
        let mut old = settings(&["--max-body", "1MiB", "--log-level", "warn"]);
        let new = settings(&["--max-body", "2MiB", "--log-level", "info", "--conceal"]);
        assert_eq!(old.differences(&new), ["conceal", "log-level", "max-body"]);
        old.take_over("log-level", &new);
        assert_eq!(old.differences(&new), ["conceal", "max-body"]);
    }
}
