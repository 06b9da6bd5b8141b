//! Records which settings were given explicitly. Three settings behave differently when they are
//! omitted than when they are set to their default value.

use std::collections::BTreeSet;

use clap::{ArgMatches, Args, Command};
use streamkeeper::SystemConfig;
use streamkeeper_http::HttpConfig;

use super::ServerConfig;
use super::file::{ConfigFile, Source, flags};
use super::routes::DEFAULT_BASE_PATHS;

const AWAKE_STREAMS: &str = "max-awake-streams";
const LIVE_APPENDS: &str = "max-live-appends";
const BASE_PATH: &str = "base-path";

/// The settings that behave differently when they are omitted.
pub const DIFFERENT_IF_OMITTED: [&str; 3] = [AWAKE_STREAMS, LIVE_APPENDS, BASE_PATH];

/// The names of those three settings that a flag, a variable or the configuration file has set.
#[derive(Debug, Clone, Default)]
pub(crate) struct GivenSettings(BTreeSet<&'static str>);

impl GivenSettings {
    pub(super) fn of(matches: &ArgMatches, file: &ConfigFile) -> Self {
        let command = ServerConfig::augment_args(Command::new("streamkeeper"));
        let is_given = |name: &&str| {
            let flag = flags(&command).find(|flag| flag.get_long() == Some(name));
            flag.is_some_and(|flag| file.source(matches, flag) != Source::Default)
        };
        Self(DIFFERENT_IF_OMITTED.into_iter().filter(is_given).collect())
    }

    pub(super) fn contains(&self, flag: &str) -> bool {
        self.0.contains(flag)
    }
}

impl ServerConfig {
    /// The value of `--max-awake-streams`, unless it is omitted.
    pub(crate) fn given_awake_streams(&self) -> Option<usize> {
        let limit = self.limits.max_awake_streams;
        self.is_given(AWAKE_STREAMS, limit, SystemConfig::default().awake_streams).then_some(limit)
    }

    /// The value of `--max-live-appends`, unless it is omitted.
    pub(crate) fn given_live_appends(&self) -> Option<usize> {
        let limit = self.live_appends.max_live_appends;
        self.is_given(LIVE_APPENDS, limit, HttpConfig::default().max_live_appends).then_some(limit)
    }

    pub(crate) fn has_given_base_paths(&self) -> bool {
        self.is_given(BASE_PATH, &self.routes.base_path, &DEFAULT_BASE_PATHS)
    }

    /// Whether a setting was given. An embedding program can also assign its public field, which
    /// shows only as a value other than the default.
    fn is_given<T>(&self, flag: &str, value: impl PartialEq<T>, initial: T) -> bool {
        self.routes.given.contains(flag) || value != initial
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;
    use crate::config::Settings;
    use crate::config::file::load;

    fn settings(arguments: &[&str]) -> Settings {
        let command = ServerConfig::augment_args(Command::new("streamkeeper").no_binary_name(true));
        let loaded = load(command, arguments.iter().map(Into::into)).expect("valid arguments");
        let config = ServerConfig::from_arg_matches(&loaded.matches).expect("a configuration");
        Settings::with_file(config, &loaded.matches, &loaded.file)
    }

    fn given(config: &ServerConfig) -> (Option<usize>, Option<usize>, bool) {
        (config.given_awake_streams(), config.given_live_appends(), config.has_given_base_paths())
    }

    #[test]
    fn a_setting_with_its_default_value_is_given() {
        let omitted = settings(&[]);
        assert_eq!(given(&omitted.config), (None, None, false));

        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("server.toml");
        let text = "max-awake-streams = 10000\nmax_live_appends = 10000\n\
                    base-path = \"/v1/stream,/streams\"";
        std::fs::write(&file, text).expect("a file");
        let in_file = settings(&["--config", file.to_str().expect("UTF-8")]);
        let in_flags = settings(&[
            "--max-awake-streams=10000",
            "--max-live-appends=10000",
            "--base-path=/v1/stream,/streams",
        ]);
        for settings in [&in_file, &in_flags] {
            assert_eq!(given(&settings.config), (Some(10_000), Some(10_000), true));
        }
        assert_eq!(omitted.differences(&in_flags), [BASE_PATH, AWAKE_STREAMS, LIVE_APPENDS]);
    }
}
