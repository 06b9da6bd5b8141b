//! The environment variables of flags.

use std::env;
use std::ffi::OsString;

use clap::{Arg, Command};

use super::file::nearest;
use super::path::bare;
use super::removed;

/// Prefix of all variables.
const PREFIX: &str = "STREAMKEEPER_";

/// The variables that must not be empty. A server that ignored them would lack its credentials.
const OF_CREDENTIALS: [&str; 2] = ["STREAMKEEPER_KEYS", "STREAMKEEPER_JWKS"];

/// Gives each flag below a heading its variable: `--page-size` has `STREAMKEEPER_PAGE_SIZE`. Other
/// flags of the same command belong to the program that embeds the server.
pub(super) fn variables(heading: &'static str) -> impl Fn(Arg) -> Arg {
    move |flag| match flag.get_long() {
        Some(long) if flag.get_help_heading() == Some(heading) => {
            let variable = format!("{PREFIX}{}", long.replace('-', "_").to_uppercase());
            flag.env(variable)
        }
        _ => flag,
    }
}

/// The variables of this process, with their values.
pub fn of_process() -> impl Iterator<Item = (String, String)> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    env::vars_os().map(move |(name, value)| (text(name), text(value)))
}

/// Makes a command treat empty environment variables as unset.
///
/// Templates of containers and units often set every variable and leave some of them empty.
pub fn ignore_empty(command: Command) -> Command {
    let command = command.mut_args(|flag| {
        let value = flag.get_env().and_then(env::var_os);
        if value.is_some_and(|value| value.is_empty()) {
            flag.env(None::<&'static str>)
        } else {
            flag
        }
    });
    command.mut_subcommands(ignore_empty)
}

/// The reason why a server must not start with a variable, if there is one.
pub(super) fn refusal(name: &str, value: &str) -> Option<String> {
    if bare(value).is_empty() {
        return OF_CREDENTIALS.contains(&name).then(|| {
            format!(
                "the variable {name} is empty, so the server would lack these credentials. Set its \
                 value, or remove the variable"
            )
        });
    }
    let setting = name.strip_prefix(PREFIX)?.to_lowercase().replace('_', "-");
    removed::step(&setting).map(|step| format!("the variable {name} {step}"))
}

/// The variables that look like those of a flag but belong to none, each as a sentence with the
/// nearest one.
///
/// Kubernetes makes variables of the names of services, which are left out. So is
/// `STREAMKEEPER_BIN`, by which the npm package finds this program.
pub fn unknown(
    command: &Command,
    variables: impl IntoIterator<Item = (String, String)>,
) -> Vec<String> {
    let known = variables_of(command);
    let is_of_service = |name: &str, value: &str| {
        let is_address = value.starts_with("tcp://") || value.starts_with("udp://");
        is_address || ["_SERVICE_", "_TCP", "_UDP"].iter().any(|part| name.contains(part))
    };
    let variables = variables.into_iter().filter(|(name, value)| {
        let is_of_others = is_of_service(name, value) || name == "STREAMKEEPER_BIN";
        name.starts_with(PREFIX) && !known.contains(name) && !is_of_others
    });
    let warning = |(name, _): (String, String)| {
        let endings = known.iter().filter_map(|known| known.strip_prefix(PREFIX));
        let near = nearest(&name[PREFIX.len()..], endings);
        let hint = near.map_or_default(|near| format!("; did you mean {PREFIX}{near}?"));
        format!("the variable {} has no effect{hint}", name.escape_debug())
    };
    variables.map(warning).collect()
}

/// The variables of a command and its subcommands.
fn variables_of(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(|flag| Some(flag.get_env()?.to_str()?.to_owned()));
    own.chain(command.get_subcommands().flat_map(variables_of)).collect()
}

#[cfg(test)]
mod tests {
    use clap::Args;

    use super::*;
    use crate::ServerConfig;

    #[test]
    fn misspelt_variables_are_reported_with_the_nearest_one() {
        let set = [
            ("STREAMKEEPER_DATADIR", "/data"),
            ("STREAMKEEPER_DATA_DIR", "/data"),
            ("STREAMKEEPER_PORT", "tcp://10.0.0.1:4437"),
            ("STREAMKEEPER_SERVICE_HOST", "10.0.0.1"),
            ("STREAMKEEPER_PORT_4437_TCP_ADDR", "10.0.0.1"),
            ("STREAMKEEPER_SOMETHING_ELSE", "1"),
            ("STREAMKEEPER_BIN", "target/release/streamkeeper"),
            ("HOME", "/root"),
        ];
        let set = set.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(
            unknown(&ServerConfig::augment_args(Command::new("streamkeeper")), set),
            [
                "the variable STREAMKEEPER_DATADIR has no effect; did you mean STREAMKEEPER_DATA_DIR?",
                "the variable STREAMKEEPER_SOMETHING_ELSE has no effect",
            ]
        );
    }
}
