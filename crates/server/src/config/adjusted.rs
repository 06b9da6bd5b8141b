//! Warnings about a configuration that is valid: values that count as the nearest allowed one, and
//! variables that no flag has.

use std::time::Duration;

use clap::{ArgMatches, Args, Command};

use super::file::{flags, nearest};
use super::value::{LONGEST, written_duration, written_size};
use super::variable::PREFIX;
use super::{LogFilter, ServerConfig};

/// The values that were adjusted to the nearest possible one, each as a sentence with its flag.
///
/// ```
/// use clap::{Args, Command};
/// use streamkeeper_server::{ServerConfig, config::adjusted::adjusted_values};
///
/// let command = ServerConfig::augment_args(Command::new("server"));
/// let matches = command.get_matches_from(["server", "--long-poll-timeout", "0s"]);
/// assert_eq!(adjusted_values(&matches), ["--long-poll-timeout 0s is not possible: 10ms is used"]);
/// ```
pub fn adjusted_values(matches: &ArgMatches) -> Vec<String> {
    let command = ServerConfig::augment_args(Command::new("streamkeeper"));
    let adjusted = flags(&command).filter_map(|flag| {
        let name = flag.get_long()?;
        let id = flag.get_id().as_str();
        let written = matches.try_get_raw(id).ok()??.next()?.to_str()?;
        let used = in_effect(matches, id, written)?;
        Some(format!("--{name} {} is not possible: {used} is used", written.escape_debug()))
    });
    adjusted.collect()
}

/// The value in effect, if it differs from the written one.
fn in_effect(matches: &ArgMatches, id: &str, written: &str) -> Option<String> {
    if let Ok(Some(used)) = matches.try_get_one::<Duration>(id) {
        let is_other = written_duration(written).is_ok_and(|time| time != *used);
        let shown = match *used {
            LONGEST => "3650d".to_owned(),
            time => humantime::format_duration(time).to_string(),
        };
        return is_other.then_some(shown);
    }
    if let Ok(Some(used)) = matches.try_get_one::<LogFilter>(id) {
        return written.parse::<LogFilter>().is_err().then(|| used.to_string());
    }
    let bytes = matches.try_get_one::<u64>(id).ok().flatten().copied();
    let count = || matches.try_get_one::<usize>(id).ok().flatten().map(|count| *count as u64);
    let used = bytes.or_else(count)?;
    written_size(written).filter(|size| *size != used).map(|_| used.to_string())
}

/// The variables that look like those of a flag but belong to none, each as a sentence with the
/// nearest one.
///
/// Kubernetes makes variables of the names of services, which are left out. So is
/// `STREAMKEEPER_BIN`, by which the npm package finds this program.
pub fn unknown_variables(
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
        let hint = near.map_or_else(String::new, |near| format!("; did you mean {PREFIX}{near}?"));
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
    use super::*;

    fn command() -> Command {
        ServerConfig::augment_args(Command::new("streamkeeper").no_binary_name(true))
    }

    #[test]
    fn values_out_of_range_are_reported_with_the_value_in_effect() {
        let arguments = [
            "--body-timeout=0s",
            "--keep-alive=9999d",
            "--page-size=2GiB",
            "--max-body=0",
            "--max-awake-streams=0",
            "--memory-limit=0",
            "--log-level=loud",
            "--write-timeout=1m",
            "--read-cache=1 MiB",
        ];
        let adjusted = adjusted_values(&command().get_matches_from(arguments));
        let mut expected = [
            "--body-timeout 0s is not possible: 10ms is used",
            "--keep-alive 9999d is not possible: 3650d is used",
            "--page-size 2GiB is not possible: 1073741824 is used",
            "--max-body 0 is not possible: 1 is used",
            "--max-awake-streams 0 is not possible: 1 is used",
            "--memory-limit 0 is not possible: 1024 is used",
            "--log-level loud is not possible: info is used",
        ];
        expected.sort_unstable();
        let mut adjusted: Vec<&str> = adjusted.iter().map(String::as_str).collect();
        adjusted.sort_unstable();
        assert_eq!(adjusted, expected);
        assert!(adjusted_values(&command().get_matches_from([""; 0])).is_empty());
    }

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
            unknown_variables(&command(), set),
            [
                "the variable STREAMKEEPER_DATADIR has no effect; did you mean STREAMKEEPER_DATA_DIR?",
                "the variable STREAMKEEPER_SOMETHING_ELSE has no effect",
            ]
        );
    }
}
