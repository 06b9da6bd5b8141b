//! `streamkeeper config`: prints and checks the configuration that a server would start with.

use std::io::{self, Write};

use clap::{ArgMatches, Args, Command, Subcommand};
use streamkeeper_server::ServerConfig;
use streamkeeper_server::config::file::{ConfigFile, Source, flags, is_switch};
use streamkeeper_server::config::{RestartRule, Settings, variable};
use url::Url;

use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::trial;

/// Check a configuration, or show each value and its source
///
/// Accepts the same flags, variables and file (--config) as the server.
#[derive(Debug, Args)]
pub(crate) struct Config {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Check whether a server would start with a configuration
    Check(Box<ServerConfig>),
    /// Print every value and its source, as a configuration file
    Show(Box<ServerConfig>),
}

impl Config {
    pub(crate) fn run(
        self,
        cli: &Command,
        matches: &ArgMatches,
        file: &ConfigFile,
    ) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        let written = match self.command {
            ConfigCommand::Check(config) => {
                let checked = matches.subcommand_matches("config");
                let checked = checked.and_then(|matches| matches.subcommand_matches("check"));
                if let Some(checked) = checked {
                    warnings(cli).into_iter().for_each(note);
                    let settings = Settings::new((*config).clone(), checked, file);
                    settings.warnings().iter().for_each(note);
                }
                RestartRule::warnings(&config.operation.restart_policy).into_iter().for_each(note);
                trial::start(&config)?;
                writeln!(out, "the configuration is valid")
            }
            ConfigCommand::Show(config) => {
                config.check().map_err(Failure::general)?;
                show(&mut out, cli, matches, file)
            }
        };
        written.map_err(|_| Failure::quiet())
    }
}

fn show(
    out: &mut impl Write,
    cli: &Command,
    matches: &ArgMatches,
    file: &ConfigFile,
) -> io::Result<()> {
    // The matches of `config show`.
    let matches =
        matches.subcommand_matches("config").and_then(|matches| matches.subcommand_matches("show"));
    let Some(matches) = matches else { return Ok(()) };
    for flag in flags(cli) {
        let (Some(name), id) = (flag.get_long(), flag.get_id().as_str()) else { continue };
        let values: Vec<String> = matches.get_raw(id).map_or_default(|values| {
            values.map(|value| value.to_string_lossy().into_owned()).collect()
        });
        let is_given = file.source(matches, flag) != Source::Default;
        let source = match file.source(matches, flag) {
            Source::Flag => format!("--{name}"),
            Source::Variable => {
                let variable = flag.get_env().unwrap_or_default();
                variable.to_string_lossy().into_owned()
            }
            Source::File => "file".to_owned(),
            Source::Default => "default".to_owned(),
        };
        if flag.get_id() == "config" && !values.is_empty() {
            // The output is a configuration file, and `config` is not a key of one.
            writeln!(out, "# {name} is {:?} ({source})", values.join(" "))?;
            continue;
        }
        let quoted: Vec<String> =
            values.iter().map(|value| toml_string(&without_secret(value))).collect();
        let value = match (is_switch(flag), quoted.as_slice()) {
            (true, _) => matches.get_flag(id).to_string(),
            // An empty list that overrides a default must be printed as `[]`, not as unset.
            (false, []) if !is_given || flag.get_default_values().is_empty() => {
                writeln!(out, "# {name} is not set")?;
                continue;
            }
            (false, [one]) => one.clone(),
            (false, several) => format!("[{}]", several.join(", ")),
        };
        writeln!(out, "{name} = {value} # {source}")?;
    }
    Ok(())
}

/// A basic string of TOML. It has the escapes of JSON, and also needs one for DEL.
fn toml_string(text: &str) -> String {
    serde_json::Value::from(text).to_string().replace('\u{7f}', "\\u007f")
}

/// A value without the names, passwords and tokens that its URLs hold.
fn without_secret(value: &str) -> String {
    // A token in a NATS URL may contain a slash, so any `@` may follow a secret. With the schemes
    // below, an `@` after a slash belongs to the path, and nothing needs to be hidden.
    let has_path = |url: &Url| ["file", "https", "http", "s3", "gs", "az"].contains(&url.scheme());
    let is_public = |url: Url| has_path(&url) && !url.authority().contains('@');
    let url = |url: &str| {
        let (scheme, rest) = url.split_once("://")?;
        let (_, host) = rest.rsplit_once('@')?;
        (!Url::parse(url).is_ok_and(is_public)).then(|| format!("{scheme}://(hidden)@{host}"))
    };
    let shown = |text: &str| url(text).unwrap_or_else(|| text.to_owned());
    value.split(',').map(shown).collect::<Vec<_>>().join(",")
}

/// Warnings about variables that no flag has.
pub(crate) fn warnings(cli: &Command) -> Vec<String> {
    variable::unknown(cli, variable::of_process())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_shown_without_their_secrets() {
        for (value, shown) in [
            ("nats://u:p@a:4222,nats://token@b", "nats://(hidden)@a:4222,nats://(hidden)@b"),
            ("https://streams.example", "https://streams.example"),
            ("nats://to/ken@b", "nats://(hidden)@b"),
            ("https://u:p@login.example/keys", "https://(hidden)@login.example/keys"),
            ("https://login.example/keys/a@b", "https://login.example/keys/a@b"),
            ("ops@streams.example", "ops@streams.example"),
        ] {
            assert_eq!(without_secret(value), shown);
        }
    }
}
